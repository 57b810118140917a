"""Repeats the identity check while a member runs, and decides whether the member was removed.

A member starts with its stored ID even if no other member responds, so the evidence about that ID
can arrive later. The review asks again for as long as a doubt remains: once per election timeout
until a quorum has accepted the member and its recovery, and then once per request timeout.

| Doubt | What can turn up |
| --- | --- |
| No quorum has accepted the member since its start. | a removal, or another history |
| A peer reports a removal that may not count. | more such reports |
| The member list has other peer URLs than the flags. | the original, of which this is a copy |
| The member has --join, but no peers. | a cluster with another history |
| Its recovery is provisional (`recovery`). | a quorum of the removed peers |

The review never sets data aside. A member that needs a new ID restarts, and `identity` then obtains
a confirmation to which the member itself cannot contribute.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from petcd.core.cluster.ids import format_id
from petcd.core.cluster.startup import (
    Action,
    Decision,
    Report,
    Standing,
    reported_removal,
)
from petcd.core.member.writes import may_have_writes
from petcd.core.raft.errors import AcknowledgedEntriesLost
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.rafthttp.identity import Caller
from petcd.server.start.force_flag import abandon
from petcd.server.start.identity import IdentityCheck, MustRejoin
from petcd.server.start.opening import DataUnusable, Opened
from petcd.server.start.recovery import Recovery, State
from petcd.server.start.removed_id import IdRemoved
from petcd.transport.http1.client import HttpClient

_WIPED = (
    "member {:x} has already been bootstrapped, and a peer still has the cluster's data. Mount "
    "this member's data volume, or replace the member. To start over, erase that peer's data"
)
_REMOVED_AUTOMATICALLY = "the cluster has automatically removed this member"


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
        opened: Opened,
        peers: HttpClient,
        state: MemberState,
        die: Callable[[BaseException], None],
        log: LogLines,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self.removed: asyncio.Future[None] = self._loop.create_future()
        self.is_accepted = False
        self._config, self._member, self._state = config, opened.member, state
        self._die, self._log, self._directory = die, log, opened.directory
        self._joins = bool(config.join.urls)
        self._check = IdentityCheck(config, opened.member, peers)
        self._rejections: dict[int, tuple[bool | None, float]] = {}  # by peer, with the time
        self._has_news = asyncio.Event()
        self.recovery = Recovery(
            config=config, member=opened.member, peers=peers, on_sign=self._has_news.set, log=log
        )
        state.is_provisional = self.recovery.is_provisional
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
        may_rejoin = self._joins and not self._member.membership.has_started_etcd
        if isinstance(error, AcknowledgedEntriesLost) and may_rejoin:
            self._die(MustRejoin(str(error)))
        else:
            self._die(error)

    def called(self, caller: Caller) -> None:
        """Use what a peer's request reports about that peer.

        A request can complete the check of `first_start`, which skips a peer that is starting.
        Wiped members would otherwise replace that peer's data with an empty cluster.
        """
        member, timeline = self._member, self._member.applier.timeline
        is_wiped = timeline.has_run_before(caller.claim) and member.store.revision == 1
        if is_wiped and not self._is_ending:
            self._end(Decision(Action.REFUSE, _WIPED.format(member.id)))
        elif timeline.rejects(caller.member_id, caller.claim):
            return
        elif self.recovery.is_provisional(caller.member_id):
            self.recovery.called(caller)
        elif member.membership.get(caller.member_id) is not None:
            member.node.report_commit(caller.committed_index)

    def id_removed(self, url: str) -> None:
        """Handle the removal of this member's ID in the other history at `url` (`removed_id`)."""
        if self._is_ending or may_have_writes(self._member.log, self._member.store.revision):
            return
        self.stop()
        try:
            if self._directory is not None:
                IdRemoved(self._member.id, [url]).record(self._directory)
        except OSError as failure:
            self._die(failure)
        else:
            self._end(Decision(Action.REMOVED))

    def rejected(self, peer_id: int, is_provisional: bool | None) -> None:
        """Handle a peer's report of this member's removal. Peers repeat that report."""
        if is_provisional is False:
            self.end_removed(peer_id)
        elif peer_id not in self._rejections:
            self._has_news.set()
        self._rejections[peer_id] = is_provisional, self._loop.time()

    def end_removed(self, peer_id: int = 0) -> None:
        """End the run, because this member or that peer has applied this member's removal."""
        if not self._is_ending:
            self.stop()
            self._refuse_writes()
            self._task = self._loop.create_task(self._end_removed(peer_id))

    def _refuse_writes(self) -> None:
        """A shutdown takes time, in which a quorum of removed members could acknowledge writes."""
        if not self._member.is_removed:
            self._member.holds_proposals = True

    async def _end_removed(self, peer_id: int) -> None:
        # A rejection does not report whether the removal was automatic. Its sender is asked first,
        # because this member serves clients until the slowest request ends.
        reports: dict[str, Report] = {}
        if self._joins and not self._member.is_removed:
            peer = self._member.membership.get(peer_id)
            urls = peer.peer_urls if peer else ()
            reports = await self._check.ask(urls, at_join_urls=False) or await self._ask()
        self._end(self._removal(reports) or Decision(Action.REMOVED))

    def _has_doubt(self) -> bool:
        membership, urls = self._member.membership, self._config.initial_advertise_peer_urls
        if len(membership.members()) == 1:
            return self._joins
        return membership.local is not None and set(membership.local.peer_urls).isdisjoint(urls)

    async def _review(self) -> None:
        config = self._config
        while not self._is_ending:
            is_settled = self.is_accepted and not self.recovery.is_provisional()
            with suppress(TimeoutError):
                pause_s = config.request_timeout_s if is_settled else config.election_timeout_s
                async with asyncio.timeout(pause_s):
                    await self._has_news.wait()
            self._has_news.clear()
            if self.recovery.is_provisional():
                if await self.recovery.examine() is State.ABANDONED:
                    self._abandon()
            elif not self.is_accepted or self._rejections or self._has_doubt():
                await self._examine(await self._ask())

    async def _examine(self, reports: dict[str, Report]) -> None:
        if removal := self._removal(reports):
            self._end(removal)
            return
        if self._rejections:
            self._log.warn(
                "a peer reports this member's removal, but no quorum confirms the removal",
                remote_peer_ids=[format_id(peer_id) for peer_id in self._rejections],
                advice="keep this member's data, and check whether that peer was started with "
                "--force-new-cluster; if so, the peer is now a separate cluster",
            )
        # The check before a start does not know that this member serves clients.
        others = {url: r for url, r in reports.items() if r.standing is not Standing.REMOVED}
        decision = await self._check.decide(others)
        if decision.action not in (Action.RUN, Action.WAIT):
            self._end(decision)

    def _abandon(self) -> None:
        assert self._directory is not None
        self._is_ending = True
        try:
            error: Exception = abandon(self._config, self._directory)
        except OSError as failure:
            error = failure
        self._die(error)

    async def _ask(self) -> dict[str, Report]:
        """Return the reports that count for a running member."""
        check, own_id = self._check, self._member.id
        reports = await check.ask(check.other_urls(of_peers=self._joins or bool(self._rejections)))
        # Of two processes with one ID, the process at the listed peer URL keeps running.
        listed_urls = check.other_urls(of_peers=False)
        return {
            # Raft itself detects lost entries, and knows which acknowledgements are current.
            url: report._replace(acknowledged=0)
            for url, report in reports.items()
            if report.member_id != own_id or url in listed_urls
            if report.process_id != self._state.process_id
        }

    def _removal(self, reports: dict[str, Report]) -> Decision | None:
        stored, since_s = self._check.stored(), self._loop.time() - self._config.request_timeout_s
        self._rejections = {i: each for i, each in self._rejections.items() if each[1] > since_s}
        rejection = Report(cluster_id=stored.cluster_id, standing=Standing.REMOVED)
        found = [*reports.values()] + [  # etcd has no other way to report.
            rejection._replace(member_id=peer_id, is_provisional=None)
            for peer_id, (is_provisional, _) in self._rejections.items()
            if is_provisional is None
        ]
        removal = reported_removal(stored, found, is_ready=self.is_accepted)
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
            self._refuse_writes()
            self._log.error(
                "the member has been permanently removed from the cluster",
                data_dir=self._config.data_dir,
                advice="move the data directory away before you run a new member in its place",
            )
            self.removed.set_result(None)
