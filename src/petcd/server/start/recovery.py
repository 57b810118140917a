"""The states of a forced recovery, from the start of Raft on. `force_flag` has the rule.

                  a sign of a quorum          proof of a quorum
    PROVISIONAL  ------------------->  HELD  ------------------->  ABANDONED
         |       <-------------------
         |          no sign is left
         +--->  ACCEPTED    a write or a membership change

etcd stops the removed members at their first request, and so loses the writes that only they have.
Here, those that serve clients or have later writes keep running until the recovery is accepted
(`core.cluster.startup.reported_removal`). Their quorum could acknowledge more writes meanwhile, so
any sign of a quorum holds back the first write. Abandoning loses nothing, because this member has
acknowledged no write since its recovery.

Holding can be undone, so a sign may be outdated. Abandoning lasts, and needs one of two proofs:

* A member of the old cluster completes a linearizable read that this member has just requested.
* A leader keeps sending heartbeats in one term for longer than it could lead without a quorum. This
  is only for etcd, and for members to which this member cannot connect. It assumes
  that the members have similar election timeouts.

`record` stores whether a recovery is accepted, and `member/force` whether it is abandoned.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from petcd.core.cluster.startup import Report, has_former_quorum
from petcd.core.member import Member
from petcd.core.member.writes import may_have_writes
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.peers.member_reports import join_client
from petcd.server.peers.rafthttp.identity import Caller
from petcd.server.start.force_check import passing_urls
from petcd.server.start.identity import IdentityCheck
from petcd.transport.http1.client import HttpClient

CALLERS_MAX = 32  # more than the members of any real cluster
# A leader without a quorum steps down within two. The rest allows for delayed heartbeats.
LEADING_ELECTION_TIMEOUTS = 4
# Succeeds only after a linearizable read. Unlike /health, this page is also on the peer port.
_READ = "/readyz?exclude=non_learner&exclude=data_corruption"


class State(Enum):
    """How far a recovery has come. A member that was never forced counts as ACCEPTED."""

    PROVISIONAL = auto()
    HELD = auto()
    ACCEPTED = auto()
    ABANDONED = auto()


_NEXT = {
    State.PROVISIONAL: (State.PROVISIONAL, State.HELD, State.ACCEPTED),
    State.HELD: (State.PROVISIONAL, State.HELD, State.ABANDONED, State.ACCEPTED),
    State.ACCEPTED: (),
    State.ABANDONED: (),
}


@dataclass(slots=True)
class _Peer:
    """What the requests of one member of the old cluster have shown."""

    latest: Caller
    has_committed: bool = False  # Its commit index has advanced, and no report rules out a write.
    # The term of its latest heartbeats without a gap, and the times of the first and the last.
    term: int = 0
    leads_since_s: float = 0.0
    led_s: float = float("-inf")


class Recovery:
    """The recovery of one running member. Create it inside the event loop.

    While `is_provisional`, call `examine` once per election timeout, and after each `on_sign`.
    """

    def __init__(
        self,
        *,
        config: ServerConfig,
        member: Member,
        peers: HttpClient,
        on_sign: Callable[[], None],
        log: LogLines,
    ) -> None:
        self._config, self._member, self._client = config, member, peers
        self._on_sign, self._log = on_sign, log
        self._check = IdentityCheck(config, member, peers)
        self._now_s = asyncio.get_running_loop().time
        self._state = State.PROVISIONAL
        self._peers: dict[int, _Peer] = {}
        self._logged_sign = ""
        self._has_new_sign = False

    def _enter(self, state: State) -> None:
        assert state in _NEXT[self._state], (self._state, state)
        if State.HELD in (self._state, state):
            self._member.holds_proposals = state in (State.HELD, State.ABANDONED)
        self._state = state

    def is_provisional(self, peer_id: int = 0) -> bool:
        """Whether the recovery is not accepted, so that the member `peer_id` may keep running.

        An earlier removal stays final, because this member may have acknowledged writes since.
        """
        if self._member.fork is None and _NEXT[self._state]:
            self._enter(State.ACCEPTED)
        return self._member.is_provisional(peer_id)

    def called(self, caller: Caller) -> None:
        """Hold back writes if a request is from a new member or a new leader, or shows a commit."""
        now_s, is_sign = self._now_s(), caller.member_id not in self._peers
        peer = self._peers.get(caller.member_id) or _Peer(caller)
        if len(self._peers) < CALLERS_MAX:
            self._peers[caller.member_id] = peer
        if caller.committed_index > peer.latest.committed_index:
            peer.has_committed = is_sign = True
        if caller.leader_term:
            if caller.leader_term != peer.term or not self._is_recent(peer.led_s):
                peer.term, peer.leads_since_s, is_sign = caller.leader_term, now_s, True
            peer.led_s = now_s
        peer.latest = caller
        if is_sign and _NEXT[self._state]:
            self._enter(State.HELD)
            self._has_new_sign = True
            self._on_sign()

    async def examine(self) -> State:
        """Ask the members of the old cluster, and enter the state that their responses call for."""
        self._has_new_sign = False
        urls = {url for peer in self._peers.values() for url in peer.latest.peer_urls}
        reports = await self._check.ask(sorted(urls), removed=True)
        self._discount_heartbeats(reports)
        peers, reports = self._witnesses(reports)
        has_quorum = has_former_quorum(self._check.stored(), list(reports.values()))
        sign = "a quorum of the old voters is running" if has_quorum else self._sign(peers, reports)
        if sign and self.is_provisional():
            self._hold(sign)
        # Behind one --join URL, a load balancer could pass the read to this member itself.
        led = [u for u, r in reports.items() if _is_led(r) and (has_quorum or u in urls)]
        is_proven = any(map(self._keeps_leading, peers.values())) or await self._reads_at(led)
        if not self.is_provisional():
            return self._state
        if is_proven:
            self._enter(State.HELD)
            self._enter(State.ABANDONED)
        elif not sign and not self._has_new_sign:  # A new sign is later than the reports.
            self._enter(State.PROVISIONAL)
        return self._state

    def _witnesses(
        self, reports: Mapping[str, Report]
    ) -> tuple[dict[int, _Peer], dict[str, Report]]:
        """Return the callers and the reports that are evidence against the recovery.

        Members that hold no write lose nothing to a member that has writes. Their first write
        advances their commit index, which is a new sign.
        """
        member = self._member
        has_writes = may_have_writes(member.log, member.store.revision)
        empty = {r.member_id for r in reports.values() if not r.has_writes and has_writes}
        for peer in filter(None, map(self._peers.get, empty)):
            peer.leads_since_s = peer.led_s  # These signs must not count once the peer has exited.
            peer.has_committed &= self._has_new_sign
        return {i: peer for i, peer in self._peers.items() if i not in empty}, {
            url: report
            for url, report in reports.items()
            if report.cluster_id == member.membership.cluster_id
            if report.member_id not in {member.id, *empty} and self.is_provisional(report.member_id)
        }

    def _sign(self, peers: Mapping[int, _Peer], reports: Mapping[str, Report]) -> str:
        """Return what suggests that one of `peers` is in contact with a quorum, or ""."""
        by_id = {each.member_id: each for each in reports.values()}
        own = self._member.fork.last_write if self._member.fork else ()
        signs = []
        for peer_id, peer in peers.items():
            report, urls = by_id.get(peer_id), ",".join(peer.latest.peer_urls)
            if report and () < report.last_write <= own and not self._has_new_sign:
                peer.has_committed = False
            # A learner never campaigns, so it reports its last leader forever.
            is_voter = report and (peer_id in report.voters or not report.voters)
            if peer.has_committed:
                signs.append(f"{urls} has committed entries that may be newer writes")
            elif self._is_recent(peer.led_s) or (report and is_voter and _is_led(report)):
                signs.append(f"{urls} still has a leader")
        return "; ".join(signs)

    def _hold(self, sign: str) -> None:
        self._enter(State.HELD)
        if sign != self._logged_sign:
            self._logged_sign = sign
            self._log.warn(
                "holding back writes, because a removed member may still have a quorum",
                reason=sign,
                advice="if writes keep timing out, and you want to give up the removed members "
                "and any newer writes that they have, stop them and restart this member",
            )

    def _is_recent(self, time_s: float) -> bool:
        return self._now_s() - time_s < self._config.election_timeout_s

    def _discount_heartbeats(self, reports: Mapping[str, Report]) -> None:
        """Require a read from each peer that can serve one, because its timeouts may be longer."""
        for url, report in reports.items():
            peer = self._peers.get(report.member_id)
            if peer and url in peer.latest.peer_urls and report.last_write and report.lists_urls:
                peer.leads_since_s = peer.led_s

    def _keeps_leading(self, peer: _Peer) -> bool:
        period_s = LEADING_ELECTION_TIMEOUTS * self._config.election_timeout_s
        return peer.led_s - peer.leads_since_s >= period_s

    async def _reads_at(self, urls: list[str]) -> bool:
        """Whether a linearizable read succeeds at one of these peer URLs and --join URLs."""
        join, timeout_s = self._config.join, self._config.election_timeout_s
        if at_peers := [url for url in urls if url not in join.urls]:
            return bool(await passing_urls(self._client, at_peers, _READ, timeout_s))
        if urls:
            with suppress(ConfigError):
                async with join_client(join) as client:
                    return bool(await passing_urls(client, urls, _READ, timeout_s))
        return False


def _is_led(report: Report) -> bool:
    """Whether the sender lists the forced member, and believes that it has a leader."""
    return report.has_leader and report.lists_urls
