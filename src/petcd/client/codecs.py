"""Codecs, which convert application values to and from the bytes that the cluster stores.

| Codec | Decodes to | Encodes |
| --- | --- | --- |
| `TEXT` | `str`; invalid UTF-8 is preserved as surrogate escapes | `str`, `bytes` |
| `BYTES` | `bytes` | `bytes`, `str` |
| `JSON` | the result of `json.loads` | anything that `json.dumps` accepts |
"""

from typing import Any, Protocol


class Codec[V](Protocol):
    """The interface of a value codec. Any object with these two methods can be used.

    Equal values should encode to equal bytes, because transaction conditions compare the bytes.
    """

    def encode(self, value: Any) -> bytes:
        """Convert a value to bytes.

        Args:
            value: The value to store.

        Returns:
            The bytes to send to the server.

        Raises:
            TypeError: The value's type is not supported.
            ValueError: The value cannot be encoded.
        """

    def decode(self, data: bytes) -> V:
        """Convert stored bytes back to a value.

        Args:
            data: The bytes that the server returned.

        Returns:
            The decoded value.

        Raises:
            ValueError: The bytes are not a valid encoding. The client reports this as `BadValue`.
        """


def to_bytes(text: str | bytes) -> bytes:
    """Encode a `str` as UTF-8, or return a bytes-like object as `bytes`.

    Surrogate escapes, which `to_text` produces for invalid UTF-8, become the original bytes again.
    Raises TypeError if `text` has any other type.
    """
    if type(text) is str:
        return text.encode("utf-8", "surrogateescape")
    if isinstance(text, bytes | bytearray | memoryview):
        return bytes(text)
    if isinstance(text, str):
        return text.encode("utf-8", "surrogateescape")
    raise TypeError(f"expected str or bytes, got {type(text).__name__}: {text!r:.60}")


def to_text(data: bytes) -> str:
    """Decode UTF-8 losslessly: invalid bytes become surrogates, which `to_bytes` restores."""
    return data.decode("utf-8", "surrogateescape")


class Text:
    """The codec for UTF-8 text."""

    __slots__ = ()

    def encode(self, value: str | bytes) -> bytes:
        """Encode a `str` as UTF-8. Bytes pass through unchanged."""
        if type(value) is str:
            return value.encode("utf-8", "surrogateescape")
        return to_bytes(value)

    def decode(self, data: bytes) -> str:
        """Decode UTF-8. Invalid bytes become surrogate escapes, so decoding never fails."""
        return data.decode("utf-8", "surrogateescape")

    def __repr__(self) -> str:
        return "petcd.TEXT"


class Bytes:
    """The codec for raw bytes."""

    __slots__ = ()

    def encode(self, value: str | bytes) -> bytes:
        """Return bytes unchanged, and encode a `str` as UTF-8."""
        return to_bytes(value)

    def decode(self, data: bytes) -> bytes:
        """Return the bytes unchanged."""
        return data

    def __repr__(self) -> str:
        return "petcd.BYTES"


class Json:
    """The codec for JSON. Object keys are sorted, so that equal values encode to equal bytes."""

    __slots__ = ()

    def encode(self, value: Any) -> bytes:
        """Encode a value as compact JSON in UTF-8."""
        import json  # Imported lazily: it is slow to import, and most applications store text.

        text = json.dumps(
            value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), sort_keys=True
        )
        return text.encode("utf-8", "surrogatepass")

    def decode(self, data: bytes) -> Any:
        """Parse JSON. Raises ValueError if the bytes are not valid JSON."""
        import json

        try:
            return json.loads(data)
        except RecursionError:
            raise ValueError("the JSON is nested too deeply") from None

    def __repr__(self) -> str:
        return "petcd.JSON"


TEXT = Text()
"""The default codec. Values are `str`, stored as UTF-8; invalid bytes become surrogate escapes."""
BYTES = Bytes()
"""The codec for binary data. Values are `bytes`; a `str` is stored as UTF-8."""
JSON = Json()
"""The codec for JSON. Values are dicts, lists, strings, numbers, booleans or `None`."""
