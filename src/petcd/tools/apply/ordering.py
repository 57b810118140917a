"""Decides which steps make the hosts match the description, and their order. It does no I/O.

Steps that add a serving voter, or drop a dead one, come before steps that take a voter away:

1. Remove the retired members that do not serve.
2. Repair the members that do not serve, and then add the new members.
3. Upgrade, update and restart the serving members, one at a time.
4. Remove the other retired members, and delete the keys on the retired hosts.

A member that an earlier rollout has broken is thus tried first, and the fault cannot spread. The
plan depends only on the hosts' present state, so planning again continues an interrupted rollout.
A plan in which any step would cost the quorum is refused as a whole. The exception is a restart in
a healthy cluster of one or two voters, which no order can hide.
"""

import enum
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from petcd.tools import ToolError


class Program(enum.Enum):
    """The petcd of a host. An `OUTDATED` one is too old for anything but its own upgrade."""

    UNREACHABLE = enum.auto()
    MISSING = enum.auto()
    OUTDATED = enum.auto()
    CURRENT = enum.auto()


class Action(enum.Enum):
    """What a step does, in the words that the operator sees."""

    PACKAGE = "install the package"
    INSTALL = "install the member's files"
    CREATE = "install the member's files, and create the cluster"
    RESTART = "restart the member"
    READMIT = "let the removed member join again"
    REMOVE = "remove the member from the cluster"
    CLEAN = "delete the host's keys, and set its data aside"


class Listed(NamedTuple):
    """An entry of the cluster's member list. The name is empty until the member has started."""

    name: str
    peer_urls: tuple[str, ...]
    is_learner: bool = False


class Target(NamedTuple):
    """A present or retired member of the description."""

    name: str
    host: str
    peer_url: str


@dataclass(frozen=True, slots=True)
class State:
    """What is known about a target.

    Attributes:
        is_retired: The description no longer has the member.
        was_retired: The member is back in the description, but the cluster may have removed it.
        is_installed: The host has files of this member.
        has_traces: The host has data, a backup, or another sign that the cluster has existed.
        differs: The host's files are not those of the description.
        restarts: Installing the files restarts the member.
        needs_restart: The operator has asked for a restart.
    """

    target: Target
    program: Program
    is_retired: bool = False
    was_retired: bool = False
    is_installed: bool = False
    is_serving: bool = False
    has_traces: bool = False
    needs_package: bool = False
    differs: bool = False
    restarts: bool = False
    needs_restart: bool = False


class Step(NamedTuple):
    """One action for one member."""

    action: Action
    target: Target


def plan(states: Sequence[State], listed: Collection[Listed], *, may_create: bool) -> list[Step]:
    """Return the steps in their order. Raises ToolError if no order is safe.

    `listed` is empty unless a member of the description serves clients. While a member's program is
    outdated, the plan ends with the upgrades, and the caller must plan again after them.
    """
    members = [each for each in states if not each.is_retired]
    reachable = [each for each in members if each.program is not Program.UNREACHABLE]
    for each in reachable:
        if each.program is not Program.CURRENT and not each.needs_package:
            what = "no petcd" if each.program is Program.MISSING else "a petcd before 0.6.0"
            raise ToolError(f"{each.target.host} has {what}; pass --package FILE, or install it")
    if listed:
        return _RunningCluster(states, listed).plan(reachable)
    # New files can bring the quorum back, or reveal it, and an upgrade must then preserve it.
    later = [each for each in reachable if each.is_installed and each.has_traces and each.differs]
    upgraded = [each for each in reachable if each.needs_package and each not in later]
    steps = [Step(Action.PACKAGE, each.target) for each in upgraded]
    if any(each.program is Program.OUTDATED for each in reachable):
        return steps
    if not may_create or any(each.has_traces for each in states):
        # Installed members only wait. A recovery or a restore needs their files.
        return steps + [Step(Action.INSTALL, each.target) for each in reachable if each.differs]
    if reachable != members:
        raise ToolError("a new cluster needs all of its hosts; nothing was changed")
    hosts = {each.target.host for each in members}
    former = [each for each in states if each.is_retired and each.is_installed]
    steps += [Step(Action.CLEAN, each.target) for each in former if each.target.host in hosts]
    steps += [Step(Action.INSTALL, each.target) for each in members[:-1] if each.differs]
    return [*steps, Step(Action.CREATE, members[-1].target)]


