"""The conditions and operations of transactions.

These objects are plain data and are not tied to a client.

```
client.transaction(
    when=[Key("stock").value == "3", Key("sold").version == 0],
    then=[Put("stock", "2")],
    otherwise=[Get("stock")],
)
```
"""

from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass
from types import EllipsisType
from typing import Any, Literal, NoReturn, Protocol

Text = str | bytes
Aspect = Literal["version", "create_revision", "revision", "value", "lease"]
SortKey = Literal["key", "version", "create_revision", "revision", "value"]


class HasId(Protocol):
    """Any lease object, identified by its `id`."""

    @property
    def id(self) -> int:
        """The lease ID."""


@dataclass(frozen=True, slots=True, eq=False)
class Comparison:
    """A transaction condition, created by comparing a property of a `Key`.

    Only the server can evaluate a condition. Using one as a boolean raises `TypeError`.
    """

    key: Key
    aspect: Aspect
    relation: Literal["==", "!=", "<", ">"]
    operand: Any

    def __bool__(self) -> NoReturn:
        raise TypeError(
            "a comparison has no truth value outside a transaction; "
            "to combine comparisons, pass a list: when=[a, b]"
        )


class Compared[T]:
    """A property of a `Key`, such as its value or version. Comparing it creates a `Comparison`.

    Every property supports `==`, `!=`, `<` and `>`. Numeric properties also support `<=` and `>=`.
    """

    __slots__ = ("_aspect", "_key")

    def __init__(self, key: Key, aspect: Aspect) -> None:
        self._key = key
        self._aspect = aspect

    def __eq__(self, other: T) -> Comparison:  # type: ignore[override]
        return Comparison(self._key, self._aspect, "==", other)

    def __ne__(self, other: T) -> Comparison:  # type: ignore[override]
        return Comparison(self._key, self._aspect, "!=", other)

    def __lt__(self, other: T) -> Comparison:
        return Comparison(self._key, self._aspect, "<", other)

    def __gt__(self, other: T) -> Comparison:
        return Comparison(self._key, self._aspect, ">", other)

    def __ge__(self, other: int) -> Comparison:
        return NotImplemented if self._aspect == "value" else self > other - 1  # type: ignore

    def __le__(self, other: int) -> Comparison:
        return NotImplemented if self._aspect == "value" else self < other + 1  # type: ignore

    __hash__ = None  # type: ignore[assignment]


@dataclass(frozen=True, slots=True)
class Key:
    """Selects the key or keys that a transaction condition tests.

    Compare one of the properties to build the condition. For a prefix or range, every key must
    satisfy the condition. A missing key has version, revisions and lease 0, and fails every
    comparison of its value.

    Args:
        key: A single key.
        prefix: Select all keys that start with this prefix. `""` selects all keys.
        start: Select a range that begins at this key (inclusive).
        end: End of the range (exclusive). Without `end`, the range has no upper bound.

    Example:
        ```python
        absent = petcd.Key("sold").version == 0
        in_stock = petcd.Key("stock").value != "0"
        client.transaction(when=[absent, in_stock], then=[petcd.Put("sold", "ann")])
        ```
    """

    key: Text | None = None
    _: KW_ONLY
    prefix: Text | None = None
    start: Text | None = None
    end: Text | None = None

    @property
    def value(self) -> Compared[Any]:
        """The key's value. The operand is encoded by the client's codec and compared as bytes."""
        return Compared(self, "value")

    @property
    def version(self) -> Compared[int]:
        """The number of writes since the key was created, or 0 if the key does not exist."""
        return Compared(self, "version")

    @property
    def revision(self) -> Compared[int]:
        """The revision of the key's last modification, as in `KeyValue.revision`."""
        return Compared(self, "revision")

    @property
    def create_revision(self) -> Compared[int]:
        """The revision at which the key was created."""
        return Compared(self, "create_revision")

    @property
    def lease(self) -> Compared[int | HasId]:
        """The key's lease. Compare it with a lease or a lease ID."""
        return Compared(self, "lease")


@dataclass(frozen=True, slots=True)
class Get:
    """A transaction operation that reads a key or a range of keys.

    The result is a `KeyValue` or `None` for a single key, and a `Page` for a prefix or range.

    Args:
        key: A single key.
        prefix: Select all keys that start with this prefix. `""` selects all keys.
        start: Select a range that begins at this key (inclusive).
        end: End of the range (exclusive). Without `end`, the range has no upper bound.
        limit: Maximum number of keys to return. 0 means no limit.
        revision: Read the store as of this revision. 0 reads the latest revision.
        sort: The field to sort by: `"key"`, `"version"`, `"revision"`, `"create_revision"` or
            `"value"`.
        descending: Sort in descending order.
        keys_only: Omit the values.
        count_only: Return no keys, only their number in `Page.count`.
        min_revision: Omit keys last modified before this revision. 0 disables the filter.
        max_revision: Omit keys last modified after this revision. 0 disables the filter.
        min_create_revision: Omit keys created before this revision. 0 disables the filter.
        max_create_revision: Omit keys created after this revision. 0 disables the filter.
        serializable: Allow a possibly stale read from the member's local state. This applies only
            if every operation in the transaction is a serializable read.
    """

    key: Text | None = None
    _: KW_ONLY
    prefix: Text | None = None
    start: Text | None = None
    end: Text | None = None
    limit: int = 0
    revision: int = 0
    sort: SortKey = "key"
    descending: bool = False
    keys_only: bool = False
    count_only: bool = False
    min_revision: int = 0
    max_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0
    serializable: bool = False


@dataclass(frozen=True, slots=True)
class Put:
    """A transaction operation that writes a key. The result is a `PutResult`.

    Args:
        key: The key to write.
        value: The value, which the client's codec encodes. Omit it to change only the key's lease.
        lease: A lease or lease ID to attach the key to. `None` detaches the key from its current
            lease, unless `keep_lease` is set.
        keep_lease: Keep the key's current lease. The key must already exist.
        previous: Also return the key as it was before the write.
    """

    key: Text
    value: Any | EllipsisType = ...
    _: KW_ONLY
    lease: HasId | int | None = None
    keep_lease: bool = False
    previous: bool = False


@dataclass(frozen=True, slots=True)
class Delete:
    """A transaction operation that deletes a key or a range. The result is a `DeleteResult`.

    Args:
        key: A single key.
        prefix: Select all keys that start with this prefix. `""` selects all keys.
        start: Select a range that begins at this key (inclusive), which must not be empty.
        end: End of the range (exclusive). Without `end`, the range has no upper bound.
        previous: Also return the deleted key-value pairs.
    """

    key: Text | None = None
    _: KW_ONLY
    prefix: Text | None = None
    start: Text | None = None
    end: Text | None = None
    previous: bool = False


@dataclass(frozen=True, slots=True)
class Txn:
    """A transaction nested in another transaction. The result is a `TransactionResult`.

    Args:
        when: Conditions, built by comparing the properties of `Key`.
        then: The operations to run if all conditions hold.
        otherwise: The operations to run if any condition fails.
    """

    when: Sequence[Comparison] = ()
    then: Sequence[Operation] = ()
    otherwise: Sequence[Operation] = ()


Operation = Get | Put | Delete | Txn
