"""The console's static files and their security headers.

The headers allow only the console's own scripts, restrict connections to the console, and
forbid framing. Browsers revalidate each file on every load, so an upgrade takes effect immediately.
"""

from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple

from petcd.transport.http import Header

FOLDER: Final = Path(__file__).with_name("web")
INDEX: Final = "index.html"
READ_ONLY_INDEX: Final = "read-only.html"
TYPES: Final = {
    ".html": b"text/html; charset=utf-8",
    ".js": b"text/javascript; charset=utf-8",
    ".css": b"text/css; charset=utf-8",
    ".svg": b"image/svg+xml",
}


def protection(connect_sources: bytes) -> list[Header]:
    """Return the security headers of a page that may connect to `connect_sources`."""
    policy = (
        b"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        b"connect-src %b; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
        b"require-trusted-types-for 'script'; trusted-types 'none'"
    )
    return [
        (b"content-security-policy", policy % connect_sources),
        (b"x-frame-options", b"DENY"),
        (b"x-content-type-options", b"nosniff"),
        (b"referrer-policy", b"no-referrer"),
        (b"cross-origin-opener-policy", b"same-origin"),
        (b"cross-origin-resource-policy", b"same-origin"),
    ]


PROTECTION: Final = protection(b"'self'")


class File(NamedTuple):
    """A static file of the console, with its ETag (`tag`) and its response headers. `headers` does
    not include the security headers, which are the same for all files."""

    headers: list[Header]
    tag: bytes
    body: bytes


@cache
def files() -> dict[str, File]:
    """Return the console's static files by name. The result is cached.

    It includes a variant of the index page for `petcd console --read-only`.
    """
    paths = (path for path in FOLDER.rglob("*") if path.suffix in TYPES)
    found = {path.relative_to(FOLDER).as_posix(): path.read_bytes() for path in paths}
    found[READ_ONLY_INDEX] = found[INDEX].replace(b"<html", b'<html data-read-only="server"', 1)
    return {name: _file(Path(name).suffix, body) for name, body in sorted(found.items())}


def _file(suffix: str, body: bytes) -> File:
    tag = b'"%b"' % sha256(body).hexdigest()[:16].encode()
    kind = (b"content-type", TYPES[suffix])
    return File([kind, (b"etag", tag), (b"cache-control", b"no-cache")], tag, body)
