"""Builds the transactions of a Take call, and its response from theirs.

The caller's comparisons and operations stay encoded, because the Txn handler decodes and checks
them anyway. The results of the operations are not copied, because they can be of any size.
"""

from typing import Final

from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    KeyValue,
    RangeRequest,
    ResponseOp,
)
from petcd.wire.outlines import TxnParts
from petcd.wire.take import EncodedTake
from petcd.wire.varint import svarint, uvarint

# The protobuf tags of the length-delimited fields 1 to 4.
_FIRST: Final = b"\x0a"
_SECOND: Final = b"\x12"
_THIRD: Final = b"\x1a"
_FOURTH: Final = b"\x22"
_EXISTS: Final = Compare(result=CompareResult.GREATER, version=0).encode()
_HAS_NO_LEASE: Final = Compare(target=CompareTarget.LEASE, lease=0).encode()
_LEASE: Final = b"\x18"  # the tag of PutRequest.lease
_KEEP_VALUE_AND_LEASE: Final = b"\x28\x01\x30\x01"
_REJECTED: Final = b"\x18\x01"
_TIMED: Final = b"\x28\x01"
_SERIALIZABLE: Final = RangeRequest(serializable=True).encode()


def _field(tag: bytes, content: bytes) -> bytes:
    return tag + uvarint(len(content)) + content


def _fields(tag: bytes, contents: list[bytes]) -> bytes:
    return b"".join([tag + uvarint(len(content)) + content for content in contents])


def _compare(rule: bytes, key: bytes) -> bytes:
    """Insert the key behind the operator or the target, as the canonical encoding requires."""
    return rule[:2] + _field(_THIRD, key) + rule[2:]


def _range_of(operation: bytes) -> bytes:
    """Return the RangeRequest of an encoded RequestOp, or b"" if it holds anything else."""
    start = next((n + 1 for n in range(1, min(len(operation), 6)) if operation[n] < 128), 0)
    return operation[start:] if operation == _field(_FIRST, operation[start:]) else b""


def has_only_reads(request: EncodedTake) -> bool:
    """Return whether all operations in `failure` are ranges."""
    return all(map(_range_of, request.failure))


def claim_txn(request: EncodedTake, key: bytes, twin: bytes, now_ms: int) -> bytes:
    """Encode the transaction that claims and reads `key`, if it is free and `compare` holds."""
    source = _field(_FIRST, key)
    text = request.claim_value + (b"%d" % now_ms if request.timed else b"")
    value = _field(_SECOND, text) if text else b""
    compare = [_compare(_EXISTS, key), _compare(_HAS_NO_LEASE, twin)]
    success = [
        _field(_SECOND, _field(_FIRST, twin) + value + _LEASE + svarint(request.lease)),
        _field(_SECOND, source + _KEEP_VALUE_AND_LEASE),
        _field(_FIRST, source),
    ]
    return _fields(_FIRST, compare + request.compare) + _fields(_SECOND, success + request.success)


def move_txn(moves: list[tuple[KeyValue, bytes]]) -> bytes:
    """Encode the transaction that moves each pair to a new key, if all pairs are unchanged."""
    compare: list[bytes] = []
    success: list[bytes] = []
    for pair, key in moves:
        unchanged = Compare(target=CompareTarget.MOD, key=pair.key, mod_revision=pair.mod_revision)
        value = _field(_SECOND, pair.value) if pair.value else b""
        lease = _LEASE + svarint(pair.lease) if pair.lease else b""
        compare.append(unchanged.encode())
        success.append(_field(_SECOND, _field(_FIRST, key) + value + lease))
        success.append(_field(_THIRD, _field(_FIRST, pair.key)))
    return _fields(_FIRST, compare) + _fields(_SECOND, success)


def read_txn(request: EncodedTake) -> bytes:
    """Encode a serializable transaction that evaluates `compare`, and always reads `failure`."""
    reads = [_field(_FIRST, _range_of(operation) + _SERIALIZABLE) for operation in request.failure]
    return _fields(_FIRST, request.compare) + _fields(_SECOND, reads) + _fields(_THIRD, reads)


def claimed_response(request: EncodedTake, claim: TxnParts) -> list[bytes]:
    """Return the parts of the TakeResponse for a `claim_txn` that succeeded."""
    found = ResponseOp.decode(b"".join(claim.responses[2])).response_range
    assert found is not None, claim.responses[2]
    # The operations of `success` follow the read, so they cannot have deleted the key.
    return _response(
        request, claim.header, _field(_SECOND, found.kvs[0].encode()), claim.responses[3:]
    )


def unclaimed_response(request: EncodedTake, read: TxnParts) -> list[bytes]:
    """Return the parts of the TakeResponse for a `read_txn`."""
    return _response(request, read.header, b"" if read.succeeded else _REJECTED, read.responses)


def _response(
    request: EncodedTake, header: bytes, outcome: bytes, responses: list[list[bytes]]
) -> list[bytes]:
    parts = [_field(_FIRST, header) + outcome + (_TIMED if request.timed else b"")]
    for response in responses:
        parts += [_FOURTH + uvarint(sum(map(len, response))), *response]
    return parts
