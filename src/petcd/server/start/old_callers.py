"""What the Raft requests of the old cluster's members show to a forced member.

Their heartbeats prove a quorum only if they last for longer than a leader could lead without one.
That proof assumes similar election timeouts, so it counts only for etcd, and for members to which
the forced member cannot connect. Any other member must complete a read.
"""

from dataclasses import dataclass

from petcd.core.cluster.identity import Calls, Local, Survey, loses_nothing
from petcd.server.peers.rafthttp.identity import Caller

CALLERS_MAX = 32  # more than the members of any real cluster
# A leader without a quorum steps down within two. The rest allows for delayed heartbeats.
LEADING_ELECTION_TIMEOUTS = 4


@dataclass(slots=True)
class _Peer:
    latest: Caller
    has_committed: bool = False
    # The term of its latest heartbeats without a gap, and the times of the first and the last.
    term: int = 0
    leads_since_s: float = 0.0
    led_s: float = float("-inf")


class OldCallers:
    """The callers so far. `has_new_sign` is whether one has shown a sign since `begin_survey`."""

    def __init__(self, election_timeout_s: float) -> None:
        self.has_new_sign = False
        self._timeout_s = election_timeout_s
        self._peers: dict[int, _Peer] = {}

    def note(self, caller: Caller, now_s: float) -> bool:
        """Return whether the request is a sign of a quorum: a new member, leader or commit."""
        is_sign = caller.member_id not in self._peers
        peer = self._peers.get(caller.member_id) or _Peer(caller)
        if len(self._peers) < CALLERS_MAX:
            self._peers[caller.member_id] = peer
        if caller.committed_index > peer.latest.committed_index:
            peer.has_committed = is_sign = True
        if caller.leader_term:
            if caller.leader_term != peer.term or now_s - peer.led_s >= self._timeout_s:
                peer.term, peer.leads_since_s, is_sign = caller.leader_term, now_s, True
            peer.led_s = now_s
        peer.latest = caller
        self.has_new_sign |= is_sign
        return is_sign

    def begin_survey(self) -> set[str]:
        """Return the callers' peer URLs."""
        self.has_new_sign = False
        return {url for peer in self._peers.values() for url in peer.latest.peer_urls}

    def end_survey(self, local: Local, found: Survey, now_s: float) -> dict[int, Calls]:
        """Forget the signs that the reports explain, so that they do not outlast their peer."""
        for url, report in found.reports.items():
            if (peer := self._peers.get(report.member_id)) is None:
                continue
            is_empty = loses_nothing(local, report)
            if is_empty or (url in peer.latest.peer_urls and report.lists_urls):
                peer.leads_since_s = peer.led_s
            if (is_empty or () < report.last_write <= local.last_write) and not self.has_new_sign:
                peer.has_committed = False
        lasting_s = LEADING_ELECTION_TIMEOUTS * self._timeout_s
        return {
            peer_id: Calls(
                peer.latest.peer_urls,
                peer.has_committed,
                is_leading=now_s - peer.led_s < self._timeout_s,
                keeps_leading=peer.led_s - peer.leads_since_s >= lasting_s,
            )
            for peer_id, peer in self._peers.items()
        }
