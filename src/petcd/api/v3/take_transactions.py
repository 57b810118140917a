"""Builds the transactions of a Take call, and its response from theirs.

The caller's comparisons and operations stay encoded, because the Txn handler decodes and checks
them anyway. The results of the operations are not copied, because they can be of any size.
"""

from petcd.wire.codec import BYTES, INT64, REPEATED, Message, field
from petcd.wire.kv import Compare, CompareResult, CompareTarget, RangeRequest, ResponseOp
from petcd.wire.outlines import TxnParts
from petcd.wire.take import Signal
from petcd.wire.varint import svarint, uvarint

# The protobuf tags of the length-delimited fields 1 to 4.
_FIRST, _SECOND, _THIRD, _FOURTH = b"\x0a", b"\x12", b"\x1a", b"\x22"
_EXISTS = Compare(result=CompareResult.GREATER, version=0).encode()
_HAS_NO_LEASE = Compare(target=CompareTarget.LEASE, lease=0).encode()
_LEASE = b"\x18"  # the tag of PutRequest.lease
_KEEP_VALUE_AND_LEASE = b"\x28\x01\x30\x01"
_REJECTED = b"\x18\x01"
_SERIALIZABLE = RangeRequest(serializable=True).encode()


class EncodedTake(Message):
    """A `TakeRequest` whose comparisons and operations are not decoded."""

    source_prefix: bytes = field(1, BYTES)
    source_end: bytes = field(2, BYTES)
    claim_prefix: bytes = field(3, BYTES)
    lease: int = field(4, INT64)
    claim_value: bytes = field(5, BYTES)
    wait_ms: int = field(6, INT64)
    compare: list[bytes] = field(7, BYTES, REPEATED)
    success: list[bytes] = field(8, BYTES, REPEATED)
    failure: list[bytes] = field(9, BYTES, REPEATED)
    signals: list[Signal] = field(10, Signal, REPEATED)
    signal_revision: int = field(11, INT64)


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


def claim_txn(request: EncodedTake, key: bytes, twin: bytes) -> bytes:
    """Encode the transaction that claims and reads `key`, if it is free and `compare` holds."""
    source = _field(_FIRST, key)
    value = _field(_SECOND, request.claim_value) if request.claim_value else b""
    compare = [_compare(_EXISTS, key), _compare(_HAS_NO_LEASE, twin)]
    success = [
        _field(_SECOND, _field(_FIRST, twin) + value + _LEASE + svarint(request.lease)),
        _field(_SECOND, source + _KEEP_VALUE_AND_LEASE),
        _field(_FIRST, source),
    ]
    return _fields(_FIRST, compare + request.compare) + _fields(_SECOND, success + request.success)


def read_txn(request: EncodedTake) -> bytes:
    """Encode a serializable transaction that evaluates `compare`, and always reads `failure`."""
    reads = [_field(_FIRST, _range_of(operation) + _SERIALIZABLE) for operation in request.failure]
    return _fields(_FIRST, request.compare) + _fields(_SECOND, reads) + _fields(_THIRD, reads)


def claimed_response(claim: TxnParts) -> list[bytes]:
    """Return the parts of the TakeResponse for a `claim_txn` that succeeded."""
    found = ResponseOp.decode(b"".join(claim.responses[2])).response_range
    assert found is not None, claim.responses[2]
    # The operations of `success` follow the read, so they cannot have deleted the key.
    return _response(claim.header, _field(_SECOND, found.kvs[0].encode()), claim.responses[3:])


def unclaimed_response(read: TxnParts) -> list[bytes]:
    """Return the parts of the TakeResponse for a `read_txn`."""
    return _response(read.header, b"" if read.succeeded else _REJECTED, read.responses)


def _response(header: bytes, outcome: bytes, responses: list[list[bytes]]) -> list[bytes]:
    parts = [_field(_FIRST, header) + outcome]
    for response in responses:
        parts += [_FOURTH + uvarint(sum(map(len, response))), *response]
    return parts
