"""Parses query strings and form bodies as Go's net/http does, with the same errors.

    query ---------------------------.
                                      >--- Form: the first value of a name wins, body before query
    urlencoded body (PUT, POST) -----'
    any other body                     is ignored, but its Content-Type must be well-formed

petcd treats a semicolon as an ordinary character. etcd 3.5.1 treats it as a separator like `&`, and
so silently truncates a value that contains a semicolon.
"""

import re
from collections.abc import Generator, Sequence
from typing import Final

from petcd.base.go_text.quoting import quote
from petcd.base.go_text.strings import trim_space
from petcd.base.go_text.url_escapes import decode_escapes, find_bad_escape
from petcd.transport.http import HttpRequest

URLENCODED: Final = b"application/x-www-form-urlencoded"
# A form with more name=value pairs than this is not split into a dictionary. Instead, `Form.get`
# searches the form's text for the requested name. The v2 API has only 14 parameters, so only a
# malicious client sends this many pairs. Go, by contrast, parses all pairs (since Go 1.25.6, up to
# 10,000).
PAIRS_MAX: Final = 100
_PERCENT: Final = 0x25
_PLUS: Final = 0x2B
# A form of up to this many bytes is parsed in one step. `form_steps` parses longer forms.
CHUNK_BYTES: Final = 16 << 10
_TOKEN: Final = rb"[!#$%&'*+.^_`|~0-9A-Za-z-]++"
_token: Final = re.compile(_TOKEN).match
# The possessive `*+` never backtracks, so a long run of whitespace is scanned only once.
_media_parameters: Final = re.compile(
    rb'(?:\s*+;\s*+%b\s*+=\s*+(?:%b|"(?:[^"\\]|\\.)*"))*\s*+;?\s*+' % (_TOKEN, _TOKEN)
).fullmatch


class BadEscape(ValueError):
    """A percent sign is not followed by two hexadecimal digits."""

    def __init__(self, text: bytes) -> None:
        super().__init__(f"invalid URL escape {quote(text)}")


class Form:
    """The name=value pairs of a query string or URL-encoded body.

    If the input has an invalid percent escape, the form has no pairs and `error` holds the error
    message.
    """

    __slots__ = ("_fields", "_unsplit", "error")

    def __init__(self, encoded: bytes) -> None:
        self._fields: dict[bytes, bytes] = {}
        self._unsplit = b""  # all pairs as `&a=1&b=2&`, if there are more than PAIRS_MAX
        encoded = encoded.replace(b"+", b" ")
        self.error = _fault_of(encoded)
        if self.error is not None:
            return
        if encoded.count(b"&") >= PAIRS_MAX:
            self._unsplit = b"&%b&" % _decoded_names(encoded)
            return
        for pair in encoded.split(b"&"):
            name, _, value = pair.partition(b"=")
            self._fields.setdefault(decode_escapes(name), decode_escapes(value))

    def get(self, name: bytes) -> bytes | None:
        """Return the first value of a field, or None if the field is absent."""
        if not self._unsplit:
            return self._fields.get(name)
        found = re.search(b"&%b(?:=([^&]*))?&" % re.escape(name), self._unsplit)
        return None if found is None else decode_escapes(found[1] or b"")

    def add(self, name: bytes, value: bytes | None) -> None:
        """Add a decoded value to a form that was created empty, unless the field has a value."""
        if value is not None:
            self._fields.setdefault(name, value)

    def text(self, name: bytes) -> bytes:
        """Return the first value of a field, or b"" if the field is absent."""
        return self.get(name) or b""


def unescape(text: bytes) -> bytes:
    """Decode a query component. Raises BadEscape."""
    if _PERCENT not in text and _PLUS not in text:
        return text
    return unescape_path(text.replace(b"+", b" "))


def unescape_path(text: bytes) -> bytes:
    """Decode a path, in which a plus sign is literal. Raises BadEscape."""
    at = find_bad_escape(text)
    if at >= 0:
        raise BadEscape(text[at : at + 3])
    return decode_escapes(text)


def _decoded_names(pairs: bytes) -> bytes:
    """Decode the percent escapes in a form's text, except the escapes for %, & and =.

    Once decoded, those three characters would be mistaken for the form's own syntax. `Form.get`
    decodes their escapes when it returns a value.
    """
    for kept in (b"%25", b"%26", b"%3D", b"%3d"):
        pairs = pairs.replace(kept, b"%25" + kept[1:])
    return decode_escapes(pairs)


