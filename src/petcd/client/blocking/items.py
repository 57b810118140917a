"""Dictionary-style access to keys for the blocking client: `client["key"]`."""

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
    """A mixin for dictionary access. Each operation is a request with the client's timeout."""

    __slots__ = ()

    def __getitem__(self, key: Text) -> V:
        """Return a key's value: `client[key]`.

        Args:
            key: The key to read.

        Raises:
            KeyError: The key does not exist.
        """
        kv = cast("_KeyValueClient[V]", self).get(key)
        if kv is None:
            raise KeyError(key)
        return kv.value

    def __setitem__(self, key: Text, value: V | Text) -> None:
        """Write a key: `client[key] = value`.

        Args:
            key: The key to write.
            value: The value, which the client's codec encodes.

        Raises:
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
        """
        cast("_KeyValueClient[V]", self).put(key, value)

    def __delitem__(self, key: Text) -> None:
        """Delete a key: `del client[key]`.

        Args:
            key: The key to delete.

        Raises:
            KeyError: The key does not exist.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
        """
        if not cast("_KeyValueClient[V]", self).delete(key).deleted:
            raise KeyError(key)

    def __contains__(self, key: Text) -> bool:
        """Return whether a key exists: `key in client`.

        Args:
            key: The key to look up.
        """
        return cast("_KeyValueClient[V]", self).get(key) is not None

    __iter__ = None
    """Disabled, to prevent reading the whole store by accident. Use `scan(prefix="")` instead."""
