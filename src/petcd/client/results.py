"""What calls on keys return: pairs, pages, outcomes of writes and transactions, events.

All of it is made by `requests` from what a member answered, and nothing of it changes afterwards.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, Generic, Literal, TypeVar, overload

from petcd.client.codecs import Codec, to_text
from petcd.client.errors import BadValue
from petcd.wire.hot_client import Pair

V = TypeVar("V")
_UNREAD: Final[Any] = object()


class KeyValue(Generic[V]):
    """A key as it was at one revision.

    `raw_key` and `raw_value` are the bytes. `revision` is that of the last put, `create_revision`
    that of the first since the key came into being, `version` the number of puts since then, and
    `lease` the ID of the lease that the key goes with, 0 for none.
    """

    __slots__ = (
        *("_codec", "_value", "create_revision", "lease", "raw_key", "raw_value", "revision"),
        "version",
    )

    def __init__(self, pair: Pair, codec: Codec[V]) -> None:
        self.raw_key: Final[bytes] = pair[0]
        self.create_revision: Final[int] = pair[1]
        self.revision: Final[int] = pair[2]
        self.version: Final[int] = pair[3]
        self.raw_value: Final[bytes] = pair[4]
        self.lease: Final[int] = pair[5]
        self._codec = codec
        self._value: V = _UNREAD

    @property
    def key(self) -> str:
        """The key as text; bytes that are not UTF-8 are surrogates."""
        return self.raw_key.decode("utf-8", "surrogateescape")

    @property
    def value(self) -> V:
        """The value, read by the client's codec. Raises BadValue when that cannot read it."""
        if self._value is _UNREAD:
            try:
                self._value = self._codec.decode(self.raw_value)
            except ValueError as error:
                raise BadValue(self._decode_error(error)) from None
        return self._value

    def _decode_error(self, error: ValueError) -> str:
        if not self.version:
            return f"{self.key!r} was deleted, so it has no value"
        text = f"the value of {self.key!r} does not suit {self._codec!r}: {error}"
        return f"{text}; .raw_value has its bytes"

    @property
    def _pair(self) -> Pair:
        return (
            *(self.raw_key, self.create_revision, self.revision, self.version),
            *(self.raw_value, self.lease),
        )

    def __eq__(self, other: object) -> bool:
        return self._pair == other._pair if isinstance(other, KeyValue) else NotImplemented

    def __hash__(self) -> int:
        return hash((self.raw_key, self.revision))

    def __reduce__(self) -> tuple[Any, ...]:
        return KeyValue, (self._pair, self._codec)

    def __repr__(self) -> str:
        value = to_text(self.raw_value)
        lease = f", lease={self.lease}" if self.lease else ""
        return f"KeyValue({self.key!r}, {value!r:.60}, revision={self.revision}{lease})"


class Page(Generic[V]):
    """Keys of a range in the order that was asked for: a sequence of `KeyValue`.

    `revision` is the store's when it was read, `count` the number of keys in the whole range, and
    `more` whether `limit` left some out.
    """

    __slots__ = ("_pairs", "count", "more", "revision")

    def __init__(
        self, pairs: Sequence[KeyValue[V]], *, revision: int, count: int, more: bool
    ) -> None:
        self._pairs = pairs
        self.revision: Final = revision
        self.count: Final = count
        self.more: Final = more

    @overload
    def __getitem__(self, index: int) -> KeyValue[V]: ...

    @overload
    def __getitem__(self, index: slice) -> Sequence[KeyValue[V]]: ...

    def __getitem__(self, index: int | slice) -> KeyValue[V] | Sequence[KeyValue[V]]:
        return self._pairs[index]

    def __len__(self) -> int:
        return len(self._pairs)

    def __iter__(self) -> Iterator[KeyValue[V]]:
        return iter(self._pairs)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Page):
            return NotImplemented
        return (self.revision, self.count, self.more, *self) == (
            *(other.revision, other.count, other.more),
            *other,
        )

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        more = ", more=True" if self.more else ""
        return f"Page({list(self._pairs)!r}, revision={self.revision}, count={self.count}{more})"


class _Outcome:
    """Equality and a text from the slots."""

    __slots__: tuple[str, ...] = ()

    def _fields(self) -> list[Any]:
        return [getattr(self, name) for name in self.__slots__]

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        return self._fields() == other._fields()

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        fields = zip(self.__slots__, self._fields(), strict=True)
        return f"{type(self).__name__}({', '.join(f'{name}={value!r}' for name, value in fields)})"


