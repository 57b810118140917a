"""Connects the gRPC methods and the v2 API to a member's request sampler."""

from typing import Final

from petcd.api.usage import request_keys
from petcd.transport.call_meter import HEAD_BYTES, CallMeter, Describe, MeteredRequest, Sampler
from petcd.transport.http import HttpRequest, HttpResponder
from petcd.transport.http1.responder import Http1Responder
from petcd.transport.http2.exchange import Http2Exchange
from petcd.transport.router import Method
from petcd.wire.rpcs import BLOCKS, CLAIMS, RPCS, WRITE

# How to find the key of a request.
_DESCRIBE: Final[dict[str, Describe]] = {
    **dict.fromkeys(("Range", "RangeStream", "Leader", "Observe"), request_keys.read),
    **dict.fromkeys(
        ("Put", "DeleteRange", "Lock", "Unlock", "Campaign", "Take"), request_keys.write
    ),
    **dict.fromkeys(("Proclaim", "Resign"), request_keys.leader_write),
    "LeaseKeepAlive": request_keys.keyless_read,  # a renewal adds nothing to the Raft log
    "Txn": request_keys.txn,
}


def sampled(sampler: Sampler, method: Method) -> Method:
    """Report the calls of `method`, unless it is one of petcd's own diagnostics."""
    if not method.service.startswith("petcd.") or method.name in CLAIMS:
        rpc = RPCS[method.path]
        keyless: Describe = request_keys.keyless_read
        if rpc.effect is WRITE:
            keyless = request_keys.keyless_write
        describe = _DESCRIBE.get(rpc.name, keyless)
        method.meter = CallMeter(sampler, rpc.name, describe, rpc.timing is BLOCKS)
    return method


class V2Meter:
    """Reports the requests of the v2 API."""

    def __init__(self, sampler: Sampler) -> None:
        self._read = CallMeter(sampler, "v2 GET", request_keys.v2_read, False)
        self._writes = {
            name: CallMeter(sampler, f"v2 {name}", request_keys.v2_write, False)
            for name in ("PUT", "POST", "DELETE")
        }

    def begin(self, request: HttpRequest, respond: HttpResponder) -> None:
        """Make a request's responder report to the sampler when the response begins."""
        target = request.target
        meter = self._read if request.method == "GET" else self._writes.get(request.method)
        head = (target if len(target) <= HEAD_BYTES else target[:HEAD_BYTES]).encode()
        size_bytes = len(target) + len(request.body)
        metered = MeteredRequest(meter or self._read, request, head, size_bytes)
        if isinstance(respond, (Http1Responder, Http2Exchange)):
            respond.metered = metered
