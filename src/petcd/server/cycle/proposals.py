"""Accepts a member's proposals and passes them to Raft in batches.

There are three kinds. A request waits in the `proposal_queue`, and is forwarded if another member
is the leader. A membership change has its own short queue. A leader's decision, such as revoking an
expired lease, goes directly into the leader's own log and is never forwarded.

As in etcd, requests stay queued while there is no leader, because a leader may be elected before
they time out. A request whose caller has gone is dropped instead of being proposed.
`pending_requests` tracks all three kinds until their outcome is known. Every entry gets a stamp as
it is passed to Raft (see `request_ids`). This module also marks the entries that no client has
requested, which are no writes (`petcd.core.member.writes`).
"""

from contextlib import suppress
from typing import Final

from petcd.api.service_host import Applied
from petcd.base.scheduler import CallerGone
from petcd.core.cluster import kinds
from petcd.core.member import Member
from petcd.core.member.errors import NoLeader, NoSpace, NotLeader, Stopped, V2NotWritable
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.types import ConfChange
from petcd.server.cycle.cycle_trigger import CycleTrigger
from petcd.server.cycle.leadership_transfer import LeadershipTransfer
from petcd.server.cycle.lost_proposals import LostProposals
from petcd.server.cycle.pending_requests import PendingRequests, needs_space
from petcd.server.cycle.proposal_queue import DONE, PROPOSED, Proposal
from petcd.server.cycle.request_ids import RequestIds
from petcd.server.peers.disk_reports import DiskReports
from petcd.server.peers.v2_entries import is_v2_request
from petcd.server.process.loop_and_clocks import Loop
from petcd.wire.stamp import OWN_MARK

_NOT_BLOCKED: Final = -1


