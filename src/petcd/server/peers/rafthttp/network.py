"""A member's connections to all of its peers: the production `server.peers.network.Network`.

```
  runtime -- send, add, ... --> PeerNetwork --> Peer, one each --> sockets
  runtime <-- events ------------- Context <--- Peer, PortHandler <------ sockets
```

Create it inside a running event loop, and stop it before the peer port's listener is closed.
`server.hosting.peer_port` connects it to that listener and to a `PortHandler`.

Everything runs on the event loop's thread, except file I/O, which runs on the executor. `send`
never blocks: it encodes the messages and issues one write per open stream. A message to an unknown
member is ignored.

A "remote" is a member that contacted this member before this member applied the configuration
change that added it, or before this member has any Raft log. Messages to a remote are sent as
individual POST requests.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from typing import Any

from petcd.core.cluster import format_id
from petcd.core.raft.types import Message
from petcd.server.observability.log import LogLines
from petcd.server.peers.rafthttp.context import DEFAULT_TIMEOUTS, Context, PeerStatus, Timeouts
from petcd.server.peers.rafthttp.counters import NetworkCounters
from petcd.server.peers.rafthttp.events import PeerEvents
from petcd.server.peers.rafthttp.identity import Identity
from petcd.server.peers.rafthttp.peer import Peer
from petcd.server.peers.rafthttp.pipeline import Pipeline
from petcd.server.peers.rafthttp.url_picker import UrlPicker
from petcd.server.process.loop_and_clocks import Handle
from petcd.transport.http1.client import HttpClient, Unreachable, address_of

TICKS_PER_TIMEOUT = 10
"""How many times per read timeout the streams are checked for inactivity."""
REMOTES_MAX = 64
"""The maximum number of "remotes" whose URLs are stored. A remote is a member that has contacted
this member but is not yet a known peer. etcd has no limit."""


class PeerNetwork:
    """The connections to the other members. Implements `server.peers.network.Network`."""

    def __init__(
        self,
        *,
        identity: Identity,
        events: PeerEvents,
        log: LogLines,
        executor: Executor,
        client: HttpClient,
        flush_writes: Callable[[], None],
        on_removed: Callable[[int, bool | None], None],
        audit_snapshot: Callable[[str, str], None],
        timeouts: Timeouts = DEFAULT_TIMEOUTS,
        wall: Callable[[], float] = time.time,
        on_id_removed: Callable[[str], None] = lambda url: None,
        on_stream: Callable[[int], None] = lambda peer_id: None,
        on_other_cluster: Callable[[str], None] = lambda url: None,
    ) -> None:
        """`client` opens the outgoing connections, and `stop` closes it.

        `flush_writes` makes the peer port's listener write its buffered Raft messages immediately.
        `on_removed` is called for each report of this member's removal (`Context.removed`).
        `on_id_removed` is called for such a report from another history (`Context.id_removed`).
        `on_stream` is called with the ID of each peer that opens its message stream.
        `on_other_cluster` is called with each peer URL at which another cluster responds.
        `audit_snapshot` receives the peer URL of each snapshot upload, and its error or "".
        """
        self._loop = asyncio.get_running_loop()
        self.executor = executor
        self._wall = wall
        self.client = client
        self.counters = NetworkCounters(identity.member_id)
        self._flush_writes = flush_writes
        self.context = Context(
            identity,
            self._loop,
            self.client,
            events,
            log,
            self.counters,
            on_removed,
            audit_snapshot,
            timeouts,
            on_id_removed,
            on_stream,
            on_other_cluster,
        )
        self._peers: dict[int, Peer] = {}
        self._remotes: dict[int, Pipeline] = {}
        self._stopped = False
        self._tick_s = timeouts.read_s / TICKS_PER_TIMEOUT
        self._timer: Handle = self._loop.call_later(self._tick_s, self._tick)

    # -- messages ----------------------------------------------------------------------------------

    def send(self, messages: Sequence[Message]) -> None:
        """Send Raft messages. Snapshots must use `send_snapshot` instead."""
        if ignored_ids := self.context.ignored_ids:
            messages = [message for message in messages if message.to not in ignored_ids]
        touched: dict[int, Peer] = {}
        for message in messages:
            to = message.to
            peer = self._peers.get(to)
            if peer is not None:
                peer.send(message)
                touched[to] = peer
            elif to in self._remotes:
                self._remotes[to].send(message)
        for peer in touched.values():
            peer.flush()
        if touched:
            self._flush_writes()

    def send_snapshot(self, message: Message, snapshot: Any, size_bytes: int) -> None:
        """Send a snapshot message, followed by the first `size_bytes` of the file `snapshot`.

        `snapshot` is a `snapshot_upload.Body`.
        """
        peer = self._peers.get(message.to)
        if peer is None:
            self._loop.call_soon(self.context.events.snapshot_sent, message.to, False)
        else:
            peer.send_snapshot(message, snapshot, size_bytes)

    # -- members -----------------------------------------------------------------------------------

    def add(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Add a peer and connect to it. If the peer exists already, update its URLs."""
        if self._stopped or member_id == self.context.identity.member_id:
            return
        if member_id in self._peers:
            self._peers[member_id].update(peer_urls)
            return
        remote = self._remotes.pop(member_id, None)
        if remote is not None:
            remote.stop()
        if not self._peers:  # The timer stops while there are no peers.
            self._timer.cancel()
            self._timer = self._loop.call_later(self._tick_s, self._tick)
        self._peers[member_id] = Peer(
            context=self.context,
            member_id=member_id,
            urls=peer_urls,
            executor=self.executor,
            wall=self._wall,
        )
        self._log("added remote peer", member_id, peer_urls)

    def update(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Change the URLs of a peer."""
        peer = self._peers.get(member_id)
        if peer is not None:
            peer.update(peer_urls)
            self._log("updated remote peer", member_id, peer_urls)

    def remove(self, member_id: int) -> None:
        """Remove a peer and close its connections."""
        peer = self._peers.pop(member_id, None)
        if peer is not None:
            peer.stop()
            self.counters.remove(member_id)
            self._log("removed remote peer", member_id, ())

    def add_remote(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Record the URLs announced by a member of this cluster that is not yet a peer."""
        known = member_id in self._peers or member_id in self._remotes
        if known or self._stopped or member_id == self.context.identity.member_id:
            return
        if len(self._remotes) >= REMOTES_MAX or not _are_urls(peer_urls):
            return
        status = PeerStatus(self.context, member_id)
        picker = UrlPicker(peer_urls)
        self._remotes[member_id] = Pipeline(self.context, member_id, picker, status)
        self._log("added new remote peer", member_id, peer_urls)

    def peer(self, member_id: int) -> Peer | None:
        """Return the peer with this ID, or None."""
        return self._peers.get(member_id)

    def accepts_pages(self, member_id: int) -> bool | None:
        """Return whether the peer's last stream request, if any, had this member's page format."""
        peer = self._peers.get(member_id)
        return False if peer is None else peer.has_same_page_format

    def active_since_s(self, member_id: int) -> float | None:
        """Return the event loop time since which this member has had a working connection to the
        peer, or None if the peer is unknown or currently unreachable."""
        peer = self._peers.get(member_id)
        return None if peer is None else peer.status.since

    def round_trips_s(self) -> dict[int, float]:
        """Return the recent round-trip time to each peer that has responded to two probes."""
        times = {peer_id: peer.prober.recent_round_trip_s for peer_id, peer in self._peers.items()}
        return {peer_id: time_s for peer_id, time_s in times.items() if time_s}

    def check_links(self, done: Callable[[], None]) -> None:
        """Call `done` once every link's probe results are current, unless `stop` comes first."""
        results = [peer.prober.check() for peer in self._peers.values()]
        checks = [check for check in results if check is not None]
        if checks:
            checked = asyncio.gather(*checks, return_exceptions=True)
            checked.add_done_callback(lambda _: self._unless_stopped(done))
        else:
            done()

    def _unless_stopped(self, done: Callable[[], None]) -> None:
        if not self._stopped:
            done()

    def probe_error(self, member_id: int) -> tuple[str, bool]:
        """Return why the peer's last probe has failed, or "", and whether the cause is TLS."""
        peer = self._peers.get(member_id)
        return ("", False) if peer is None else (peer.prober.error, peer.prober.has_tls_error)

    def is_one_way(self, member_id: int) -> bool:
        """Return whether the peer connects to this member, but refuses connections itself."""
        peer = self._peers.get(member_id)
        return peer is not None and peer.is_one_way

    def last_stop(self, member_id: int) -> str:
        """Return how the peer has stopped, as in `PeerFacts.last_stop`."""
        peer = self._peers.get(member_id)
        return "" if peer is None else peer.last_stop

    def is_streaming_from(self, member_id: int, url: str) -> bool:
        """Return whether this member is reading a Raft message stream from the peer over a
        connection that this member opened to `url`."""
        peer = self._peers.get(member_id)
        return peer is not None and peer.is_streaming_from(url)

    # -- statistics, as the v2 API shows them ------------------------------------------------------

    def append_numbers(self) -> dict[str, object]:
        """Return this member's append counts and rates."""
        return self.counters.append_numbers(self._loop.time())

    def follower_numbers(self) -> dict[str, object]:
        """Return the append latencies and counts of each peer."""
        return self.counters.follower_numbers()

    # -- timers and shutdown -----------------------------------------------------------------------

    async def stop(self) -> None:
        """Close every connection to and from the peers."""
        self._stopped = True
        self._timer.cancel()
        for peer in self._peers.values():
            peer.stop()
        for remote in self._remotes.values():
            remote.stop()
        self._flush_writes()  # end the streams cleanly, so that peers see no error
        self._peers.clear()
        self._remotes.clear()
        await self.client.close()

    def _tick(self) -> None:
        if self._peers:
            self._timer = self._loop.call_later(self._tick_s, self._tick)
        now = self._loop.time()
        for peer in list(self._peers.values()):
            peer.tick(now)

    def _log(self, what: str, member_id: int, urls: Sequence[str]) -> None:
        self.context.log.info(
            what,
            caller=__name__,
            local_member_id=format_id(self.context.identity.member_id),
            remote_peer_id=format_id(member_id),
            remote_peer_urls=list(urls),
        )


def _are_urls(urls: Sequence[str]) -> bool:
    try:
        return bool(urls) and all(address_of(url) for url in urls)
    except Unreachable:
        return False
