"""The Raft cycle: one bounded batch of a member's work, from incoming events to responses.

    1. Finish the WAL write that ended in the background, if any.        `wal_writer`
    2. Pass the received messages to Raft.                               `mailbox`
    3. Pass a batch of proposals and a ReadIndex request to Raft.        `proposals`, `linear_reads`
    4. Write Raft's new entries to the WAL, and send Raft's messages.    `effects`
    5. Apply committed entries for a few milliseconds, and respond.      `applying`
    6. Release the reads whose index is applied, and run the hooks.

While a WAL write runs in the background, a cycle skips the proposals and the WAL in steps 3 and 4.
Members still exchange heartbeats, apply entries that are already durable, and serve reads.

The cycle is the unit of batching. Under load, hundreds of proposals share one fsync; a single
proposal does not wait for a batch to fill. Any exception in a cycle is fatal, because it means a
broken invariant or a failed write. `cycle_trigger` decides when a cycle runs.
"""

from collections.abc import Callable

from petcd.core.member import Member
from petcd.server.cycle.applying import UNBATCHED_REQUESTS_MAX, Applying
from petcd.server.cycle.cycle_trigger import CycleTrigger
from petcd.server.cycle.effects import Effects
from petcd.server.cycle.linear_reads import LinearReads
from petcd.server.cycle.mailbox import Mailbox
from petcd.server.cycle.proposals import Proposals
from petcd.server.durability.wal_truncation import WalTruncation
from petcd.server.durability.wal_writer import WalWriter
from petcd.server.process.loop_and_clocks import Loop

# With at least this many queued proposals, the Raft cycle does not wait for further proposals to
# share the fsync.
GATHERED_PROPOSALS = 64


class RaftCycles:
    """Runs the Raft cycles and ticks of one member. All methods run on the loop thread.

    Attributes:
        state_hooks: Follow the applied state and the leader. Called before `hooks` if one of these
            has changed, and after each tick.
        hooks: Called in order at the end of each cycle. An entry may be half applied at that time.
    """

    def __init__(
        self,
        *,
        loop: Loop,
        trigger: CycleTrigger,
        member: Member,
        mailbox: Mailbox,
        proposals: Proposals,
        reads: LinearReads,
        wal_writer: WalWriter,
        wal_truncation: WalTruncation,
        effects: Effects,
        applying: Applying,
        die: Callable[[BaseException], None],
    ) -> None:
        self.state_hooks: list[Callable[[], None]] = []
        self._seen_index = self._seen_leader_id = -1  # the state that `state_hooks` have seen
        self.hooks: list[Callable[[], None]] = []
        self._loop = loop
        self._trigger = trigger
        self._member = member
        self._mailbox = mailbox
        self._proposals = proposals
        self._reads = reads
        self._wal_writer = wal_writer
        self._wal_truncation = wal_truncation
        self._effects = effects
        self.applying = applying
        self._die = die

    def should_gather(self) -> bool:
        """Whether a small batch of proposals should wait for one more loop iteration.

        Under load, clients tend to split into two groups: one sends requests while the other waits
        for responses. Waiting lets the requests of both groups share one fsync.
        """
        return (
            UNBATCHED_REQUESTS_MAX < self._proposals.ready_count < GATHERED_PROPOSALS
            and not self._mailbox.has_received
            and not self._member.has_unapplied
        )

    def tick(self) -> None:
        """Advance Raft's clock by one heartbeat interval, and fail requests that have timed out."""
        try:
            self._member.tick()
            self._proposals.tick()
            self._reads.fail_if_disk_hangs(self._wal_writer.busy_s, self._loop.time())
        except Exception as error:  # fatal, like an exception in a cycle
            self.fail(error)
        self._seen_index = -1
        self._trigger.request()

    def run(self) -> None:
        """Run one cycle. Only the `CycleTrigger` calls this method."""
        try:
            self._run_steps()
        except Exception as error:  # a broken invariant or a failed write is fatal
            self.fail(error)
            return
        if self._has_more():
            self._trigger.request()

    def _run_steps(self) -> None:
        member, writer, reads = self._member, self._wal_writer, self._reads
        writer.finish()
        if writer.is_free:
            self._wal_truncation.maybe_finish()
        if self._trigger.is_stopped:  # the coroutine of a WAL truncation has failed
            return
        self._mailbox.step_received(writer.is_free and not member.has_unapplied)
        if writer.is_free:
            self._proposals.flush()
        reads.advance(self._loop.time())
        self._effects.perform()
        if self.applying.step():
            self._effects.perform()  # a membership change can make Raft send messages
        self._proposals.settle()
        reads.advance(self._loop.time())
        if member.applied_index != self._seen_index or member.leader_id != self._seen_leader_id:
            self._seen_index, self._seen_leader_id = member.applied_index, member.leader_id
            for hook in self.state_hooks:
                hook()
        for hook in self.hooks:
            hook()
        self._mailbox.send_held()

    def _has_more(self) -> bool:
        """Whether another cycle would make progress without any new event."""
        if self._member.has_unapplied or self._reads.has_work or self._effects.has_work:
            return True
        return self._wal_writer.is_free and self._proposals.can_flush

    def fail(self, error: BaseException) -> None:
        """Run no further cycle, and report a fatal error."""
        self._trigger.stop()
        self._die(error)
