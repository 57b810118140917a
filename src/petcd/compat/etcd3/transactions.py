"""The comparisons and operations for `Etcd3Client.transaction`."""

from collections.abc import Callable, Iterable
from typing import Any

from petcd.client.transactions import HasId
from petcd.compat.etcd3 import etcdrpc
from petcd.compat.etcd3.arguments import to_bool, to_lease_id
from petcd.compat.etcd3.messages import from_wire, to_wire
from petcd.wire import kv as wire

Text = str | bytes


def to_bytes(text: Text) -> bytes:
    """Encode a `str` as UTF-8. Bytes pass through unchanged."""
    return text if isinstance(text, bytes) else text.encode()


_SYMBOLS: dict[int | None, str] = {}
"""The Python operator of each `CompareResult`."""


def _operator(symbol: str, result: int) -> Callable[[BaseCompare, object], BaseCompare]:
    """Return the method for `symbol`, which records the comparison instead of evaluating it."""
    _SYMBOLS[result] = symbol

    def record(self: BaseCompare, other: object) -> BaseCompare:
        self.op, self.value = result, other
        return self

    return record


class BaseCompare:
    """The base class of key properties that can be compared with `==`, `!=`, `<` or `>`.

    Args:
        key: The key to compare.
        range_end: If given, compare every key from `key` up to this key (exclusive).
    """

    target = 0
    _field = ""

    def __init__(self, key: Text, range_end: Text | None = None) -> None:
        self.key = key
        self.range_end = range_end
        self.value: Any = None
        self.op: int | None = None

    __eq__ = _operator("==", wire.CompareResult.EQUAL)  # type: ignore[assignment]
    __ne__ = _operator("!=", wire.CompareResult.NOT_EQUAL)  # type: ignore[assignment]
    __lt__ = _operator("<", wire.CompareResult.LESS)
    __gt__ = _operator(">", wire.CompareResult.GREATER)
    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        subject = "{0!s}" if self.range_end is None else "[{0!s}, {1!s})"
        condition = f"{_SYMBOLS.get(self.op)} '{self.value}'"
        return f"{type(self)}: {subject.format(self.key, self.range_end)} {condition}"

    def build_message(self) -> etcdrpc.Compare:
        """Build the message. Raises ValueError if no comparison operator was applied."""
        message = from_wire(etcdrpc.Compare, self._without_operand())
        self.build_compare(message)
        return message

    def _without_operand(self) -> wire.Compare:
        key, end = to_bytes(self.key), to_bytes(b"" if self.range_end is None else self.range_end)
        if self.op is None:
            raise ValueError("op must be one of =, !=, < or >")
        return wire.Compare(key=key, range_end=end, result=self.op)

    def build_compare(self, compare: etcdrpc.Compare) -> None:
        """Set the target and the operand. A subclass can override this method.

        Args:
            compare: The message to complete.
        """
        compare.target = self.target
        setattr(compare, self._field, self._operand())

    def _operand(self) -> Any:
        return int(self.value)


class Value(BaseCompare):
    """Compares a key's value.

    Args:
        key: The key to compare.
        range_end: If given, compare every key from `key` up to this key (exclusive).
    """

    target = wire.CompareTarget.VALUE
    _field = "value"

    def _operand(self) -> bytes:
        return to_bytes(self.value)


class Version(BaseCompare):
    """Compares the number of writes since a key was created, which is 0 for a missing key.

    Args:
        key: The key to compare.
        range_end: If given, compare every key from `key` up to this key (exclusive).
    """

    target = wire.CompareTarget.VERSION
    _field = "version"


class Create(BaseCompare):
    """Compares the revision at which a key was created, which is 0 for a missing key.

    Args:
        key: The key to compare.
        range_end: If given, compare every key from `key` up to this key (exclusive).
    """

    target = wire.CompareTarget.CREATE
    _field = "create_revision"


class Mod(BaseCompare):
    """Compares the revision of a key's last modification.

    Args:
        key: The key to compare.
        range_end: If given, compare every key from `key` up to this key (exclusive).
    """

    target = wire.CompareTarget.MOD
    _field = "mod_revision"


