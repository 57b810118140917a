"""The mapping between v2 paths and store keys.

    node                    key
    /                       none; the root always exists
    file /a/b               /a/b
    directory /a            /a/ with an empty value (its marker), or any key that begins with /a/

Paths are bytes, begin with a slash, and have no empty, "." or ".." component. The root is "/". A
key that is not such a path (binary, without a leading slash, or with an empty component) has no
node. v2 neither lists nor watches such a key, but a directory that contains one is not considered
empty.
"""

import re
from typing import Final

ROOT: Final = b"/"
# Keys with more path components are not visible in v2, because the total size of a key's ancestor
# paths is quadratic in its depth.
PARTS_MAX: Final = 500
# The prefix that etcd adds to client paths in the Raft log.
LOG_PREFIX: Final = "/1"

_ODD_PART: Final = re.compile(rb"\A(?!/)|/(?=/|\Z)|/\.\.?(?=/|\Z)")


def clean(path: bytes) -> bytes:
    """Remove empty, "." and ".." components, like Go's path.Clean("/" + path)."""
    parts: list[bytes] = []
    for part in path.split(b"/"):
        if part == b"..":
            del parts[-1:]
        elif part not in (b"", b"."):
            parts.append(part)
    return b"/" + b"/".join(parts)


def parent_of(path: bytes) -> bytes:
    """Return the parent directory of a path other than the root."""
    return path[: path.rindex(b"/")] or ROOT


def ancestors(path: bytes) -> list[bytes]:
    """Return the ancestor directories of a path, outermost first, excluding the root."""
    found = []
    above = path.rpartition(b"/")[0]
    while above:
        found.append(above)
        above = above.rpartition(b"/")[0]
    found.reverse()
    return found


def below(directory: bytes) -> bytes:
    """Return a directory's key prefix.

    Except for the root, this is also the key that represents the directory in the store.
    """
    return ROOT if directory == ROOT else directory + b"/"


def is_shown(path: bytes) -> bool:
    """Return whether a key appears in v2 listings and watches.

    Pass a directory's key without its trailing slash.
    """
    if _ODD_PART.search(path) or (len(path) > PARTS_MAX and path.count(b"/") > PARTS_MAX):
        return False
    if path.isascii():
        return True
    try:
        path.decode()
    except UnicodeDecodeError:
        return False
    return True


def is_hidden_from(watched: bytes, path: bytes) -> bool:
    """Return whether a watcher of the ancestor `watched` must not see events on `path`.

    In the v2 API, a node is hidden if its name begins with an underscore. Only the components of
    `path` below `watched` are checked.
    """
    return b"/_" in path[0 if watched == ROOT else len(watched) :]


def is_below(path: bytes, directory: bytes) -> bool:
    """Return whether `path` is strictly inside `directory`, at any depth."""
    return path != directory and path.startswith(below(directory))


def text_of(path: bytes) -> str:
    """Decode a path. Bytes that are not valid UTF-8 are preserved as surrogates."""
    return path.decode("utf-8", "surrogateescape")
