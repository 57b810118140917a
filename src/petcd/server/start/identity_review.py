"""Repeats the identity check while a member runs, and decides whether the member was removed.

A member starts with its stored ID even if no other member responds, so the evidence about that ID
can arrive later. The review asks again for as long as a doubt remains: once per election timeout
until a quorum has accepted the member, and then once per request timeout.

| Doubt | What can turn up |
| --- | --- |
| No quorum has accepted the member since its start. | a removal, or another history |
| A peer rejects the member as removed. | a proof of the removal |
| The member list has other peer URLs than the flags. | the original, of which this is a copy |
| The member has --join, but no peers. | a cluster with another history |
| The member has --force-new-cluster, and no peers. | a quorum of the removed peers |

The review never sets data aside. A member that needs a new ID restarts, and `identity` then obtains
a confirmation to which the member itself cannot contribute.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress

from petcd.core.cluster import format_id
from petcd.core.cluster.kinds import RECONCILER_LEVEL
from petcd.core.cluster.startup import (
    Action,
    Decision,
    Report,
    Standing,
    is_split_off,
    proven_removal,
)
from petcd.core.member import Member
from petcd.core.raft.errors import AcknowledgedEntriesLost
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.member_reports import REPORT_S
from petcd.server.start.force_check import initial_peer_urls
from petcd.server.start.identity import IdentityCheck, MustRejoin
from petcd.server.start.opening import DataUnusable
from petcd.transport.http1.client import HttpClient

_REMOVED_AUTOMATICALLY = "the cluster has automatically removed this member"
_SPLIT_OFF = (
    "--force-new-cluster has split this member from a cluster that still has a quorum. Remove the "
    "flag. Then move the data directory away and join that cluster, or stop that cluster to keep "
    "this data"
)


class IdentityReview:
    """The identity check of one running member. Create it inside the event loop.

    Attributes:
        removed: Resolves when the member is known to be removed, and does not rejoin.
        is_accepted: Set this once a quorum has committed the member's attributes.
    """

    def __init__(
        self,
        *,
        config: ServerConfig,
        member: Member,
        peers: HttpClient,
        state: MemberState,
        die: Callable[[BaseException], None],
        log: LogLines,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self.removed: asyncio.Future[None] = self._loop.create_future()
        self.is_accepted = False
        self._config, self._member, self._state = config, member, state
        self._die, self._log = die, log
        self._joins = bool(config.join.urls)
        self._check = IdentityCheck(config, member, peers)
        # The member has not applied the removals of --force-new-cluster yet.
        self._forced_urls: list[str] = []
        if config.force_new_cluster:
            stored_urls = self._check.other_urls(of_peers=True)
            self._forced_urls = sorted(initial_peer_urls(config).union(stored_urls))
        self._rejected_s: dict[int, float] = {}  # when each peer last reported the removal
        self._warned_s = -math.inf
        self._has_news = asyncio.Event()
        self._is_ending = False
        self._task = self._loop.create_task(self._review())

    def stop(self) -> None:
        """End the review."""
        self._is_ending = True
        self._task.cancel()

    def die(self, error: BaseException) -> None:
        """End the run after a fatal error. A member whose disk was rolled back rejoins.

        Only a leader that reports acknowledgements lets the next start detect the rollback.
        """
        may_rejoin = self._joins and self._member.membership.supports(RECONCILER_LEVEL)
        is_rollback = isinstance(error, AcknowledgedEntriesLost)
        self._die(MustRejoin(str(error)) if is_rollback and may_rejoin else error)

    def rejected(self, peer_id: int) -> None:
        """Record that a peer has reported this member's removal. Peers repeat that report."""
        is_new = peer_id not in self._rejecting()
        self._rejected_s[peer_id] = self._loop.time()
        if is_new:
            self._has_news.set()
            self.check_removal()

    def check_removal(self) -> None:
        """End the run if the member's own data or the peers' rejections prove its removal."""
        if not self._is_ending and proven_removal(self._check.stored(), self._rejections()):
            self.stop()
            self._task = self._loop.create_task(self._end_removed(self._rejections()))

    async def _end_removed(self, rejections: list[Report]) -> None:
        # A rejection does not say whether the removal was automatic.
        reports = await self._ask() if self._joins and not self._member.is_removed else {}
        self._end(self._removal([*rejections, *reports.values()]) or Decision(Action.REMOVED))

    def _rejecting(self) -> list[int]:
        since_s = self._loop.time() - self._config.request_timeout_s
        self._rejected_s = {i: at_s for i, at_s in self._rejected_s.items() if at_s > since_s}
        return list(self._rejected_s)

    def _rejections(self) -> list[Report]:
        rejection = Report(cluster_id=self._member.membership.cluster_id, standing=Standing.REMOVED)
        return [rejection._replace(member_id=peer_id) for peer_id in self._rejecting()]

    def _has_doubt(self) -> bool:
        if not self.is_accepted or self._rejecting():
            return True
        membership, urls = self._member.membership, self._config.initial_advertise_peer_urls
        if len(membership.members()) == 1:
            return self._joins or bool(self._forced_urls)
        return membership.local is not None and set(membership.local.peer_urls).isdisjoint(urls)

    async def _review(self) -> None:
        config = self._config
        while True:
            pause_s = config.request_timeout_s if self.is_accepted else config.election_ms / 1000
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._has_news.wait()
            self._has_news.clear()
            if not self._has_doubt():
                continue
            if await self._is_split_off():
                self._end(Decision(Action.REFUSE, _SPLIT_OFF))
                return
            reports = await self._ask()
            removal = self._removal([*self._rejections(), *reports.values()])
            decision = removal or await self._check.decide(reports)
            if decision.action not in (Action.RUN, Action.WAIT):
                self._end(decision)
                return
            self._warn_of_rejections()

    async def _is_split_off(self) -> bool:
        if not self._config.force_new_cluster:
            return False
        reports, membership = await self._check.ask(self._forced_urls), self._member.membership
        others = [each for each in reports.values() if membership.get(each.member_id) is None]
        return is_split_off(self._check.stored(), others)

    def _warn_of_rejections(self) -> None:
        if (rejecting := self._rejecting()) and self._loop.time() - self._warned_s >= REPORT_S:
            self._warned_s = self._loop.time()
            self._log.warn(
                "a peer reports this member's removal, but no quorum confirms the removal",
                remote_peer_ids=[format_id(peer_id) for peer_id in rejecting],
                advice="keep this member's data, and check whether that peer was started with "
                "--force-new-cluster; if so, the peer is now a separate cluster",
            )

    async def _ask(self) -> dict[str, Report]:
        """Return the reports that count for a running member."""
        check, own_id = self._check, self._member.id
        reports = await check.ask(check.other_urls(of_peers=self._joins or bool(self._rejecting())))
        # Of two processes with one ID, the process at the listed peer URL keeps running.
        listed_urls = check.other_urls(of_peers=False)
        return {
            # Raft itself detects lost entries, and knows which acknowledgements are current.
            url: report._replace(acknowledged=0)
            for url, report in reports.items()
            if report.member_id != own_id or url in listed_urls
            if report.process_id != self._state.process_id
            if not self._member.membership.is_removed(report.member_id)
        }

    def _removal(self, reports: list[Report]) -> Decision | None:
        removal = proven_removal(self._check.stored(), reports)
        if removal is Standing.REMOVED_AUTOMATICALLY and self._joins:
            return Decision(Action.REJOIN, _REMOVED_AUTOMATICALLY)
        return None if removal is None else Decision(Action.REMOVED)

    def _end(self, decision: Decision) -> None:
        self._is_ending = True
        if decision.action is Action.REJOIN:
            self._die(MustRejoin(decision.reason))
        elif decision.action is Action.REFUSE:
            self._die(DataUnusable(decision.reason))
        else:
            self._log.error(
                "the member has been permanently removed from the cluster",
                data_dir=self._config.data_dir,
                advice="move the data directory away before you run a new member in its place",
            )
            self.removed.set_result(None)
