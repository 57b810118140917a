"""Builds transaction requests from the objects in `petcd.client.transactions`."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from petcd.client import methods
from petcd.client.codecs import Codec
from petcd.client.requests.call import Call
from petcd.client.requests.kv import (
    Fields,
    delete_fields,
    lease_id,
    put_fields,
    range_fields,
    read_deletion,
)
from petcd.client.requests.view import View
from petcd.client.results import Page, PutResult, TransactionResult
from petcd.client.transactions import Comparison, Delete, Get, Key, Operation, Put, Txn
from petcd.wire.fast.hot_client import pair_of
from petcd.wire.kv import (
    CompareResult,
    CompareTarget,
    RangeResponse,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)

_RELATIONS = {
    "==": CompareResult.EQUAL,
    "!=": CompareResult.NOT_EQUAL,
    "<": CompareResult.LESS,
    ">": CompareResult.GREATER,
}
_ASPECTS: dict[str, tuple[int, str, Callable[[Codec[Any], Any], int | bytes]]] = {
    "version": (CompareTarget.VERSION, "version", lambda codec, operand: int(operand)),
    "create_revision": (CompareTarget.CREATE, "create_revision", lambda codec, n: int(n)),
    "revision": (CompareTarget.MOD, "mod_revision", lambda codec, operand: int(operand)),
    "value": (CompareTarget.VALUE, "value", lambda codec, operand: codec.encode(operand)),
    "lease": (CompareTarget.LEASE, "lease", lambda codec, operand: lease_id(operand)),
}


def transaction[V](view: View[V], txn: Txn) -> Call[TransactionResult[V]]:
    """Run a transaction. Raises TypeError or InvalidArgument if it cannot be encoded."""
    request = TxnRequest.encode_fields(txn_fields(view, txn))
    decode = partial(_decoded, view, txn)
    return Call(methods.TXN, request, decode, _only_reads(txn), _shown(txn))


def create(view: View[Any], wanted: Put) -> Call[bool]:
    """Write a key only if it does not exist."""
    txn = Txn([Key(wanted.key).create_revision == 0], [wanted])
    return _attempt(view, txn, f"create {wanted.key!r:.80}")


def replace(view: View[Any], wanted: Put, revision: int) -> Call[bool]:
    """Write a key only if its modification revision equals `revision` (compare-and-swap)."""
    if revision < 1:
        raise TypeError(f"revision={revision}: must be the revision of the KeyValue to replace")
    txn = Txn([Key(wanted.key).revision == revision], [wanted])
    return _attempt(view, txn, f"replace {wanted.key!r:.80}")


def _attempt(view: View[Any], txn: Txn, what: str) -> Call[bool]:
    return Call(methods.TXN, TxnRequest.encode_fields(txn_fields(view, txn)), _succeeded, what=what)


def _succeeded(response: bytes) -> bool:
    return TxnResponse.decode(response).succeeded


def _shown(txn: Txn) -> str:
    count = len(txn.then) + len(txn.otherwise)
    return f"transaction of {count} operation{'' if count == 1 else 's'}"


def _only_reads(txn: Txn) -> bool:
    return all(
        isinstance(each, Get) or (isinstance(each, Txn) and _only_reads(each))
        for each in (*txn.then, *txn.otherwise)
    )


# -- requests --------------------------------------------------------------------------------------


def txn_fields(view: View[Any], txn: Txn) -> Fields:
    """Return the fields of a TxnRequest."""
    return {
        "compare": [_compare(view, each) for each in txn.when],
        "success": [_operation(view, each) for each in txn.then],
        "failure": [_operation(view, each) for each in txn.otherwise],
    }


def _compare(view: View[Any], condition: Comparison) -> Fields:
    if not isinstance(condition, Comparison):
        hint = "a condition must look like Key('a').value == 'b'"
        raise TypeError(f"{hint}; got {type(condition).__name__}: {condition!r:.60}")
    key = condition.key
    first, end = view.keys(key.key, prefix=key.prefix, start=key.start, end=key.end)
    target, field, convert = _ASPECTS[condition.aspect]
    operand, relation = convert(view.codec, condition.operand), _RELATIONS[condition.relation]
    return {"result": relation, "target": target, "key": first, field: operand, "range_end": end}


def _operation(view: View[Any], wanted: Operation) -> Fields:
    if isinstance(wanted, Get):
        return {"request_range": range_fields(view, wanted)}
    if isinstance(wanted, Put):
        return {"request_put": put_fields(view, wanted)}
    if isinstance(wanted, Delete):
        return {"request_delete_range": delete_fields(view, wanted)}
    if isinstance(wanted, Txn):
        return {"request_txn": txn_fields(view, wanted)}
    hint = "an operation must be a Get, Put, Delete or Txn"
    raise TypeError(f"{hint}; got {type(wanted).__name__}: {wanted!r:.60}")


# -- responses -------------------------------------------------------------------------------------


def _decoded[V](view: View[V], txn: Txn, response: bytes) -> TransactionResult[V]:
    return _result(view, txn, TxnResponse.decode(response))


def _result[V](view: View[V], txn: Txn, response: TxnResponse) -> TransactionResult[V]:
    branch: Sequence[Operation] = txn.then if response.succeeded else txn.otherwise
    responses = read_responses(view, branch, response.responses)
    return TransactionResult(response.succeeded, responses, _revision(response))


def read_responses(
    view: View[Any], branch: Sequence[Operation], responses: Sequence[ResponseOp]
) -> list[Any]:
    """Decode the responses to the operations of one branch."""
    return [_response(view, wanted, each) for wanted, each in zip(branch, responses, strict=True)]


def _response(view: View[Any], wanted: Operation, op_response: ResponseOp) -> Any:
    if op_response.response_range is not None:
        page = _page(view, op_response.response_range)
        if isinstance(wanted, Get) and wanted.key is None:
            return page
        return page[0] if page else None
    if op_response.response_put is not None:
        previous = op_response.response_put.prev_kv
        pair = None if previous is None else view.kv(pair_of(previous))
        return PutResult(_revision(op_response.response_put), pair)
    if op_response.response_delete_range is not None:
        return read_deletion(view, op_response.response_delete_range)
    assert isinstance(wanted, Txn) and op_response.response_txn is not None, op_response
    return _result(view, wanted, op_response.response_txn)


def _page(view: View[Any], response: RangeResponse) -> Page[Any]:
    pairs = [view.kv(pair_of(kv)) for kv in response.kvs]
    return Page(pairs, revision=_revision(response), count=response.count, more=response.more)


def _revision(response: Any) -> int:
    return 0 if response.header is None else int(response.header.revision)
