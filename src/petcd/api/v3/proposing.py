"""Proposes a client's request to the Raft log."""

from typing import Any

from petcd.api.errors import status_of
from petcd.api.service_host import Finish, Host
from petcd.auth.identity import NOBODY
from petcd.member.errors import RequestTooLarge
from petcd.transport.http2.call import UnaryCall
from petcd.wire.hot import internal_request
from petcd.wire.kv import TxnRequest


def propose_body(
    host: Host,
    call: UnaryCall,
    field_number: int,
    body: bytes,
    finish: Finish,
    context: Any,
    decoded: TxnRequest | None = None,
) -> None:
    """Propose an encoded request as the field `field_number` of an InternalRaftRequest.

    `finish(context, outcome)` receives the outcome. If the request is too large, the call fails
    immediately and `finish` is not called. For a transaction, the caller may pass the decoded form
    of `body` as `decoded`, so that this member need not decode the entry again to apply it.
    """
    request_id = host.next_request_id()
    data = internal_request(request_id, field_number, body, *(call.identity or NOBODY))
    if len(data) > host.max_request_bytes:
        call.fail(*status_of(RequestTooLarge(len(data), host.max_request_bytes)))
        return
    if decoded is not None:
        host.member.applier.remember(request_id, body, decoded)
    host.propose(request_id, data, finish, context, call)
