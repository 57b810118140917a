"""Result types of key-value requests and watches.

`petcd.client.requests` builds these objects from responses. They are not modified afterwards.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, Literal, overload
lazy from datetime import datetime

from petcd.client.codecs import Codec, to_text
from petcd.client.errors import BadValue
from petcd.wire.fast.hot_client import Pair

_UNREAD: Final[Any] = sentinel("_UNREAD")


class KeyValue[V]:
    """A key with its value and metadata, as of one revision.

    Attributes:
        raw_key (bytes): The key as bytes, without the client's namespace.
        raw_value (bytes): The value as bytes, before decoding.
        revision (int): The revision of the key's last modification (etcd's `mod_revision`).
        create_revision (int): The revision at which the key was created.
        version (int): The number of writes since the key was created, starting at 1.
        lease (int): The ID of the key's lease, or 0 if it has none.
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
        """The key as text. Bytes that are not valid UTF-8 become surrogate escapes."""
        return self.raw_key.decode("utf-8", "surrogateescape")

    @property
    def value(self) -> V:
        """The value, decoded by the client's codec on first access.

        Raises:
            BadValue: The codec cannot decode the value.
        """
        if self._value is _UNREAD:
            try:
                self._value = self._codec.decode(self.raw_value)
            except ValueError as error:
                raise BadValue(self._decode_error(error)) from None
        return self._value

    def _decode_error(self, error: ValueError) -> str:
        if not self.version:
            return f"{self.key!r} was deleted, so it has no value"
        text = f"the value of {self.key!r} cannot be decoded by {self._codec!r}: {error}"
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


class Page[V]:
    """The result of a range read: a sequence of `KeyValue` in the requested order.

    Attributes:
        revision (int): The store's revision at the time of the read.
        count (int): The number of keys in the whole range, regardless of `limit`.
        more (bool): Whether `limit` cut the result short.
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
    """A base class that derives `__eq__` and `__repr__` from `__slots__`."""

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


class Child[V](_Outcome):
    """One entry in the result of `client.children`: a key or a folder.

    A folder is a group of keys that share a prefix ending in the separator.

    Attributes:
        raw_key (bytes): The key, or the folder's prefix, as bytes.
        name (str): The part of the key after the listed prefix.
        count (int): The number of keys in the folder, or 1 for a key.
        kv (KeyValue | None): The key's metadata without its value, or `None` for a folder.
    """

    __slots__ = ("count", "kv", "name", "raw_key")

    def __init__(self, raw_key: bytes, name: str, count: int, kv: KeyValue[V] | None) -> None:
        self.raw_key: Final = raw_key
        self.name: Final = name
        self.count: Final = count
        self.kv: Final = kv

    @property
    def key(self) -> str:
        """The key or folder prefix as text. Bytes that are not valid UTF-8 become surrogate
        escapes."""
        return to_text(self.raw_key)

    @property
    def is_folder(self) -> bool:
        """Whether this entry is a folder rather than a key."""
        return self.kv is None


class Children[V](_Outcome):
    """The result of `client.children`: a sequence of `Child` in key order.

    Attributes:
        cursor (bytes | None): Pass this to `client.children` to fetch the next page. `None` on the
            last page.
        revision (int): The store's revision when the listing began.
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


class PutResult[V](_Outcome):
    """The result of a put.

    Attributes:
        revision (int): The revision of the write.
        previous (KeyValue | None): The key before the write, if `previous=True` was passed and the
            key existed.
    """

    __slots__ = ("previous", "revision")

    def __init__(self, revision: int, previous: KeyValue[V] | None = None) -> None:
        self.revision: Final = revision
        self.previous: Final = previous


class DeleteResult[V](_Outcome):
    """The result of a delete.

    Attributes:
        deleted (int): The number of keys that were deleted.
        previous (list[KeyValue]): The deleted keys, if `previous=True` was passed.
        revision (int): The store's revision after the delete.
    """

    __slots__ = ("deleted", "previous", "revision")

    def __init__(self, deleted: int, previous: list[KeyValue[V]], *, revision: int) -> None:
        self.deleted: Final = deleted
        self.previous: Final = previous
        self.revision: Final = revision


class TransactionResult[V](_Outcome):
    """The result of a transaction. The object is truthy if the `then` branch ran.

    | Operation | Entry in `responses` |
    | --- | --- |
    | `Get("key")` | `KeyValue`, or `None` if the key does not exist |
    | `Get(prefix=...)`, `Get(start=...)` | `Page` |
    | `Put` | `PutResult` |
    | `Delete` | `DeleteResult` |
    | `Txn` | `TransactionResult` |

    Attributes:
        succeeded (bool): `True` if the `then` branch ran, `False` if the `otherwise` branch ran.
        responses (list): The result of each operation in that branch, in order.
        revision (int): The store's revision after the transaction.
    """

    __slots__ = ("responses", "revision", "succeeded")

    def __init__(self, succeeded: bool, responses: list[Any], revision: int) -> None:
        self.succeeded: Final = succeeded
        self.responses: Final = responses
        self.revision: Final = revision

    def __bool__(self) -> bool:
        return self.succeeded


class Event[V](_Outcome):
    """A change to a key, delivered by a watch.

    Attributes:
        kind (str): `"put"` or `"delete"`. A watch with `compacted="relist"` can also deliver
            `"reset"`, which means that the consumer must discard all keys it knows.
        kv (KeyValue): The key after the change. For a delete, only the key and revision are set.
            For a reset, only the revision is set.
        previous (KeyValue | None): The key before the change, if the watch has `previous=True` and
            that revision has not been compacted.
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
        """The new value, or `None` if the event is not a put."""
        return self.kv.value if self.kind == "put" else None

    @property
    def revision(self) -> int:
        """The revision of the change. All events of one transaction have the same revision."""
        return self.kv.revision


class Change[V](Event[V]):
    """A past put or delete of a key, as `client.history` lists it. It is an `Event`.

    Attributes:
        time (datetime | None): When the write was made, by the clock of the member that received
            it. `None` if unknown.
        user (str | None): Who made the write. `""` if authentication was disabled, or if a lease
            expired. `None` if unknown.
    """

    __slots__ = ("kind", "kv", "previous", "time", "user")  # `_Outcome` reads only these.

    def __init__(
        self,
        kv: KeyValue[V],
        previous: KeyValue[V] | None,
        *,
        time: datetime | None,
        user: str | None,
    ) -> None:
        super().__init__("put" if kv.version else "delete", kv, previous)
        self.time: Final = time
        self.user: Final = user