def _fault_of(pairs: bytes) -> str | None:
    """Return the error message for the first invalid escape, or None if there is none."""
    at = find_bad_escape(pairs)
    if at < 0:
        return None
    shown = pairs[at : at + 3].partition(b"&")[0]
    # If the invalid escape is in the name of a name=value pair, quote it only up to the "=".
    if pairs.rfind(b"=", 0, at) <= pairs.rfind(b"&", 0, at):
        shown = shown.partition(b"=")[0]
    return str(BadEscape(shown))


def media_type_of(kind: bytes) -> bytes:
    """Return a Content-Type in lowercase, without its parameters and outer whitespace."""
    head = kind.partition(b";")[0].decode("utf-8", "surrogateescape")
    return trim_space(head).encode("utf-8", "surrogateescape").lower()


def media_type_fault(kind: bytes) -> str:
    """Return Go's error message for a malformed Content-Type, or "" if it is valid."""
    _, semicolon, parameters = kind.partition(b";")
    major, slash, minor = media_type_of(kind).partition(b"/")
    token = _token(major)
    if token is None:
        return "mime: no media type"
    if token.end() < len(major):
        return "mime: expected slash after first token"
    token = _token(minor)
    if slash and token is None:
        return "mime: expected token after slash"
    if token is not None and token.end() < len(minor):
        return "mime: unexpected content after media subtype"
    if _media_parameters(semicolon + parameters) is None:
        return "mime: invalid media parameter"
    return ""


def form_of(request: HttpRequest, query: bytes) -> Form:
    """Return the form that combines a request's URL-encoded body and its query string."""
    fault, encoded = _source_of(request, query)
    form = Form(encoded)
    form.error = fault or form.error
    return form


def _source_of(request: HttpRequest, query: bytes) -> tuple[str, bytes]:
    """Return the error of the request's Content-Type, if any, and the text of its form."""
    fault, encoded = "", query
    if request.method in ("PUT", "POST", "PATCH"):
        kind = request.header(b"content-type") or b""
        if kind and kind != URLENCODED:
            fault = media_type_fault(kind)
        if request.body and (kind == URLENCODED or media_type_of(kind) == URLENCODED):
            encoded = b"%b&%b" % (request.body, query)
    return fault, encoded


def form_steps(
    request: HttpRequest, query: bytes, names: Sequence[bytes]
) -> Generator[None, None, Form]:
    """Parse a form of any length like `form_of`, in short steps. Keeps only the fields `names`."""
    fault, encoded = _source_of(request, query)
    form, pos = Form(b""), 0
    form.error = fault or None
    while pos < len(encoded) and form.error is None:
        stop = min(pos + CHUNK_BYTES, len(encoded))
        if stop < len(encoded):
            stop = encoded.rfind(b"&", pos, stop)
        if stop >= 0:
            part = Form(encoded[pos:stop])
            form.error = part.error
            for name in names:
                form.add(name, part.get(name))
        else:
            stop = _find(encoded, b"&", pos, len(encoded))
            equals = _find(encoded, b"=", pos, stop)
            try:
                name = yield from _unescape_steps(encoded, pos, equals)
                value = yield from _unescape_steps(encoded, equals + 1, stop)
                form.add(name, value if name in names else None)
            except BadEscape as error:
                form.error = str(error)
        pos = stop + 1
        yield
    return form


def _find(text: bytes, wanted: bytes, pos: int, end: int) -> int:
    found = text.find(wanted, pos, end)
    return end if found < 0 else found


def _unescape_steps(text: bytes, pos: int, end: int) -> Generator[None, None, bytes]:
    decoded = bytearray()
    while pos < end:
        stop = min(pos + CHUNK_BYTES, end)
        if stop < end:
            stop = _find(text, b"%", stop - 2, stop)  # do not split an escape
        chunk = text[pos:stop].replace(b"+", b" ")
        at = find_bad_escape(chunk)
        if at >= 0:
            raise BadEscape(text[pos + at : min(pos + at + 3, end)].replace(b"+", b" "))
        decoded += decode_escapes(chunk)
        pos = stop
        yield
    return bytes(decoded)