class Put:
    """An operation that writes a key.

    Args:
        key: The key to write.
        value: The value.
        lease: A lease or lease ID to attach the key to.
        prev_kv: Include the previous key-value pair in the response.
    """

    def __init__(
        self, key: Text, value: Text, lease: HasId | int | None = None, prev_kv: bool = False
    ) -> None:
        self.key = key
        self.value = value
        self.lease = lease
        self.prev_kv = prev_kv

    def message(self) -> wire.RequestOp:
        """Build the wire message for use in a transaction."""
        return wire.RequestOp(request_put=self.request())

    def request(self) -> wire.PutRequest:
        """Build the standalone `PutRequest`."""
        return wire.PutRequest(
            key=to_bytes(self.key),
            value=to_bytes(self.value),
            lease=to_lease_id(self.lease),
            prev_kv=to_bool("prev_kv", self.prev_kv),
        )


class Get:
    """An operation that reads a key or a range of keys.

    Args:
        key: The key to read, or the first key of the range.
        range_end: The end of the range (exclusive).
    """

    def __init__(self, key: Text, range_end: Text | None = None) -> None:
        self.key = key
        self.range_end = range_end

    def message(self) -> wire.RequestOp:
        """Build the wire message for use in a transaction."""
        end = b"" if self.range_end is None else to_bytes(self.range_end)
        return wire.RequestOp(
            request_range=wire.RangeRequest(key=to_bytes(self.key), range_end=end)
        )


class Delete:
    """An operation that deletes a key or a range of keys.

    Args:
        key: The key to delete, or the first key of the range.
        range_end: The end of the range (exclusive).
        prev_kv: Include the deleted key-value pairs in the response.
    """

    def __init__(self, key: Text, range_end: Text | None = None, prev_kv: bool = False) -> None:
        self.key = key
        self.range_end = range_end
        self.prev_kv = prev_kv

    def message(self) -> wire.RequestOp:
        """Build the wire message for use in a transaction."""
        return wire.RequestOp(request_delete_range=self.request())

    def request(self) -> wire.DeleteRangeRequest:
        """Build the standalone `DeleteRangeRequest`."""
        end = b"" if self.range_end is None else to_bytes(self.range_end)
        prev_kv = to_bool("prev_kv", self.prev_kv)
        return wire.DeleteRangeRequest(key=to_bytes(self.key), range_end=end, prev_kv=prev_kv)


class Txn:
    """A transaction nested in another transaction.

    Args:
        compare: The comparisons to evaluate.
        success: The operations to run if all comparisons hold.
        failure: The operations to run if any comparison fails.
    """

    def __init__(
        self,
        compare: list[BaseCompare],
        success: list[Operation] | None = None,
        failure: list[Operation] | None = None,
    ) -> None:
        self.compare = compare
        self.success = success
        self.failure = failure

    def message(self) -> wire.RequestOp:
        """Build the wire message for use in a transaction."""
        return wire.RequestOp(request_txn=self.request())

    def request(self) -> wire.TxnRequest:
        """Build the standalone `TxnRequest`."""
        return wire.TxnRequest(
            compare=[to_wire(each.build_message()) for each in self.compare],
            success=_messages("success", self.success),
            failure=_messages("failure", self.failure),
        )


Operation = Put | Get | Delete | Txn


def _messages(name: str, operations: Iterable[Operation] | None) -> list[wire.RequestOp]:
    given = list(operations or ())
    if not all(isinstance(each, Operation) for each in given):
        raise TypeError(f"{name} must contain only the operations put, get, delete and txn")
    return [each.message() for each in given]


class Transactions:
    """The builders for transactions, available as `Etcd3Client.transactions`.

    `value`, `version`, `create` and `mod` build comparisons. `put`, `get`, `delete` and `txn` build
    operations.
    """

    value = Value
    version = Version
    create = Create
    mod = Mod
    put = Put
    get = Get
    delete = Delete
    txn = Txn