class Proposals:
    """Proposes entries for one member. All methods run on the loop thread."""

    def __init__(
        self,
        *,
        loop: Loop,
        trigger: CycleTrigger,
        member: Member,
        ids: RequestIds,
        pending: PendingRequests,
        transfer: LeadershipTransfer,
        disks: DiskReports,
        election_timeout_s: float,
    ) -> None:
        self.ids = ids
        self.pending = pending
        self.lost = LostProposals(member, pending)
        self._now_s = loop.time
        self._trigger = trigger
        self._member = member
        self._queue = pending.queue
        self._transfer = transfer
        self._disks = disks
        self._election_timeout_s = election_timeout_s
        self._changes: list[tuple[ConfChange, Proposal, bool]] = []
        self._held_back: list[Proposal] = []  # v2 writes that must wait, see `core.cluster.kinds`
        # If Raft rejected the last batch, the leader's ID at that time (0 for no leader).
        self._blocked_by = _NOT_BLOCKED
        self._leader_id = 0  # the last known leader
        self._leader_number = 0  # how often `_leader_id` has changed
        self._settled_number = 0  # the requests sent to leaders before this number have failed
        # The time of the last tick, and the index of the entry that was half applied then, or 0.
        self._ticked_s, self._unfinished_index = 0.0, 0

    @property
    def is_stopped(self) -> bool:
        """Whether the member has stopped, and rejects all proposals."""
        return self._trigger.is_stopped

    # -- accepting ---------------------------------------------------------------------------------

    def propose[ContextT](
        self,
        request_id: int,
        data: bytes,
        finish: Applied[ContextT],
        context: ContextT,
        caller: object = None,
    ) -> None:
        """Queue an encoded internal request. `petcd.api.service_host.Host.propose` has details."""
        self._enqueue(self._new(request_id, data, finish, context, caller))

    def propose_own[ContextT](
        self, request_id: int, data: bytes, finish: Applied[ContextT], context: ContextT
    ) -> None:
        """Like `propose`, for a request that this member makes without a client."""
        proposal = self._new(request_id, data + OWN_MARK, finish, context, None)
        proposal.is_own = True
        self._enqueue(proposal)

    def _enqueue(self, proposal: Proposal) -> None:
        if self._trigger.is_stopped:
            proposal.finish(proposal.context, Stopped())
            return
        self.pending.enqueue(proposal)
        self._trigger.request()

    def propose_change[ContextT](
        self,
        change: ConfChange,
        finish: Applied[ContextT],
        context: ContextT,
        *,
        may_forward: bool = True,
    ) -> None:
        """Queue a membership change. `change.id` must be a request ID.

        Unless `may_forward`, the outcome is NotLeader if this member does not lead any more.
        """
        if self._trigger.is_stopped:
            finish(context, Stopped())
            return
        proposal = self._new(change.id, b"", finish, context, None)
        self.pending.track(proposal)
        self._changes.append((change, proposal, may_forward))
        self._trigger.request()

    def withdraw(self, ids: set[int]) -> None:
        """Abandon the proposals with these IDs, without calling back.

        Proposals that are still queued never reach Raft. The outcomes of the others are ignored.
        """
        for request_id in ids:
            proposal = self.pending.by_id.get(request_id)
            if proposal is not None:
                self.pending.forget(proposal)

    def propose_as_leader(self, payloads: list[bytes]) -> None:
        """Append entries to this leader's log, or drop them if this member is not the leader.

        The outcomes are ignored. Call this right after leadership has been confirmed.
        """
        with suppress(NoLeader, Stopped):
            self._append(payloads)

    def decide_as_leader[ContextT](
        self, request_id: int, data: bytes, finish: Applied[ContextT], context: ContextT
    ) -> None:
        """Like `propose_as_leader`, for one payload whose outcome is passed to `finish`.

        The outcome is NoLeader if this member is not the leader.
        """
        try:
            (stamped,) = self._append([data])
        except (NoLeader, Stopped) as rejection:
            finish(context, rejection)
            return
        proposal = self._new(request_id, data, finish, context, None)
        self.pending.track(proposal)
        self._follow_leader()
        self._mark_proposed(proposal, stamped)

    def _new[ContextT](
        self,
        request_id: int,
        data: bytes,
        finish: Applied[ContextT],
        context: ContextT,
        caller: object,
    ) -> Proposal:
        return Proposal(
            request_id, data, finish=finish, context=context, caller=caller, arrived_s=self._now_s()
        )

    def _append(self, payloads: list[bytes]) -> list[bytes]:
        if self._trigger.is_stopped:
            raise Stopped
        if not self._member.is_leader:
            raise NoLeader
        # Raises NoLeader during a leadership transfer.
        stamped = self._propose_stamped([data + OWN_MARK for data in payloads], is_bound=False)
        self._trigger.request()
        return stamped

    def _propose_stamped(self, payloads: list[bytes], *, is_bound: bool) -> list[bytes]:
        """Pass payloads to Raft, and return them with their stamps. Raises NoLeader."""
        stamp = self.ids.stamp()
        stamped = [data + stamp for data in payloads]
        self._member.propose(stamped, self.ids.origin if is_bound else b"")
        return stamped

    # -- in a Raft cycle ---------------------------------------------------------------------------

    @property
    def ready_count(self) -> int:
        """The number of requests that are waiting for the next batch."""
        return len(self._queue.ready)

    @property
    def can_flush(self) -> bool:
        """Whether `flush` would make progress now."""
        has_queued = bool(self._queue.ready) or bool(self._changes) or self._queue.can_widen
        return has_queued and self._blocked_by != self._member.leader_id and not self._must_wait

    @property
    def _must_wait(self) -> bool:
        return self.lost.is_waiting or self._disks.holds_writes

    def flush(self) -> None:
        """Pass the next batch of requests, and all membership changes, to Raft."""
        member = self._member
        if self._held_back and member.membership.v2_writes != kinds.WAITING:
            self._release_held_back()
        self._queue.widen()
        if not (self._queue.ready or self._changes) or self._must_wait:
            return
        self._follow_leader()
        self._blocked_by = _NOT_BLOCKED
        batch = self._take_batch()
        try:
            if batch:
                self._propose_batch(batch)
                batch = []
            self._flush_changes()
        except NoLeader:
            self._queue.put_back(batch)
            self._blocked_by = member.leader_id

    def _release_held_back(self) -> None:
        self._queue.put_back(self._held_back)
        self._held_back = []

    def _propose_batch(self, batch: list[Proposal]) -> None:
        is_bound = self._member.node.can_propose_in_term
        stamped = self._propose_stamped([proposal.data for proposal in batch], is_bound=is_bound)
        for position, proposal in enumerate(batch):
            self._mark_proposed(proposal, stamped[position])
        if is_bound:
            self.lost.bind(batch)

    def _take_batch(self) -> list[Proposal]:
        """Return the next requests that are still wanted and allowed.

        v2 writes are held back until a newly added member has published whether it runs petcd or
        etcd. They fail if the cluster has an etcd member. Writes that have waited for the NOSPACE
        alarm fail here, because their entries would fill the WALs.
        """
        is_full = self._disks.is_cluster_full
        v2_writes = self._member.membership.v2_writes
        is_v2_open = v2_writes == kinds.OPEN
        batch: list[Proposal] = []
        for proposal in self._queue.take_batch():
            if proposal.stage == DONE:
                continue
            if getattr(proposal.caller, "cancelled", False):
                self.pending.end(proposal, CallerGone())
            elif is_full and needs_space(proposal.data):
                self.pending.end(proposal, NoSpace())
            elif is_v2_open or not is_v2_request(proposal.data):
                batch.append(proposal)
            elif v2_writes == kinds.WAITING:
                self._held_back.append(proposal)
            else:
                self.pending.end(proposal, V2NotWritable())
        return batch

    def _flush_changes(self) -> None:
        while self._changes:
            change, proposal, may_forward = self._changes[0]
            if proposal.stage != DONE and not may_forward and not self._member.is_leader:
                self.pending.end(proposal, NotLeader())
            elif proposal.stage != DONE:
                stamp = self.ids.stamp()
                self._member.propose_conf_change(change, stamp)
                self._mark_proposed(proposal, encode_conf_change(change) + stamp)
            del self._changes[0]

    def _mark_proposed(self, proposal: Proposal, stamped: bytes) -> None:
        assert proposal.stage < PROPOSED, (proposal.id, proposal.stage)
        proposal.data = stamped
        proposal.stage, proposal.leader_number = PROPOSED, self._leader_number

    # -- timeouts and leader changes ---------------------------------------------------------------

    def tick(self) -> None:
        """Fail the requests that have timed out."""
        member, now_s = self._member, self._now_s()
        index = member.applied_index + 1 if member.is_entry_unfinished else 0
        if index and index == self._unfinished_index:
            self.pending.pause(now_s - self._ticked_s)
        self._ticked_s, self._unfinished_index = now_s, index
        self.pending.expire()
        self.lost.probe()
        if self._held_back:
            self._held_back = [each for each in self._held_back if each.stage != DONE]

    def settle(self) -> None:
        """Retry or fail the requests that were sent to a previous leader, once they are lost.

        Call this in every Raft cycle, right after applying.
        """
        if self._held_back and self.lost.is_waiting:
            self._release_held_back()  # so that the earlier, lost requests get in front of them
        self.lost.resend()
        self.lost.retry()
        self._follow_leader()
        member = self._member
        if (
            self._settled_number != self._leader_number
            and member.applied_term == member.term
            and not self._transfer.may_still_come(self._now_s(), self._election_timeout_s)
        ):
            self._settled_number = self._leader_number
            self.pending.fail_orphans(self._leader_number)

    def _follow_leader(self) -> None:
        leader_id = self._member.leader_id
        if leader_id and leader_id != self._leader_id:
            self._leader_id = leader_id
            self._leader_number += 1
