"""Draws a disaster sequence from a seed.

A sequence consists of one to four episodes. The generator tracks only what the operator intends,
such as which hosts should be members. It never depends on what a server did.
"""

import random
from collections.abc import Iterable

from faults.disasters.steps import Action, Sequence, Step

HOSTS_MAX = 9
_STARTS = (
    *(Action.BOOT, Action.BOOT_UNUSED, Action.RECOVER, Action.FORCE),
    *(Action.ADD, Action.ADD_LEARNER),
)


def draw_sequence(seed: int) -> Sequence:
    rng = random.Random(seed)
    size, joins = rng.choices((3, 5, 2), (6, 2, 2))[0], rng.random() < 0.5
    plan = _Plan(rng, size)
    for _ in range(rng.choices((1, 2, 3), (4, 5, 1))[0]):
        if plan.is_intact:
            plan.add_episode()
    if plan.is_intact and plan.survivor and plan.chance(0.6):  # A recovery leaves traces.
        plan.add_episode()
    plan.finish()
    return Sequence(size, joins, tuple(plan.steps), is_secure=seed % 2 == 0)


class _Plan:
    """Collects steps. Between two episodes, all `members` are powered on."""

    def __init__(self, rng: random.Random, size: int) -> None:
        self.rng, self.size = rng, size
        self.steps: list[Step] = []
        self.members = list(range(1, size + 1))
        self.powered: set[int] = set()
        self.silent: set[int] = set()
        self.abandoned: list[int] = []  # former members that are off, and still have their data
        self.imaged: set[int] = set()
        self.survivor = 0  # of the latest recovery
        self.is_intact = True  # False once the members' disks may have no quorum
        self.add(Action.BOOT, self.members)
        if self.chance(0.3):  # The database then has the only copy, as in a cluster that is old.
            self.add(Action.REBUILD, self.members)
        self.add(Action.LEAD, [rng.choice(self.members)])
        if self.chance(0.15):  # A later rollback then also undoes the episodes in between.
            self.add(Action.IMAGE, self.members)

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def add(self, action: Action, hosts: Iterable[int], peers: Iterable[int] = ()) -> None:
        chosen = set(hosts)
        if action is Action.CUT:
            chosen &= self.powered | self.silent
            self.powered -= chosen
            self.silent -= chosen
        elif action is Action.SILENCE:
            self.powered -= chosen
            self.silent |= chosen
        elif action in _STARTS:
            self.powered |= chosen
            self.silent -= chosen
        elif action is Action.IMAGE:
            self.imaged |= chosen
        if chosen:
            self.steps.append(Step(action, tuple(sorted(chosen)), tuple(peers)))

    def subset(self) -> list[int]:
        """Draw any non-empty subset of the members. Small subsets are more likely."""
        sizes = range(1, len(self.members) + 1)
        count = self.rng.choices(sizes, [1 / size for size in sizes])[0]
        return self.rng.sample(self.members, count)

    def is_minority(self, hosts: list[int]) -> bool:
        return 2 * len(hosts) < len(self.members)

    def boot(self, hosts: Iterable[int]) -> None:
        """Boot the hosts that are off in a random order, some of them together."""
        waiting = sorted(set(hosts) - self.powered)
        self.rng.shuffle(waiting)
        while waiting:
            count = self.rng.choice((1, 1, 2, len(waiting)))
            self.add(Action.BOOT, waiting[:count])
            del waiting[:count]

    def add_episode(self) -> None:
        weights = {
            self.power_cut: 10 if self.survivor else 0.5,
            self.lose_disks: 5,
            self.delete_directories: 1,
            self.late_volumes: 3,
            self.recover: 14 if self.survivor else 7,
            self.rebuild_hosts: 2.5 * (max(self.members) <= self.size),
            self.force_stale_member: 1.5,
            self.restore: 2.5,
        }
        self.rng.choices(list(weights), list(weights.values()))[0]()

    def finish(self) -> None:
        if self.abandoned and self.chance(0.7):
            if self.chance(0.4):  # The old hosts boot with the others after a power cut.
                self.add(Action.CUT, self.members)
            self.boot([*self.members, *self.abandoned])

    def power_cut(self) -> None:
        self.add(Action.CUT, self.members)
        if self.survivor in self.members and self.chance(0.5):
            self.add(Action.BOOT, [self.survivor])
        self.boot(self.members)

    def lose_disks(self) -> None:
        hosts = self.subset()
        share = self.rng.choice((0, 0.5, 1, 1))
        rolled_back = [host for host in hosts if self.chance(share)]
        self.add(Action.IMAGE, set(rolled_back) - self.imaged)
        if rolled_back and self.chance(0.5):  # The new history then stays shorter than the old one.
            self.add(Action.WRITE, self.members)
        self.add(Action.CUT, self.members if self.chance(0.6) else hosts)
        self.add(Action.ROLL_BACK, rolled_back)
        self.add(Action.WIPE, set(hosts) - set(rolled_back))
        self.boot(self.members)
        self.replace(hosts)

    def delete_directories(self) -> None:
        hosts = self.subset()
        self.add(Action.DELETE, hosts)
        if self.chance(0.5):
            self.power_cut()
        self.replace(hosts)

    def replace(self, hosts: list[int]) -> None:
        """Replace members that lost data, or leave the cluster as it is for good."""
        self.is_intact = self.is_minority(hosts) and self.chance(0.7)
        if self.is_intact:
            self.members = [host for host in self.members if host not in hosts]
            self.grow(hosts)

    def grow(self, hosts: Iterable[int]) -> None:
        for host in hosts:
            self.add(Action.CUT, [host])
            for action in (
                (Action.ADD,) if self.chance(0.75) else (Action.ADD_LEARNER, Action.PROMOTE)
            ):
                self.add(action, [host], self.members)
            self.members.append(host)
            self.imaged.discard(host)

    def late_volumes(self) -> None:
        hosts = self.subset()
        others = [host for host in self.members if host not in hosts]
        self.add(Action.CUT, self.members if self.chance(0.6) else hosts)
        self.add(Action.UNMOUNT, hosts)
        self.boot(self.members)
        if others and self.chance(0.3):  # The late members' votes are now needed.
            self.add(Action.CUT, [self.rng.choice(others)])
            self.is_intact = False
        if self.chance(0.4):
            self.add(Action.CUT, hosts)
            self.add(Action.MOUNT, hosts)
        else:
            self.add(Action.MOUNT, hosts)
            if self.chance(0.5):
                self.add(Action.DEFRAGMENT, self.powered)
            if self.chance(0.5):
                self.add(Action.CUT, hosts)
        self.boot(hosts)
        self.is_intact &= self.is_minority(hosts)

    def recover(self) -> None:
        is_again = self.survivor in self.members and self.chance(0.85)
        self.survivor = self.survivor if is_again else self.rng.choice(self.members)
        others = [host for host in self.members if host != self.survivor]
        learners = self.new_hosts()[:1] if self.chance(0.3) else []
        self.add(Action.ADD_LEARNER, learners, self.members)
        if self.chance(0.2):  # The survivor misses the latest writes.
            self.add(Action.CUT, [self.survivor])
        # In a cluster of five, a second survivor can keep running without a quorum.
        running = others[:1] if len(others) > 3 and self.chance(0.5) else []
        self.add(Action.SILENCE if self.chance(0.4) else Action.CUT, set(others) - set(running))
        # With more voters, a second recovery looks like a forgotten flag, and needs an operator.
        self.add(Action.FORCE if len(self.members) == 2 else Action.RECOVER, [self.survivor])
        if learners and self.chance(0.6):  # Nobody stops the learner.
            self.is_intact = False
            return
        if self.chance(0.4):
            self.add(Action.CLEAR_FLAG, [self.survivor])
            if self.chance(0.5):
                self.add(Action.CUT, [self.survivor])
                self.add(Action.BOOT, [self.survivor])
        self.add(Action.CUT, running + learners)
        self.members = [self.survivor]
        self.regrow(others)
        if self.size == 2 and self.is_intact and self.chance(0.4):  # routine under Pacemaker
            self.recover()

    def rebuild_hosts(self) -> None:
        """Lose all disks but one. The hosts boot before or after the survivor's recovery."""
        self.survivor = self.rng.choice(self.members)
        lost = [host for host in self.members if host != self.survivor]
        self.add(Action.CUT, self.members)
        self.add(Action.REINSTALL, lost)
        if self.chance(0.5):
            self.add(Action.BOOT_UNUSED, lost)
        self.add(Action.RECOVER, [self.survivor])
        self.boot(lost)
        self.members, self.is_intact = [self.survivor], False
        if self.chance(0.4):  # The rebuilt hosts are alone for a while.
            self.power_cut()

    def new_hosts(self) -> list[int]:
        used = max(host for step in self.steps for host in step.hosts)
        return list(range(used + 1, HOSTS_MAX + 1))

    def regrow(self, former: list[int]) -> None:
        """Add the former members' hosts again, or new hosts, or none."""
        missing = min(self.size, 3) - len(self.members)
        new = self.new_hosts()[:missing]
        added = self.rng.choices((former[:missing], new, []), (4, 3, 2))[0]
        self.abandoned += [host for host in former if host not in added]
        self.grow(added)
        self.is_intact = len(self.members) > 1

    def force_stale_member(self) -> None:
        host = self.rng.choice(self.members)
        self.add(Action.CUT, [host])
        self.add(Action.SET_FLAG, [host])
        if self.chance(0.5):
            self.add(Action.CUT, self.members)
        self.boot(self.members)
        self.is_intact = False

    def restore(self) -> None:
        self.add(Action.SNAPSHOT, [self.rng.choice(self.members)])
        hosts = self.subset()
        former = [host for host in self.members if host not in hosts]
        self.add(Action.CUT, self.members)
        self.add(Action.RESTORE if self.chance(0.6) else Action.RESTORE_SAME_TOKEN, hosts)
        self.members = sorted(hosts)
        self.imaged -= set(hosts)
        self.boot(hosts)
        self.regrow(former)