class _RunningCluster:
    """Collects steps, and tracks which voters serve after them.

    `awaited` has the new members whose hosts are unreachable. The cluster is then smaller than its
    description, so it neither gives up a serving member nor pauses its writes for a restart.
    """

    def __init__(self, states: Sequence[State], listed: Collection[Listed]) -> None:
        self.steps: list[Step] = []
        self.retired = [each for each in states if each.is_retired]
        self.serving = {each.target for each in states if each.is_serving}
        self.listed: set[Target] = set()
        self.voters: set[Target] = set()
        for entry in listed:
            if target := _target_of(entry, states):
                self.listed.add(target)
                self.voters |= set() if entry.is_learner else {target}
        unreachable = [each for each in states if each.program is Program.UNREACHABLE]
        self.awaited = {each.target for each in unreachable if not each.is_retired} - self.voters

    def plan(self, members: Sequence[State]) -> list[Step]:
        serving = [each for each in members if each.is_serving]
        others = [each for each in members if not each.is_serving]
        others.sort(key=lambda each: each.needs_package)  # The package may be why one is down.
        if any(each.program is Program.OUTDATED for each in members):
            for each in others:
                if each.program is Program.OUTDATED:
                    self._upgrade(each)
                    return self.steps
                if each.target in self.listed:
                    self._start(each)
            for each in serving:
                self._upgrade(each)
            return self.steps
        for each in self.retired:
            if not each.is_serving:
                self._remove(each.target)
        for each in sorted(others, key=lambda each: each.target not in self.listed):
            self._start(each)
        for each in serving:
            self._upgrade(each)
        for each in serving:
            self._update(each)
        for each in list(self.retired):
            self._retire(each)
        return self.steps

    def _start(self, member: State) -> None:
        target = member.target
        for former in [each for each in self.retired if each.target.host == target.host]:
            self._retire(former)
        self._upgrade(member)
        if target not in self.listed:
            if self.voters - self.serving:
                raise self._refusal(f"cannot add {target.name}")
            if member.was_retired:
                self._readmit(member)
        self.steps.append(Step(Action.INSTALL, target))
        self.voters.add(target)
        self.serving.add(target)

    def _readmit(self, member: State) -> None:
        if len(self.voters) == 1:  # The member counts as a voter before it runs.
            raise ToolError(
                f"the return of {member.target.name} would stop the only other member's writes; "
                "retire it, and add its host under a new name"
            )
        if member.is_installed and member.differs:
            self.steps.append(Step(Action.CLEAN, member.target))
        self.steps.append(Step(Action.READMIT, member.target))

    def _upgrade(self, member: State) -> None:
        if member.needs_package:
            self._check_restart(member.target)
            self.steps.append(Step(Action.PACKAGE, member.target))

    def _update(self, member: State) -> None:
        if member.restarts or member.needs_restart:
            self._check_restart(member.target)
        if member.differs:
            self.steps.append(Step(Action.INSTALL, member.target))
        if member.needs_restart:
            self.steps.append(Step(Action.RESTART, member.target))

    def _retire(self, member: State) -> None:
        self.retired.remove(member)
        self._remove(member.target)
        if member.is_installed and (member.program is Program.CURRENT or member.needs_package):
            self._upgrade(member)
            self.steps.append(Step(Action.CLEAN, member.target))

    def _remove(self, target: Target) -> None:
        if target in self.listed:
            self.listed.remove(target)
            self.voters.discard(target)
            if target in self.serving and len(self.voters & self.serving) <= len(self.voters) // 2:
                raise self._refusal(f"removing {target.name} would cost the cluster its quorum")
            if target in self.serving and self.awaited:
                raise self._refusal(f"cannot remove {target.name}")
            self.steps.append(Step(Action.REMOVE, target))

    def _check_restart(self, target: Target) -> None:
        up = self.voters & self.serving
        is_complete = up == self.voters and not self.awaited
        if target in up and not is_complete and len(up) - 1 <= len(self.voters) // 2:
            raise self._refusal(f"a restart of {target.name} would cost the cluster its quorum")

    def _refusal(self, what: str) -> ToolError:
        down = ", ".join(sorted(each.name for each in (self.voters | self.awaited) - self.serving))
        return ToolError(
            f"{what} while {down} is down; repair that host, or retire it with "
            "`petcd init --retire NAME`. To take back all changes that no host has, run "
            "`petcd init --rebuild HOST`"
        )


def _target_of(entry: Listed, states: Sequence[State]) -> Target | None:
    """A retired member and its successor can share an address, and then the name decides."""
    found = [each for each in states if each.target.peer_url in entry.peer_urls]
    found = [each for each in found if not each.is_retired or entry.name in ("", each.target.name)]
    if found:
        return min(found, key=lambda each: (each.target.name != entry.name, each.is_retired)).target
    if entry.is_learner:
        return None
    raise ToolError(
        f"the cluster has a member {entry.name} at {entry.peer_urls[0]}, which this directory does "
        "not describe; use the current directory, or add that member with `petcd init --member`, "
        "or remove it with `etcdctl member remove`"
    )
