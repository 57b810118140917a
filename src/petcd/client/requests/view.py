"""Applies the client's namespace to keys and its codec to values.

| The application passes | The server receives (namespace `app/`) |
| --- | --- |
| `key="a"` | `app/a` |
| `prefix="a"` | `app/a` up to `app/b` |
| `prefix=""` | `app/` up to `app0` |
| `start="a", end="c"` | `app/a` up to `app/c` |
| `start="a"` | `app/a` up to `app0` |

The namespace is removed from keys in responses. Keys outside the namespace are unreachable.
"""

from petcd.client.codecs import Codec, to_bytes
from petcd.client.errors import invalid
from petcd.client.results import KeyValue, PutResult
from petcd.wire.fast.hot_client import Pair, read_put, read_range
from petcd.wire.ranges import FROM_KEY, prefix_end

Text = str | bytes
FIRST_KEY = b"\0"


class View[V]:
    """Translates keys and values between the application and the server."""

    __slots__ = ("codec", "end", "namespace")

    def __init__(self, codec: Codec[V], namespace: Text = b"") -> None:
        # Reject a codec name such as "json" now. A `str` has an `encode` method, so it would
        # otherwise pass for a codec and cause a confusing error later.
        if isinstance(codec, str):
            raise TypeError(f"codec={codec!r}: use petcd.TEXT, petcd.BYTES or petcd.JSON")
        self.codec = codec
        self.namespace = to_bytes(namespace)
        self.end = prefix_end(self.namespace)

    def key(self, key: Text) -> bytes:
        """Return a key with the namespace prepended. Raises InvalidArgument or TypeError."""
        raw = key.encode("utf-8", "surrogateescape") if type(key) is str else to_bytes(key)
        if not raw:
            raise invalid("a key cannot be empty; use prefix='' to select all keys")
        return self.namespace + raw

    def keys(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
    ) -> tuple[bytes, bytes]:
        """Return the key and range end for a key selection. Raises InvalidArgument or TypeError."""
        forms = (key is not None, prefix is not None, start is not None or end is not None)
        if sum(forms) != 1:
            raise TypeError("pass exactly one of: a key, prefix=..., or start=... and end=...")
        if key is not None:
            return self.key(key), b""
        if prefix is not None:
            raw = self.namespace + to_bytes(prefix)
            return raw or FIRST_KEY, prefix_end(raw)
        first = self.namespace + to_bytes(start or b"") or FIRST_KEY
        return first, self.end if end is None else self._end(to_bytes(end))

    def _end(self, end: bytes) -> bytes:
        if end in (b"", FROM_KEY):  # To the server, these mean "one key" and "no upper bound".
            raise invalid(f"end={end!r} selects no keys; omit it for a range without an end")
        return self.namespace + end

    def kv(self, pair: Pair) -> KeyValue[V]:
        """Convert a key-value pair from the server to a `KeyValue`."""
        if self.namespace:
            return KeyValue((self.inner(pair[0]), *pair[1:]), self.codec)
        return KeyValue(pair, self.codec)

    def got(self, response: bytes) -> KeyValue[V] | None:
        """Decode a RangeResponse to its first key, or None if it has no keys."""
        pairs = read_range(response)[1]
        if not pairs:
            return None
        return self.kv(pairs[0]) if self.namespace else KeyValue(pairs[0], self.codec)

    def has_put(self, response: bytes) -> PutResult[V]:
        """Decode a PutResponse."""
        revision, pair = read_put(response)
        return PutResult(revision, None if pair is None else self.kv(pair))

    def inner(self, key: bytes) -> bytes:
        """Remove the namespace from a key that the server returned."""
        return key[len(self.namespace) :]
