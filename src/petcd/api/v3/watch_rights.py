"""Open watches end when their user may no longer read what they watch.

    users or roles changed -> all streams, some watches at a time -> "canceled" with the reason

Those that are still allowed notice nothing. Their users stay who they were when the stream began,
also when their token has expired since. etcd lets all of them go on.
"""

from collections.abc import Generator

from petcd.api.errors import status_of
from petcd.api.rights_changes import RightsChanges
from petcd.api.service_host import Host
from petcd.auth import AuthRefused, Identity
from petcd.mvcc.watch_stream import WatchStream
from petcd.transport.http2.call import Call
from petcd.wire.watch import WatchCreateRequest

# Watches looked at in one go: some tenths of a millisecond.
WATCHES_A_SLICE = 250


def range_to_watch(request: WatchCreateRequest) -> tuple[bytes, bytes]:
    """Key and range end as the rights are asked for; a watch of no key begins with the first."""
    return request.key or b"\0", request.range_end


class WatchRights:
    """Looks after the streams of one service."""

    def __init__(self, host: Host) -> None:
        self.streams: dict[WatchStream, Call] = {}
        self._host = host
        self._users = host.member.applier.users
        self.look = RightsChanges(host, self._steps).look

    def _steps(self) -> Generator[None, None, None]:
        looked_at = 0
        for stream, call in list(self.streams.items()):
            for watch_id, key, end in stream.ranges():
                reason = self._why_end(call, key, end)
                if reason:
                    stream.cancel(watch_id, reason)
                looked_at += 1
                if looked_at % WATCHES_A_SLICE == 0:
                    yield

    def _why_end(self, call: Call, key: bytes, end: bytes) -> str:
        """Why this watch may not go on, "" when it may."""
        if not self._users.enabled:
            return ""
        try:
            # While a further watch is asked about, the context has whose the open ones are.
            who: Identity = call.identity or call.context or self._host.callers.who(call)
            now = Identity(who.user, self._users.revision)
            self._host.member.applier.access.check_range(now, key, end)
        except AuthRefused as refusal:
            return status_of(refusal)[1]
        return ""
