"""Makes certificates from older tools readable for `cryptography`, whose parser is strict.

Go and OpenSSL accept three encodings that `cryptography` rejects:

* `*` or `&` in a PrintableString, as in a wildcard common name written by older Go versions
* Latin-1 characters in a T61String
* an explicit FALSE where FALSE is the default, as in `CA:FALSE` or a non-critical extension

`to_strict` returns a copy with the same meaning in the strict encoding. The copy's signature is
invalid, so the copy serves only to read fields. OpenSSL verifies the original bytes.
"""

import re
from typing import NamedTuple

_OCTET_STRING, _UTF8_STRING, _PRINTABLE_STRING, _T61_STRING, _VERSION = 0x04, 0x0C, 0x13, 0x14, 0xA0
_CONSTRUCTED = 0x20
_FALSE = b"\x01\x01\x00"
_NESTING_EXTENSIONS = (b"\x06\x03\x55\x1d\x13", b"\x06\x03\x55\x1d\x23")
"""The OIDs of the extensions basicConstraints and authorityKeyIdentifier. Their values contain
nested DER, which `to_strict` also rewrites."""
_PRINTABLE_IN_GO = re.compile(rb"[A-Za-z0-9 '()+,\-./:=?*&]*")
_DEPTH_MAX = 16
"""The deepest nesting of DER structures that is accepted. A real certificate nests about ten levels
deep."""


class _Item(NamedTuple):
    tag: int
    content: bytes

    def encode(self) -> bytes:
        size = len(self.content)
        if size < 0x80:
            return bytes([self.tag, size]) + self.content
        length = size.to_bytes((size.bit_length() + 7) // 8)
        return bytes([self.tag, 0x80 | len(length)]) + length + self.content


def to_strict(der: bytes, depth: int = 0) -> bytes:
    """Return a copy of `der` that `cryptography` can parse. PrintableStrings and T61Strings become
    UTF8Strings, and explicit FALSE values are removed. Raises ValueError if the input is otherwise
    not valid DER."""
    if depth > _DEPTH_MAX:
        raise ValueError("nested too deeply")
    is_nesting = der.startswith(_NESTING_EXTENSIONS)
    rewritten = []
    for tag, content in _items(der):
        if tag & _CONSTRUCTED or (is_nesting and tag == _OCTET_STRING):
            content = to_strict(content, depth + 1)
        elif tag == _PRINTABLE_STRING and _PRINTABLE_IN_GO.fullmatch(content):
            tag = _UTF8_STRING
        elif tag == _T61_STRING:
            tag, content = _UTF8_STRING, content.decode("latin-1").encode()
        rewritten.append(_Item(tag, content).encode())
    return b"".join(item for item in rewritten if item != _FALSE)


def issuer_and_subject(der: bytes) -> tuple[bytes, bytes]:
    """Return a certificate's issuer and subject names in their original encoding. Raises
    ValueError."""
    (certificate,) = _items(der)
    signed, _, _ = _items(certificate.content)
    fields = [item for item in _items(signed.content) if item.tag != _VERSION]
    _serial, _algorithm, issuer, _validity, subject, *_ = fields
    return issuer.encode(), subject.encode()


def _items(data: bytes) -> list[_Item]:
    items, start = [], 0
    while start < len(data):
        tag, size = data[start : start + 2]
        content_start = start + 2
        if size & 0x80:
            content_start += size & 0x7F
            size = int.from_bytes(data[start + 2 : content_start])
        end = content_start + size
        item = _Item(tag, data[content_start:end])
        if end > len(data) or item.encode() != data[start:end]:
            raise ValueError("invalid length")
        items.append(item)
        start = end
    return items