class Child(_Outcome, Generic[V]):
    """A key, or a folder: all keys with a common beginning that ends in the separator.

    `raw_key` is the key, or that beginning, `name` what it has behind the prefix that was asked
    for. `count` is the number of keys: 1, or those in the folder. `kv` is the key without its
    value, None for a folder.
    """

    __slots__ = ("count", "kv", "name", "raw_key")

    def __init__(self, raw_key: bytes, name: str, count: int, kv: KeyValue[V] | None) -> None:
        self.raw_key: Final = raw_key
        self.name: Final = name
        self.count: Final = count
        self.kv: Final = kv

    @property
    def key(self) -> str:
        """`raw_key` as text; bytes that are not UTF-8 are surrogates."""
        return to_text(self.raw_key)

    @property
    def is_folder(self) -> bool:
        """Whether this is a folder, and not a key."""
        return self.kv is None


class Children(_Outcome, Generic[V]):
    """What lies directly below a prefix, in the order of the keys: a sequence of `Child`.

    `cursor` gets the next page, None when there is none. `revision` is the store's at the beginning
    of the reading.
    """

    __slots__ = ("_children", "cursor", "revision")

    def __init__(
        self, children: Sequence[Child[V]], *, cursor: bytes | None, revision: int
    ) -> None:
        self._children: Final = children
        self.cursor: Final = cursor
        self.revision: Final = revision

    def __getitem__(self, index: int) -> Child[V]:
        return self._children[index]

    def __len__(self) -> int:
        return len(self._children)

    def __iter__(self) -> Iterator[Child[V]]:
        return iter(self._children)

    def __repr__(self) -> str:
        return f"Children({self._children!r}, cursor={self.cursor!r}, revision={self.revision})"


class PutResult(_Outcome, Generic[V]):
    """`revision` is the new one of the key; `previous` what was there, if that was asked for."""

    __slots__ = ("previous", "revision")

    def __init__(self, revision: int, previous: KeyValue[V] | None = None) -> None:
        self.revision: Final = revision
        self.previous: Final = previous


class DeleteResult(_Outcome, Generic[V]):
    """`deleted` is the number of keys that went, `revision` the store's afterwards; `previous` are
    the keys as they were, if that was asked for."""

    __slots__ = ("deleted", "previous", "revision")

    def __init__(self, deleted: int, previous: list[KeyValue[V]], *, revision: int) -> None:
        self.deleted: Final = deleted
        self.previous: Final = previous
        self.revision: Final = revision


class TransactionResult(_Outcome, Generic[V]):
    """`succeeded` tells which branch ran, `responses` what its operations returned, in order.

    | operation | response |
    | --- | --- |
    | `Get("key")` | `KeyValue`, or None where there is no such key |
    | `Get(prefix=...)`, `Get(start=...)` | `Page` |
    | `Put` | `PutResult` |
    | `Delete` | `DeleteResult` |
    | `Txn` | `TransactionResult` |
    """

    __slots__ = ("responses", "revision", "succeeded")

    def __init__(self, succeeded: bool, responses: list[Any], revision: int) -> None:
        self.succeeded: Final = succeeded
        self.responses: Final = responses
        self.revision: Final = revision


class Event(_Outcome, Generic[V]):
    """A change of a key: a "put", or a "delete", whose `kv` has key and revision only.

    `previous` is the key as it was before, if the watch asked for that and history has it. Watches
    with `compacted="relist"` know a third `kind`, "reset", which has a revision only.
    """

    __slots__ = ("kind", "kv", "previous")

    def __init__(
        self,
        kind: Literal["put", "delete", "reset"],
        kv: KeyValue[V],
        previous: KeyValue[V] | None = None,
    ) -> None:
        self.kind: Final = kind
        self.kv: Final = kv
        self.previous: Final = previous

    @property
    def key(self) -> str:
        """The key that changed."""
        return self.kv.key

    @property
    def value(self) -> V | None:
        """The new value; None when the key was deleted."""
        return self.kv.value if self.kind == "put" else None

    @property
    def revision(self) -> int:
        """The store's revision that this change made, with others of the same transaction."""
        return self.kv.revision
