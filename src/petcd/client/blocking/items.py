"""`client["key"]`: a cluster's keys as those of a dictionary."""

from __future__ import annotations

from typing import Generic, Protocol, TypeVar, cast

from petcd.client.results import DeleteResult, KeyValue, PutResult

V = TypeVar("V")
Text = str | bytes


class _KeyValueClient(Protocol[V]):
    """The methods that a subclass of `Items` must provide."""

    def get(self, key: Text) -> KeyValue[V] | None: ...

    def put(self, key: Text, value: V | Text) -> PutResult[V]: ...

    def delete(self, key: Text) -> DeleteResult[V]: ...


class Items(Generic[V]):
    """What `Client` has of a dictionary. Each of these is a call, with the client's timeout."""

    __slots__ = ()

    def __getitem__(self, key: Text) -> V:
        """The value of a key. Raises KeyError where there is none, and as `get`."""
        kv = cast("_KeyValueClient[V]", self).get(key)
        if kv is None:
            raise KeyError(key)
        return kv.value

    def __setitem__(self, key: Text, value: V | Text) -> None:
        """Set a key. Raises as `put`."""
        cast("_KeyValueClient[V]", self).put(key, value)

    def __delitem__(self, key: Text) -> None:
        """Delete a key. Raises KeyError where there is none, and as `delete`."""
        if not cast("_KeyValueClient[V]", self).delete(key).deleted:
            raise KeyError(key)

    def __contains__(self, key: Text) -> bool:
        """Whether there is such a key. Raises as `get`."""
        return cast("_KeyValueClient[V]", self).get(key) is not None

    __iter__ = None
    """Not by accident: `scan(prefix="")` reads all keys."""
