"""Proposes a request again if it was lost on its way, and never applies a request twice.

A proposal is *bound* to the term T in which it is made if only an entry of term T can come of it:

* A leader appends its own clients' proposals in its own term.
* A follower forwards its proposals in a TERM_PROP message. Only the leader of T appends that
  message, at most once, and no member forwards it (`petcd.core.raft.forwarding`).

Within T, the follower sends a batch again if the leader reports that the batch has not arrived.

Terms never decrease along the log. Once this member has applied an entry of a later term, it has
therefore applied every entry of term T that will ever be committed. A bound proposal that it has
not met is lost for certain, and goes back to the front of the queue. The request keeps its
deadline, and the queue drops it if its caller has gone.

No other member takes part in the argument, so members may join, or run etcd. An etcd
leader gets ordinary proposals, which are not bound. A leader announces TERM_PROP in its own
messages, and a term has one leader process, so no downgrade or restore can outdate that evidence.

A lost proposal fails as on etcd in these cases:

* This member has installed a snapshot, which may include the proposal.
* A later request of the same connection has been applied, so a retry would change their order. For
  the same reason, nothing new is proposed while proposals of an earlier term are open.
* It is a membership change, or the member has made it without a client. Both rest on observations
  of the cluster that the loss of a leader has outdated.
"""

from petcd.core.member import Member
from petcd.server.cycle import proposal_queue
from petcd.server.cycle.pending_requests import PendingRequests
from petcd.server.cycle.proposal_queue import READY, Proposal
from petcd.wire.stamp import STAMP_BYTES


class LostProposals:
    """Follows the bound proposals of one member, which all have the same term.

    Attributes:
        retried_total: The number of proposals that went back to the queue.
    """

    def __init__(self, member: Member, pending: PendingRequests) -> None:
        self.retried_total = 0
        self._member = member
        self._pending = pending
        self._term = 0

    @property
    def is_waiting(self) -> bool:
        """Whether proposals of an earlier term are open, which new proposals must not overtake."""
        return self._pending.bound_count > 0 and self._term != self._member.term

    def bind(self, batch: list[Proposal]) -> None:
        """Record that a batch has been proposed for the current term only."""
        assert not self.is_waiting, (self._term, self._member.term)
        self._term = self._member.term
        self._pending.bound_count += len(batch)
        sender = self._member.node.sender
        number = 0 if sender is None else sender.last
        for proposal in batch:
            proposal.is_bound, proposal.batch_number = True, number

    def probe(self) -> None:
        """Ask the leader whether it lacks a forwarded batch. Call this at each tick."""
        sender = self._member.node.sender
        if sender is not None and self._pending.bound_count:
            sender.probe()

    def resend(self) -> None:
        """Forward the open proposals again if the leader has reported that it lacks a batch."""
        sender = self._member.node.sender
        if sender is None or not sender.has_gap:
            return
        batches: dict[int, list[bytes]] = {}
        for proposal in self._pending.by_id.values():
            if proposal.is_bound and not getattr(proposal.caller, "cancelled", False):
                batches.setdefault(proposal.batch_number, []).append(proposal.data)
        count_max, bytes_max = proposal_queue.BATCH_PROPOSALS_MAX, proposal_queue.BATCH_BYTES_MAX
        sender.resend(batches, count_max=count_max, bytes_max=bytes_max)

    def snapshot_installed(self) -> None:
        """Give up on the open proposals, whose entries this member may never see."""
        self._unbind_all()

    def retry(self) -> None:
        """Queue the lost proposals again. The outcomes of all applied entries must be delivered."""
        if not self._pending.bound_count or self._member.applied_term <= self._term:
            return
        pending = self._pending
        lost = self._unbind_all()
        retried = [each for each in lost if self._may_retry(each)]
        for proposal in retried:
            proposal.stage, proposal.data = READY, proposal.data[:-STAMP_BYTES]
        pending.queue.put_back(retried)
        self.retried_total += len(retried)
        pending.fail_lost([each for each in lost if each.stage != READY])

    def _may_retry(self, proposal: Proposal) -> bool:
        return not (proposal.is_own or proposal.is_overtaken or self._pending.is_late(proposal))

    def _unbind_all(self) -> list[Proposal]:
        """Return the proposals that were bound, in order of arrival."""
        bound = [proposal for proposal in self._pending.by_id.values() if proposal.is_bound]
        for proposal in bound:
            self._pending.unbind(proposal)
        return bound
