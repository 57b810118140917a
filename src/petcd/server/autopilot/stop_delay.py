"""Delays the shutdown of a StatefulSet's member while the quorum needs its vote.

Kubernetes' rollouts and scale-downs ignore the disruption budget, so they can delete a pod just
after another pod was evicted. The members therefore ask each other (`POST /petcd/stopping`), and a
member stops as soon as one of these conditions holds:

* The other voters that serve linearizable reads, and are not `LEAVING`, are a quorum.
* The leader finds that all running voters are stopping, as after the deletion of a namespace.
* The member is not part of a working quorum: `FAILED_READS_MAX` reads in a row have failed while
  it had no leader. Other reads may only be slow, because a leader without a quorum steps down.

A member becomes `LEAVING` before it counts. Of the members that stop under the first condition, the
last to become `LEAVING` has therefore counted none of the others. If they block each other, all but
the lowest ID go back to `WAITING`. A failed request alone never permits a stop.

The delay has no limit of its own: the kubelet kills the member when the pod's grace period ends,
which loses no acknowledged write.
"""

from collections.abc import Iterable
from enum import Enum

from petcd.api.service_host import read_barrier
from petcd.api.tasks import Tasks
from petcd.core.cluster.quorum_check import quorum, voters_of
from petcd.core.member import Member
from petcd.server.autopilot.cluster_view import ClusterView
from petcd.server.cycle.linear_reads import LinearReads
from petcd.server.observability.log import LogLines
from petcd.server.peers.network import PeerCalls, call_peer

STOPPING_PATH = "/petcd/stopping"
# These times are in election timeouts.
POLL_TIMEOUTS = 0.5
REQUEST_TIMEOUTS = 2
SILENT_TIMEOUTS = 5  # after this silence, the leader no longer counts a voter as running
# A count instead of a time, so that a pause of the process does not look like a lost quorum.
FAILED_READS_MAX = 5
# The body with which the leader reports that all running voters are stopping.
_RELEASE = b"release"


class State(Enum):
    """How far a member's shutdown has come."""

    SERVING = b"serving"
    WAITING = b"waiting"  # lets a member with a lower ID stop first
    LEAVING = b"leaving"  # may stop at any moment


class StopDelay:
    """Decides when this member may stop, and responds to the other members' requests."""

    def __init__(
        self,
        *,
        member: Member,
        view: ClusterView,
        reads: LinearReads,
        calls: PeerCalls,
        tasks: Tasks,
        log: LogLines,
        election_timeout_s: float,
    ) -> None:
        self._member = member
        self._view = view
        self._reads = reads
        self._calls = calls
        self._tasks = tasks
        self._log = log
        self._election_s = election_timeout_s
        self._state = State.SERVING
        self._is_released = False

    async def respond(self, body: bytes) -> bytes:
        """Return this member's ID and state, or nothing if it cannot serve a linearizable read."""
        if body == _RELEASE and self._state is not State.SERVING:
            self._is_released = True
        return _encode(self._member.id, self._state) if await self._can_read() else b""

    async def wait(self) -> None:
        """Return when this member may stop."""
        self._state = State.LEAVING
        own_id, failed_reads, reported = self._member.id, 0, ""
        while own_id in self._voters() and failed_reads < FAILED_READS_MAX:
            states = await self._ask(self._voters())
            if self._are_all_stopping(states):
                await self._ask(states, _RELEASE)
                break
            why = self._shortage(states)
            if self._state is State.LEAVING and not why:
                break
            if why and why != reported:
                self._log.warn("delaying the shutdown to keep the quorum", reason=why)
                reported = why
            yields = any(peer < own_id and states[peer] is State.LEAVING for peer in states)
            self._state = State.WAITING if yields else State.LEAVING
            await self._tasks.sleep(POLL_TIMEOUTS * self._election_s)
            if self._is_released:
                break
            has_quorum = await self._can_read() or self._member.leader_id
            failed_reads = 0 if has_quorum else failed_reads + 1
        self._state = State.LEAVING

    def _shortage(self, states: dict[int, State]) -> str:
        """Return why the other voters are no quorum, or ""."""
        voters = self._voters()
        staying = sum(states.get(voter) in (State.SERVING, State.WAITING) for voter in voters)
        why = f"only {staying} of {len(voters)} voting members would remain ready"
        return why if staying < quorum(len(voters)) else ""

    def _are_all_stopping(self, states: dict[int, State]) -> bool:
        """Only the leader can tell. It also hears a new pod whose name does not resolve yet."""
        if not self._view.is_current or State.SERVING in states.values():
            return False
        silent_s = self._view.observe().silent_s
        unknown = set(self._voters()) - {self._member.id, *states}
        return all(silent_s[voter] >= SILENT_TIMEOUTS * self._election_s for voter in unknown)

    async def _ask(self, members: Iterable[int], body: bytes = b"") -> dict[int, State]:
        """Return the states of the other `members` that serve linearizable reads."""
        timeout_s = REQUEST_TIMEOUTS * self._election_s
        calls = {
            peer: call_peer(self._calls, peer, STOPPING_PATH, body, timeout_s)
            for peer in members
            if peer != self._member.id
        }
        states = {}
        for peer, call in calls.items():
            _, text = await call
            if state := {_encode(peer, each): each for each in State}.get(text):
                states[peer] = state
        return states

    async def _can_read(self) -> bool:
        read = read_barrier(self._reads)
        timeout_s = REQUEST_TIMEOUTS * self._election_s
        return await self._tasks.wait(read, timeout_s) and await read.succeeds()

    def _voters(self) -> list[int]:
        return [voter.id for voter in voters_of(self._member.membership.members())]


def _encode(member_id: int, state: State) -> bytes:
    """The ID exposes a stale DNS record that leads to another member."""
    return b"%d %b" % (member_id, state.value)
