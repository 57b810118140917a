"""Repeats the identity check while a member runs, because the evidence can arrive late.

The review asks again for as long as a doubt remains: once per election timeout, or once per request
timeout if a quorum has accepted the member and only the last three doubts are left.

| Doubt | What can turn up |
| --- | --- |
| Another cluster runs at a peer's URL, or has called. | the result of `petcd recover` |
| The member's forced recovery is provisional. | a quorum of the removed peers |
| No quorum has accepted the member since its start. | a removal, or another history |
| A peer reports a removal that may not count. | more such reports |
| The member list has other peer URLs than the flags. | the original, of which this is a copy |
| The member has --join, but no peers. | a cluster with another history |

The review never sets data aside. A member that needs a new ID restarts, and `identity` then obtains
a confirmation to which the member itself cannot contribute.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from petcd.base.data_faults import Fault
from petcd.core.cluster.identity import Data, Local, Survey, decide, rehearsals
from petcd.core.cluster.ids import format_id
from petcd.core.cluster.startup import Action, Decision, Report, Standing
from petcd.core.raft.errors import AcknowledgedEntriesLost
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.rafthttp.identity import Caller
from petcd.server.start.identity import MemberRemoved, MustRejoin, exit_error
from petcd.server.start.local import from_member
from petcd.server.start.old_callers import OldCallers
from petcd.server.start.opening import DataUnusable, Opened
from petcd.server.start.record import update_record
from petcd.server.start.survey import confirm, survey, with_join_urls
from petcd.transport.http1.client import HttpClient

_WIPED = (
    "member {:x} has already been bootstrapped, and a peer still has the cluster's data. Mount "
    "this member's data volume, or replace the member. To start over, erase that peer's data"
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
        self._peers = peers
        self._callers = OldCallers(config.election_timeout_s)
        self._logged_sign = ""
        self._rehearsals = frozenset[int]()  # They must stay harmless while their survivor is down.
        # The news that peers repeat, with its time. It expires after a request timeout.
        self._rejections: dict[int, tuple[bool | None, float]] = {}  # by peer
        self._other_clusters: dict[str, float] = {}  # by peer URL
        self._has_news = asyncio.Event()
        self._is_ending = False
        self._task = self._loop.create_task(self._review())

    def stop(self) -> None:
        """End the review."""
        self._is_ending = True
        self._task.cancel()

    # -- news --------------------------------------------------------------------------------------

    def die(self, error: BaseException) -> None:
        """End the run after a fatal error. A member whose disk was rolled back rejoins.

        Only a leader that reports acknowledgements lets the next start detect the rollback.
        """
        may_rejoin = self._config.join.urls and not self._member.membership.has_started_etcd
        if isinstance(error, AcknowledgedEntriesLost) and may_rejoin:
            self._die(MustRejoin(str(error), Fault.OUTDATED))
        else:
            self._die(error)

    def called(self, caller: Caller) -> None:
        """Use what a peer's request reports about that peer.

        A request can complete the check of a first start, which skips a peer that is starting.
        Wiped members would otherwise replace that peer's data with an empty cluster.
        """
        member, timeline = self._member, self._member.applier.timeline
        is_wiped = timeline.lineage().has_run_in(caller.lineage) and member.store.revision == 1
        if is_wiped and not self._is_ending:
            self._end(DataUnusable(_WIPED.format(member.id), fault=Fault.MISSING))
        elif timeline.rejects(caller.member_id, caller.lineage):
            return
        elif member.is_provisional(caller.member_id):
            if self._callers.note(caller, self._loop.time()):
                member.holds_proposals = True
                self._has_news.set()
        elif member.membership.get(caller.member_id) is not None:
            member.node.report_commit(caller.committed_index)

    def met_other_cluster(self, url: str) -> None:
        """Find out whether the cluster at the peer URL `url` has replaced this one."""
        if url not in self._other_clusters:
            self._has_news.set()
        self._other_clusters[url] = self._loop.time()

    def id_removed(self, url: str) -> None:
        """Exit if this member holds no write, because the history at `url` has removed its ID.

        With a write, the member could belong to a recreated cluster that meets an old disk. Without
        the record, it would accept a write during that history's next restart.
        """
        if self._is_ending or self._local().has_writes:
            return
        try:
            if self._directory is not None:
                update_record(self._directory, removed_id=self._member.id, removed_by=(url,))
        except (OSError, DataUnusable) as failure:
            self._end(failure)
        else:
            self._end(MemberRemoved())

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
            self._refuse_writes()
            self._task = self._loop.create_task(self._end_removed(peer_id))

    # -- asking ------------------------------------------------------------------------------------

    def _local(self) -> Local:
        data = Data.PROVISIONAL if self._member.fork else Data.RUNNING
        local = from_member(self._config, data, self._member)
        return local._replace(
            is_serving=self.is_accepted,
            process_id=self._state.process_id,
            rehearsals=self._rehearsals,
        )

    async def _review(self) -> None:
        config, member = self._config, self._member
        while not self._is_ending:
            is_settled = self.is_accepted and not member.fork and not self._other_clusters
            with suppress(TimeoutError):
                pause_s = config.request_timeout_s if is_settled else config.election_timeout_s
                async with asyncio.timeout(pause_s):
                    await self._has_news.wait()
            self._has_news.clear()
            since_s = self._loop.time() - config.request_timeout_s
            self._rejections = {i: r for i, r in self._rejections.items() if r[1] > since_s}
            self._other_clusters = {u: s for u, s in self._other_clusters.items() if s > since_s}
            if member.fork:
                await self._review_recovery()
                continue
            if self._other_clusters:
                await self._review_other_clusters()
            if self._has_doubt() and not self._is_ending:
                await self._review_id()

    def _has_doubt(self) -> bool:
        membership, urls = self._member.membership, self._config.initial_advertise_peer_urls
        if not self.is_accepted or self._rejections:
            return True
        if len(membership.members()) == 1:
            return bool(self._config.join.urls)
        return membership.local is not None and set(membership.local.peer_urls).isdisjoint(urls)

    async def _review_recovery(self) -> None:
        config, peers, member, local = self._config, self._peers, self._member, self._local()
        found = await survey(config, peers, local, self._callers.begin_survey())
        found = found._replace(callers=self._callers.end_survey(local, found, self._loop.time()))
        if (decision := decide(local, found)).action is Action.HOLD and member.fork:
            self._hold(decision.reason)
        found = await confirm(config, peers, local, found)
        if member.fork:  # Otherwise a write has accepted the recovery meanwhile.
            decision = self._carry_out(decide(local, found), found)
            # A new sign is later than the reports.
            if decision.action is Action.RUN and not self._callers.has_new_sign:
                member.holds_proposals = False

    def _hold(self, sign: str) -> None:
        self._member.holds_proposals = True
        if sign != self._logged_sign:
            self._logged_sign = sign
            self._log.warn(
                "holding back writes, because a removed member may still have a quorum",
                reason=sign,
                advice="if writes keep timing out, and you want to give up the removed members "
                "and any newer writes that they have, stop them and restart this member",
            )

    async def _review_other_clusters(self) -> None:
        """Ask only those clusters, because writes continue until the slowest request ends."""
        config, urls = with_join_urls(self._config, ()), set(self._other_clusters)
        found = await survey(config, self._peers, self._local(), urls)
        self._rehearsals = rehearsals(self._local(), found)
        if (decision := decide(self._local(), found)).action is Action.RETIRE:
            self._carry_out(decision, found)

    async def _review_id(self) -> None:
        config, peers, local = self._config, self._peers, self._local()
        urls = local.peer_urls if local.joins or self._rejections else local.original_urls
        found = await survey(config, peers, local, urls)
        by_etcd = Report(
            cluster_id=local.cluster_id, standing=Standing.REMOVED, is_provisional=None
        )
        rejections = {  # etcd has no other way to report.
            format_id(peer_id): by_etcd._replace(member_id=peer_id)
            for peer_id, (is_provisional, _) in self._rejections.items()
            if is_provisional is None
        }
        found = found._replace(responses={**found.responses, **rejections})
        found = await confirm(config, peers, self._local(), found)
        self._carry_out(decide(self._local(), found), found)
        if self._rejections and not self._is_ending:
            self._log.warn(
                "a peer reports this member's removal, but no quorum confirms the removal",
                remote_peer_ids=[format_id(peer_id) for peer_id in self._rejections],
                advice="keep this member's data, and check whether that peer was started with "
                "--force-new-cluster; if so, the peer is now a separate cluster",
            )

    async def _end_removed(self, peer_id: int) -> None:
        # A rejection does not report whether the removal was automatic. Its sender is asked first,
        # because this member serves clients until the slowest request ends.
        config, peers, local, found = self._config, self._peers, self._local(), Survey()
        if local.joins and not self._member.is_removed:
            urls = [url for each in local.members if each.id == peer_id for url in each.peer_urls]
            found = await survey(with_join_urls(config, ()), peers, local, urls)
            found = found if found.reports else await survey(config, peers, local, local.peer_urls)
        decision = decide(self._local(), found)
        is_automatic = decision.action is Action.RESTART
        self._end(MustRejoin(decision.reason) if is_automatic else MemberRemoved())

    # -- ending ------------------------------------------------------------------------------------

    def _carry_out(self, decision: Decision, found: Survey) -> Decision:
        try:
            error = exit_error(decision, self._local(), found, self._directory)
        except (OSError, DataUnusable) as failure:
            error = failure
        if error is not None:
            self._end(error)
        return decision

    def _refuse_writes(self) -> None:
        """A shutdown takes time, in which a quorum of such members could acknowledge writes."""
        self.stop()
        if not self._member.is_removed:
            self._member.holds_proposals = True

    def _end(self, error: Exception) -> None:
        self._refuse_writes()
        if not isinstance(error, MemberRemoved):
            self._die(error)
            return
        self._log.error(
            "the member has been permanently removed from the cluster",
            data_dir=self._config.data_dir,
            advice="move the data directory away before you run a new member in its place",
        )
        self.removed.set_result(None)
