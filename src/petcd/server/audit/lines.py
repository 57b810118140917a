"""Formats v3 API calls as audit log lines.

    {"ts":"2026-01-02T03:04:05.123456Z","user":"ann","remote":"10.0.0.7:4711",
     "call":"/etcdserverpb.KV/Put","keys":[{"op":"put","key":"/app/a"}],
     "outcome":"OK","revision_before":41,"revision_after":42}

`keys` lists every key and range, including those in nested transactions. In an executed
transaction, `"done":false` marks the operations of the branch that was not taken. Calls without
keys have a `request` field instead. A key that is not valid UTF-8 appears as `key_base64`.

Invariant: a line never contains a value, password or token.
"""

import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from json import JSONEncoder
from json.encoder import encode_basestring_ascii as _quote
from typing import Any, Final, NamedTuple

from petcd.server.observability.log import timestamp
from petcd.server.observability.request_text import whole_request_text
from petcd.transport.grpc_status import CODE_NAMES
from petcd.wire import lease
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_put, parse_range_key
from petcd.wire.kv import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutResponse,
    RangeRequest,
    RequestOp,
    ResponseOp,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.ranges import prefix_end
from petcd.wire.rpcs import RPCS
from petcd.wire.take import TakeRequest, TakeResponse
from petcd.wire.varint import read_varint
from petcd.wire.watch import WatchCreateRequest, WatchRequest

Fields = dict[str, object]
_encode = JSONEncoder(separators=(",", ":")).encode
_RANGE: Final = "/etcdserverpb.KV/Range"
_PUT: Final = "/etcdserverpb.KV/Put"
# Matches the header at the start of a response: cluster ID, member ID, revision.
_VARINT: Final = rb"[\x80-\xff]*+[\0-\x7f]"
_revision_of = re.compile(rb"\n.\x08%b\x10%b\x18(%b)" % ((_VARINT,) * 3), re.DOTALL).match


class Answered(NamedTuple):
    """A completed v3 API call.

    `answer` is the response, kept only for calls that may write. For a lease revocation,
    `lease_keys` holds the keys that were attached to the lease when the request arrived.
    """

    at_s: float
    path: str
    user: str
    certificate: str
    remote: str
    request: bytes
    answer: bytes
    code: int
    text: str
    lease_keys: tuple[bytes, ...] = ()

    def line(self) -> str:
        """Return the audit log line, including the newline."""
        start = line_start(self.at_s, self.user, self.remote, self.path)
        return start + (plain_rest(self) or rest_of_line(self.rest()))

    def rest(self) -> Fields:
        """Return the fields that follow the `call` field in the audit log line."""
        name = self.path.rpartition("/")[2]
        try:
            fields = DESCRIBED.get(name, _other)(self)
        except DecodeError:
            fields = {}  # the request was rejected as undecodable
        revisions = fields.pop("revisions", None)
        if self.certificate:
            fields["certificate"] = self.certificate
        fields["outcome"] = CODE_NAMES[self.code] if 0 <= self.code < len(CODE_NAMES) else "Unknown"
        if self.text:
            fields["error"] = self.text
        if isinstance(revisions, tuple):
            fields["revision_before"], fields["revision_after"] = revisions
        return fields


def line_start(at_s: float, user: str, remote: str, call: str) -> str:
    """Return the opening of a line, with the fields that every line has."""
    return (
        f'{{"ts":"{timestamp(at_s)}","user":{_quote(user)},"remote":{_quote(remote)},'
        f'"call":{_quote(call)}'
    )


def rest_of_line(fields: Fields) -> str:
    """Return the remaining fields of a line, the closing brace and the newline."""
    return f",{_encode(fields)[1:]}\n"


def plain_rest(call: Answered) -> str:
    """Fast path for the most common calls: a successful put or range of a single key.

    Returns the part of the line after the `call` field, or "" for any other call. This function
    takes a fifth of the time of the general path through `Answered.rest`.
    """
    if call.text or call.certificate:
        return ""
    try:
        if call.path == _RANGE:
            key = parse_range_key(call.request)
            if key is not None:
                return f',"keys":[{{"op":"range","key":{_quote(key.decode())}}}],"outcome":"OK"}}\n'
        elif call.path == _PUT:
            found = _revision_of(call.answer)
            if found is not None:
                after, _ = read_varint(found[1], 0)
                key = parse_put(call.request)[0]
                return (
                    f',"keys":[{{"op":"put","key":{_quote(key.decode())}}}],'
                    f'"outcome":"OK","revision_before":{after - 1},"revision_after":{after}}}\n'
                )
    except DecodeError, UnicodeDecodeError:
        pass
    return ""


def name_key(name: str, data: bytes) -> Fields:
    """Return a key as the field `name`, or as `name_base64` if it is not valid UTF-8."""
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": b64encode(data).decode()}


def _operation(op: str, key: bytes, range_end: bytes = b"") -> Fields:
    found = {"op": op, **name_key("key", key)}
    return found | name_key("range_end", range_end) if range_end else found


# -- calls about keys -----------------------------------------------------------------------------


def _put(call: Answered) -> Fields:
    found: Fields = {"keys": [_operation("put", parse_put(call.request)[0])]}
    if call.answer:
        found["revisions"] = _revisions(PutResponse.decode(call.answer), True)
    return found


