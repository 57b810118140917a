"""Proposes a client's request to the Raft log."""

from petcd.api.errors import status_of
from petcd.api.service_host import Applied, Host
from petcd.core.auth.identity import NOBODY
from petcd.core.member.errors import NoSpace, RequestTooLarge
from petcd.transport.grpc_status import NOT_APPLIED
from petcd.transport.http2.call import Call, UnaryCall
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import TxnRequest


def propose_body[ContextT](
    host: Host,
    call: UnaryCall,
    field_number: int,
    body: bytes,
    finish: Applied[ContextT],
    context: ContextT,
    decoded: TxnRequest | None = None,
    objects_bytes: int = 0,
) -> None:
    """Propose an encoded request as the field `field_number` of an InternalRaftRequest.

    `body` must be canonical (see `wire.canonical`), so never pass a client's bytes unchecked.
    `finish(context, outcome)` receives the outcome. A request that is too large is rejected inside
    this call. For a transaction, the caller may pass the decoded form of `body` as `decoded`, so
    that this member need not decode the entry again to apply it. `objects_bytes` is the memory of
    a large `decoded`.
    """
    request_id = host.next_request_id()
    data = internal_request(request_id, field_number, body, *(call.identity or NOBODY))
    if len(data) > host.max_request_bytes:
        finish(context, RequestTooLarge(len(data), host.max_request_bytes))
        return
    if decoded is not None:
        host.member.applier.remember(request_id, body, decoded, objects_bytes)
    host.propose(request_id, data, finish, context, call)


def fail_write(call: UnaryCall, error: Exception) -> None:
    """Respond to a write with an error.

    etcd sends the message of NoSpace also for writes that it has applied, and clients match that
    message byte for byte. A trailer therefore tells petcd's client that this write had no effect.
    """
    if isinstance(error, NoSpace) and isinstance(call, Call):
        call.trailers = [NOT_APPLIED]
    call.fail(*status_of(error))
