"""How a program sees a cluster's keys and values: inside a namespace, through a codec.

| the program names | the member gets (namespace `app/`) |
| --- | --- |
| `key="a"` | `app/a` |
| `prefix="a"` | `app/a` up to `app/b` |
| `prefix=""` | `app/` up to `app0` |
| `start="a", end="c"` | `app/a` up to `app/c` |
| `start="a"` | `app/a` up to `app0` |

Keys that come back have lost the namespace. Keys outside of it cannot be reached.
"""

from __future__ import annotations

from typing import Generic, TypeVar

from petcd.client.codecs import Codec, to_bytes
from petcd.client.errors import invalid
from petcd.client.ranges import FROM_KEY, prefix_end
from petcd.client.results import KeyValue, PutResult
from petcd.wire.hot_client import Pair, read_put, read_range

V = TypeVar("V")
Text = str | bytes
FIRST_KEY = b"\0"


class View(Generic[V]):
    """See the module."""

    __slots__ = ("codec", "end", "namespace")

    def __init__(self, codec: Codec[V], namespace: Text = b"") -> None:
        if isinstance(codec, str):  # which has an `encode` of its own
            raise TypeError(f"codec={codec!r}: use petcd.TEXT, petcd.BYTES or petcd.JSON")
        self.codec = codec
        self.namespace = to_bytes(namespace)
        self.end = prefix_end(self.namespace)

    def key(self, key: Text) -> bytes:
        """One key as the member knows it. Raises InvalidArgument and TypeError."""
        raw = key.encode("utf-8", "surrogateescape") if type(key) is str else to_bytes(key)
        if not raw:
            raise invalid("a key cannot be empty; all keys are prefix=''")
        return self.namespace + raw

    def keys(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
    ) -> tuple[bytes, bytes]:
        """Key and range end of one of the forms in the table. Raises as `key` does."""
        forms = (key is not None, prefix is not None, start is not None or end is not None)
        if sum(forms) != 1:
            raise TypeError("name the keys in one way: a key, prefix=..., or start=... and end=...")
        if key is not None:
            return self.key(key), b""
        if prefix is not None:
            raw = self.namespace + to_bytes(prefix)
            return raw or FIRST_KEY, prefix_end(raw)
        first = self.namespace + to_bytes(start or b"") or FIRST_KEY
        return first, self.end if end is None else self._end(to_bytes(end))

    def _end(self, end: bytes) -> bytes:
        if end in (b"", FROM_KEY):  # which mean something else to a member
            raise invalid(f"no key lies before end={end!r}; without an end it is the last")
        return self.namespace + end

    def kv(self, pair: Pair) -> KeyValue[V]:
        """A pair that a member sent."""
        if self.namespace:
            return KeyValue((self.inner(pair[0]), *pair[1:]), self.codec)
        return KeyValue(pair, self.codec)

    def got(self, response: bytes) -> KeyValue[V] | None:
        """The first pair of an encoded RangeResponse, None when it has none."""
        pairs = read_range(response)[1]
        if not pairs:
            return None
        return self.kv(pairs[0]) if self.namespace else KeyValue(pairs[0], self.codec)

    def has_put(self, response: bytes) -> PutResult[V]:
        """What an encoded PutResponse says."""
        revision, pair = read_put(response)
        return PutResult(revision, None if pair is None else self.kv(pair))

    def inner(self, key: bytes) -> bytes:
        """A member's key as the program knows it."""
        return key[len(self.namespace) :]
