"""Parses the key, query parameters and preconditions of a request to /v3/keys.

    /v3/keys/app/colour        the key `app/colour`: the percent-decoded rest of the path
    /v3/keys?key=%2Fa%2F..     any key, including keys that browsers and curl normalize in a path

Unknown parameters are rejected, because ignoring a misspelled parameter could change which keys are
deleted.
"""

import re
from typing import Final

from petcd.base.go_text.numbers import parse_int, parse_uint
from petcd.base.go_text.url_escapes import decode_escapes, find_bad_escape
from petcd.transport.http import HttpRequest
from petcd.wire.varint import SIGN_64

PATH: Final = "/v3/keys"
PLAIN_TYPE: Final = b"application/vnd.petcd+json"
_JSON_TYPE: Final = b"application/json"
_READS: Final = frozenset(("prefix", "rev", "limit", "after", "keys_only", "plain"))
PARAMETERS: Final[dict[str, frozenset[str]]] = {
    "GET": _READS | {"watch", "prev_kv"},
    "HEAD": _READS,
    "PUT": frozenset(("ttl", "lease", "plain")),
    "DELETE": frozenset(("prefix", "plain")),
}
_TRUTH: Final = {"": True, "true": True, "1": True, "false": False, "0": False}
_REVISION: Final = re.compile(rb"[1-9]\d{0,17}")
_ETAG: Final = re.compile(rb'"?([1-9]\d{0,17})"?')
_ETAGS_MAX: Final = 1000  # further ETags in If-None-Match are ignored
ANY: Final = b"*"


class KeyRequestError(Exception):
    """The request cannot be served. Carries the HTTP status and a message for the client."""

    def __init__(self, text: str, status: int = 400) -> None:
        super().__init__(text)
        self.status = status


class KeyRequest:
    """A parsed request to /v3/keys.

    `key` is empty if the request gives no key. `names_key` is true if the key is given in the
    `?key=` parameter instead of the path.
    """

    __slots__ = ("_options", "headers", "key", "method", "names_key", "value")

    def __init__(self, request: HttpRequest) -> None:
        """Parse the method, key and query string. Raises `KeyRequestError` if invalid."""
        path, _, query = request.target.partition("?")
        self.method = request.method
        known = PARAMETERS.get(self.method)
        if known is None:
            raise KeyRequestError(
                f"method {self.method} is not allowed: use GET, PUT or DELETE", 405
            )
        self.headers = request
        self.value = request.body
        self._options = _parameters(query)
        named = self._options.pop("key", None)
        self.names_key = named is not None
        rest = path[len(PATH) :]
        if named is not None and len(rest) > 1:
            raise KeyRequestError(
                "the key is given both in the path and in ?key=: use only one of them"
            )
        self.key = _unescaped(rest[1:]) if named is None else named
        for name in self._options:
            if name not in known:
                listed = ", ".join(sorted({"key", *known}))
                raise KeyRequestError(f"unknown parameter {name!r}: {self.method} accepts {listed}")

    def reject_parameters(self, why: str, *names: str) -> None:
        """Raise `KeyRequestError` if the request has any of the query parameters in `names`.

        The error message is the parameter's name followed by `why`.
        """
        for name in names:
            if name in self._options:
                raise KeyRequestError(f"?{name} {why}")

    def is_on(self, name: str) -> bool:
        """Return a boolean query parameter. A parameter without a value, such as `?prefix`, is
        true. Raises `KeyRequestError`."""
        if name not in self._options:
            return False
        text = self._options[name].decode("latin-1").lower()
        if text not in _TRUTH:
            raise KeyRequestError(f"?{name} must be true or false, not {text!r}")
        return _TRUTH[text]

    def number(self, name: str, least: int = 1) -> int:
        """Return an integer query parameter, or 0 if it is absent.

        A value that starts with 0x is hexadecimal. Raises `KeyRequestError` if the value is not a
        signed 64-bit integer, or is less than `least`.
        """
        if name not in self._options:
            return 0
        text = self._options[name].decode("latin-1")
        try:
            found = parse_uint(text[2:], 16) if text[:2] in ("0x", "0X") else parse_int(text)
        except ValueError:
            found = -1
        if not least <= found < SIGN_64:
            raise KeyRequestError(
                f"?{name} must be a 64-bit integer of at least {least}, not {text!r}"
            )
        return found

    def text(self, name: str) -> bytes:
        """Return a parameter's bytes, or empty bytes if it is absent."""
        return self._options.get(name, b"")

    def wants_json(self) -> bool:
        """Return whether the client wants JSON, not the raw value. Raises `KeyRequestError`."""
        accept = self.headers.header(b"accept") or b""
        return self.is_on("plain") or PLAIN_TYPE in accept or _JSON_TYPE in accept

    def last_event(self) -> int:
        """Return the revision in Last-Event-ID, or 0 if absent. Raises `KeyRequestError`."""
        text = self.headers.header(b"last-event-id")
        if not text:
            return 0
        if not _REVISION.fullmatch(text):
            raise KeyRequestError("invalid Last-Event-ID: expected a revision number")
        return int(text)

    def has_seen(self, revision: int) -> bool:
        """Return whether the If-None-Match header contains `*` or the ETag for `revision`.

        A weak ETag (`W/"5"`) also matches, because a proxy that compresses a response makes its
        ETag weak. The header may be a list, because caches send several ETags.
        """
        text = self.headers.header(b"if-none-match") or b""
        tags = [tag.strip().removeprefix(b"W/").strip(b'"') for tag in text.split(b",", _ETAGS_MAX)]
        return ANY in tags or b"%d" % revision in tags

    def revision_in(self, name: bytes) -> int | None:
        """Return the revision in the If-Match or If-None-Match header of a write.

        Return 0 for `*`, and None if the header is absent. Raises `KeyRequestError` if malformed.
        """
        text = self.headers.header(name)
        if text is None:
            return None
        if text.strip() == ANY:
            return 0
        found = _ETAG.fullmatch(text.strip())
        if found is None:
            raise KeyRequestError(f"invalid {name.decode()} header: expected a single ETag or *")
        return int(found[1])


def _parameters(query: str) -> dict[str, bytes]:
    found: dict[str, bytes] = {}
    for part in query.split("&"):
        name, _, text = part.partition("=")
        if name in found:
            raise KeyRequestError(f"?{name} is given more than once")
        if part:
            found[name] = _unescaped(text.replace("+", " "))
    return found


def _unescaped(text: str) -> bytes:
    if find_bad_escape(text.encode()) >= 0:
        raise KeyRequestError(
            "invalid percent-encoding: expected %XX, such as %2F; write a literal % as %25"
        )
    return decode_escapes(text.encode())
