"""Lets time pass between the steps of an entry.

With a tiny `STEP_ROWS` (see `sim.bounds`), a transaction, a delete or a revocation of a few keys
takes several steps. Reads, messages, snapshots and faults then arrive while an entry is partly
applied.
"""

from collections.abc import Callable, Generator
from functools import partial
from random import Random

from petcd.core.member.apply import Applier, Outcome
from sim.cluster import Slot
from sim.loop import Process

# The longest simulated duration of one step.
STEP_S_MAX = 0.004


class SmallSteps:
    """Lets time pass between the steps of an entry.

    `pauses` counts how often a member was seen with a partly written revision. `when_paused` maps a
    member's number to a function that is called once, the next time that happens.

    `pauses_while_sending` and `pauses_while_receiving` count the pauses during which the member was
    sending a snapshot, or was preparing to install a snapshot.
    """

    def __init__(self, random: Random) -> None:
        self.pauses = self.pauses_while_sending = self.pauses_while_receiving = 0
        self.when_paused: dict[int, Callable[[], None]] = {}
        self._random = random
        self._hooked: set[Process] = set()

    def observe(self, slot: Slot) -> None:
        """Call this after each event of the member in `slot`."""
        run = slot.run
        if run is None or run.engine is None:
            return
        applier = run.engine.member.applier
        if run.process not in self._hooked:
            self._hooked.add(run.process)
            run.engine.cycles.hooks.append(partial(self._take_time, run.process, applier))
        if applier.store.is_writing:
            self.pauses += 1
            peers = run.engine.snapshots.sender._peers.values()
            self.pauses_while_sending += any(peer.is_sending for peer in peers)
            self.pauses_while_receiving += run.engine.snapshots.receiver.is_busy
            action = self.when_paused.pop(slot.number, None)
            if action is not None:
                action()

    def _take_time(self, process: Process, applier: Applier) -> None:
        if applier.is_unfinished:
            process.stall(self._random.uniform(0.0, STEP_S_MAX))


def prolong_entry(slot: Slot, should_wait: Callable[[], bool]) -> None:
    """Add empty steps to a member's partly applied entry, for as long as `should_wait` is true."""
    assert slot.engine is not None and slot.engine.member._unfinished is not None
    _, unfinished = slot.engine.member._unfinished
    trigger = slot.engine.context.trigger

    def prolonged(steps: Generator[None, None, Outcome]) -> Generator[None, None, Outcome]:
        # A stopping member finishes the entry in one event, during which no time passes.
        while should_wait() and not trigger.is_stopped:
            yield
        return (yield from steps)

    unfinished.steps = prolonged(unfinished.steps)
