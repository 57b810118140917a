"""KV.Compact. It is not in the `kv` module, which is compiled and holds only the hot paths."""

from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import propose
from petcd.core.member.apply import COMPACTION
from petcd.core.mvcc.errors import Compacted
from petcd.transport.http2.call import UnaryCall
from petcd.wire.kv import CompactionRequest, CompactionResponse


async def compact(host: Host, call: UnaryCall, request: CompactionRequest) -> CompactionResponse:
    """Handle Compact.

    If the request sets `physical`, respond only after the compacted revisions are deleted on disk.
    As in etcd, this wait also applies if the response is the error that the revision is already
    compacted.
    """
    try:
        await propose(host, call, COMPACTION, request)
    except Compacted:
        if request.physical:
            await _wait_for_disk(host)
        raise
    if request.physical:
        await _wait_for_disk(host)
    return CompactionResponse(header=header_message(host, host.member.store.revision))


async def _wait_for_disk(host: Host) -> None:
    # The compaction has taken effect, so the call succeeds even if the backend is not synced.
    revision = host.member.store.compact_revision
    await host.tasks.spawn(host.maintenance.wait_compacted(revision)).succeeds()
    host.measure_headroom()  # The next write can arrive before the next Raft cycle.
