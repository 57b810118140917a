"""The gRPC methods that `--proxy readonly` forwards. Every transaction counts as a write."""

from functools import partial

from petcd.proxy.grpc.rewriting import Rejected, Rewriting, unchanged
from petcd.wire.rpcs import RPCS, WRITE, Rpc

READ_ONLY_REJECTION = "httpproxy: this proxy is read-only"


def _reject_write(rpc: Rpc, message: bytes) -> bytes:
    if rpc.writes(message):
        rpc.request.decode(message)  # report a malformed request as such
        raise Rejected(READ_ONLY_REJECTION)
    return message


READING = {
    path: Rewriting(partial(_reject_write, rpc), unchanged)
    for path, rpc in RPCS.items()
    if rpc.effect is not WRITE
}
