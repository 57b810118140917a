"""Keeps the last hour of a member's rates, latencies and sizes, for the console's charts.

The samples are held in memory, so a restart clears them. They contain nothing that /metrics does
not also show. The `server.metrics.chart_samples` module takes the samples.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.transport.http2.call import CancellableCall
from petcd.wire.console import Sample, SamplesRequest, SamplesResponse

INTERVAL_S: Final = 5
KEPT_S: Final = 3600


class Samples:
    """The samples of the last hour, and the handler of the Samples method.

    `now_s` is the monotonic clock that the samples' times refer to.
    """

    def __init__(
        self, host: Host, now_s: Callable[[], float], *, heartbeat_ms: int, election_ms: int
    ) -> None:
        self._host = host
        self._now_s = now_s
        self._heartbeat_ms = heartbeat_ms
        self._election_ms = election_ms
        # Each sample is stored as an encoded response that contains only this sample. Concatenated
        # protobuf messages are merged, so a request does not encode the whole hour again.
        self._kept: deque[tuple[int, bytes]] = deque(maxlen=KEPT_S // INTERVAL_S)

    def add(self, sample: Sample) -> None:
        """Store a sample, and drop the oldest sample if an hour of samples is stored."""
        self._kept.append((sample.time_ms, SamplesResponse(samples=[sample]).encode()))

    async def show(self, call: CancellableCall, request: SamplesRequest) -> list[bytes]:
        """Respond with the samples after the requested time."""
        host = self._host
        response = SamplesResponse(
            header=header_message(host, host.member.store.revision),
            now_ms=round(self._now_s() * 1000),
            heartbeat_ms=self._heartbeat_ms,
            election_ms=self._election_ms,
            quota_bytes=host.quota_bytes,
        )
        newer = [sample for time_ms, sample in self._kept if time_ms > request.after_ms]
        return [b"".join([response.encode(), *newer])]