def _range(call: Answered) -> Fields:
    request = RangeRequest.decode(call.request)
    return {"keys": [_operation("range", request.key, request.range_end)]}


def _delete(call: Answered) -> Fields:
    request = DeleteRangeRequest.decode(call.request)
    found: Fields = {"keys": [_operation("delete", request.key, request.range_end)]}
    if call.answer:
        answer = DeleteRangeResponse.decode(call.answer)
        found["revisions"] = _revisions(answer, bool(answer.deleted))
    return found


def _txn(call: Answered) -> Fields:
    request = TxnRequest.decode(call.request)
    answer = TxnResponse.decode(call.answer) if call.answer else None
    found: Fields = {"keys": list(_operations(request, answer, call.code == 0))}
    if answer is not None:
        found["succeeded"] = answer.succeeded
        if _writes(request):
            found["revisions"] = _revisions(answer, _has_written(answer))
    return found


def _take(call: Answered) -> Fields:
    """Describe the ranges that the call has searched, and then the transaction that it ran."""
    request, answer = TakeRequest.decode(call.request), TakeResponse.decode(call.answer)
    prefix, claim_prefix = request.source_prefix, request.claim_prefix
    keys = [
        _operation("range", prefix, request.source_end or prefix_end(prefix)),
        _operation("range", claim_prefix, prefix_end(claim_prefix)),
        *(_operation("watch", signal.key, signal.range_end) for signal in request.signals),
    ]
    found: Fields = {"keys": keys}
    if answer.kv is not None:
        twin = claim_prefix + answer.kv.key[len(prefix) :]
        keys += [_operation("put", twin), _operation("put", answer.kv.key)]
    result = None
    if call.answer:
        found["succeeded"] = is_claimed = answer.kv is not None
        found["revisions"] = _revisions(answer, is_claimed)
        result = TxnResponse(succeeded=is_claimed, responses=answer.responses)
    txn = TxnRequest(compare=request.compare, success=request.success, failure=request.failure)
    keys += _operations(txn, result, call.code == 0)
    return found


def _operations(txn: TxnRequest, answer: TxnResponse | None, is_marked: bool) -> Iterator[Fields]:
    """Yield the comparisons and operations of a transaction and of its nested transactions.

    `answer` is the transaction's response, or None if the transaction did not run. If `is_marked`
    is True, operations that were not executed get `"done": false`.
    """
    for compare in txn.compare:
        yield _operation("compare", compare.key, compare.range_end)
    for branch, is_success in ((txn.success, True), (txn.failure, False)):
        is_taken = answer is not None and answer.succeeded == is_success
        answers = answer.responses if answer is not None and is_taken else []
        for number, op in enumerate(branch):
            if op.request_txn is not None:
                inner = answers[number].response_txn if number < len(answers) else None
                yield from _operations(op.request_txn, inner, is_marked)
            else:
                yield _single(op) | ({} if is_taken or not is_marked else {"done": False})


def _single(op: RequestOp) -> Fields:
    if op.request_put is not None:
        return _operation("put", op.request_put.key)
    if op.request_delete_range is not None:
        delete = op.request_delete_range
        return _operation("delete", delete.key, delete.range_end)
    read = op.request_range or RangeRequest()
    return _operation("range", read.key, read.range_end)


def _writes(txn: TxnRequest) -> bool:
    """Whether a transaction contains any write operation."""
    return any(
        _writes(op.request_txn) if op.request_txn is not None else op.request_range is None
        for op in (*txn.success, *txn.failure)
    )


def _has_written(answer: TxnResponse) -> bool:
    return any(map(_is_change, answer.responses))


def _is_change(answer: ResponseOp) -> bool:
    if answer.response_txn is not None:
        return _has_written(answer.response_txn)
    deleted = answer.response_delete_range
    return answer.response_put is not None or (deleted is not None and deleted.deleted > 0)


def _watch(call: Answered) -> Fields:
    created = WatchRequest.decode(call.request).create_request or WatchCreateRequest()
    return {"keys": [_operation("watch", created.key, created.range_end)]}


def _revoke(call: Answered) -> Fields:
    found = _other(call)
    found["keys"] = [_operation("delete", key) for key in call.lease_keys]
    if call.answer:
        answer = lease.LeaseRevokeResponse.decode(call.answer)
        found["revisions"] = _revisions(answer, bool(call.lease_keys))
    return found


def _revisions(answer: Any, has_changed: bool) -> tuple[int, int]:
    """Return the store revisions before and after a write; they are equal if nothing changed."""
    after = answer.header.revision
    return after - has_changed, after


# -- other calls ----------------------------------------------------------------------------------


def _other(call: Answered) -> Fields:
    text = whole_request_text(RPCS[call.path.encode()].request.decode(call.request))
    return {"request": text} if text else {}


DESCRIBED: Final[dict[str, Callable[[Answered], Fields]]] = {
    "Put": _put,
    "Range": _range,
    "RangeStream": _range,
    "DeleteRange": _delete,
    "Txn": _txn,
    "Take": _take,
    "Watch": _watch,
    "LeaseRevoke": _revoke,
    "AuditLog": lambda call: {},  # a search of the log must not find its own filter
    # Console RPCs, whose requests start with the same fields as a range request.
    "Children": _range,
    "Search": _range,
    "Changes": _range,
}
