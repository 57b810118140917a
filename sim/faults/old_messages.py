"""The feature `old-messages`: the network keeps some messages, and delivers them much later.

What can happen to the traffic of `petcd.server.peers.rafthttp`:

* **A stream** repeats nothing. But a proxy or a socket buffer can hold its last messages, also
  after the sender has exited, while newer messages take the other stream or the pipeline.
* **The pipeline** carries messages of any type while no stream is open, each as a POST. A proxy can
  queue a POST, and retry it if the response is lost. The receiver cannot tell the POST's age, and
  the proxy connects to whichever process has the port by then. Any Raft message can therefore
  arrive late and several times, after elections, during a partition, and after restarts of both
  members. The sender need not see an error.
* **A snapshot and a peer request,** such as a forwarded renewal, are POSTs too.
* **A response** belongs to its connection. It can be late, but it reaches only its own request, at
  most once, and only until that request times out.

Each kind of message is kept at the same rate, so most messages of a rare kind are kept. A kept
message is released after a random time, when its receiver restarts or gets another term, role or
leader, or just ahead of a newer message of its kind. `sim.network.ForwardedProposals` describes the
only duplicates that are never delivered.
"""

from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass
from random import Random

from sim.check.raft_state import role_of
from sim.cluster import Slot
from sim.faults.injector import Injector
from sim.network import Delivery

# Each run has one of these mean intervals between two kept messages of one kind and receiver.
INTERVALS_S = (0.3, 1.0, 3.0)
# The share of kept messages that arrive only late. The others also arrive on time.
WITHHELD_CHANCE = 0.2
# A timer releases a message after one of these periods, randomized between 0.5x and 1.5x.
AGES_S = (0.02, 0.3, 2.0, 8.0, 30.0, 30.0)
# The chance that a change of the receiver, or a newer message of the same kind, releases a message.
AT_CHANGE_CHANCE = 0.3
AHEAD_OF_NEWER_CHANCE = 0.05
# The chance that a released message is kept for another delivery.
REPEAT_CHANCE = 0.3


@dataclass(eq=False)
class _Kept:
    """A message in the network."""

    kind: Hashable
    receiver_id: int
    deliver: Delivery


class OldMessages:
    """Keeps and releases messages until `faults` is stopped. Those still kept then are lost."""

    def __init__(self, faults: Injector, random: Random) -> None:
        self._faults = faults
        self._random = random
        self._interval_s = random.choice(INTERVALS_S)
        self._next_s: dict[tuple[Hashable, int], float] = {}
        self._kept: defaultdict[int, list[_Kept]] = defaultdict(list)  # by receiver
        self._states: dict[int, tuple[object, ...]] = {}
        faults.wires.keep = self._keep
        faults.sim.triggers.append(self._observe)

    def _keep(self, kind: Hashable, receiver_id: int, deliver: Delivery) -> bool:
        """Implement `Wires.keep`."""
        now_s, random = self._faults.sim.schedule.now_s, self._random
        if now_s < self._next_s.get((kind, receiver_id), 0.0) or self._faults.is_stopped:
            return False
        self._next_s[kind, receiver_id] = now_s + random.expovariate(1 / self._interval_s)
        for older in tuple(self._kept[receiver_id]):
            if older.kind == kind and random.random() < AHEAD_OF_NEWER_CHANCE:
                self._release(older)
        kept = _Kept(kind, receiver_id, deliver)
        self._kept[receiver_id].append(kept)
        self._faults.after(random.choice(AGES_S) * random.uniform(0.5, 1.5), self._release, kept)
        return random.random() < WITHHELD_CHANCE

    def _observe(self, slot: Slot) -> bool:
        engine = slot.engine
        if engine is not None and not self._faults.is_stopped:
            raft = engine.member.node
            state = (slot.runs, raft.term, role_of(raft), raft.leader_id)
            if state != self._states.get(raft.state.id):
                self._states[raft.state.id] = state
                for kept in tuple(self._kept[raft.state.id]):
                    if self._random.random() < AT_CHANGE_CHANCE:
                        self._release(kept)
        return self._faults.is_stopped

    def _release(self, kept: _Kept) -> None:
        """Deliver a message if it is still kept. It stays kept while its receiver is down."""
        port, waiting = self._faults.wires.ports.get(kept.receiver_id), self._kept[kept.receiver_id]
        if port is not None and kept in waiting:
            port.process.call_soon(kept.deliver, port)
            if self._random.random() >= REPEAT_CHANCE:
                waiting.remove(kept)
