"""Decides which steps make the hosts match the description, and their order. It does no I/O.

Steps that add a serving voter, or drop a dead one, come before steps that take a voter away:

1. Remove the retired members that do not serve.
2. Repair the members that do not serve, and then add the new members.
3. Upgrade, update and restart the serving members, one at a time.
4. Remove the other retired members, and delete the keys on the retired hosts.

A member that an earlier rollout has broken is thus tried first, and the fault cannot spread. The
plan depends only on the hosts' present state, so planning again continues an interrupted rollout.
A plan in which any step would cost the quorum is refused as a whole. The exception is a restart in
a healthy cluster of one or two voters, which no order can hide. `petcd doctor`'s rule decides
whether the voters that remain during a step are a quorum.
"""

import enum
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from petcd.doctor.quorum import has_connected_majority
from petcd.tools import ToolError


class Program(enum.Enum):
    """The petcd of a host."""

    UNREACHABLE = enum.auto()
    MISSING = enum.auto()
    CURRENT = enum.auto()


class Action(enum.Enum):
    """What a step does, in the words that the operator sees."""

    PACKAGE = "install the package"
    INSTALL = "install the member's files"
    CREATE = "install the member's files, and create the cluster"
    RESTART = "restart the member"
    SET_ASIDE = "set the member's old data aside"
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
        was_member: The installed member has had data, so the cluster may have removed it.
        is_foreign: The member's data is of another history than the cluster's.
        has_traces: The host has data, a backup, or another sign that the cluster has existed.
        differs: The host's files are not those of the description.
        restarts: Installing the files restarts the member.
        needs_restart: The operator has asked for a restart.
        cut_off_from: The peer URLs of the members to which the member's link is broken.
    """

    target: Target
    program: Program
    is_retired: bool = False
    was_retired: bool = False
    is_installed: bool = False
    is_serving: bool = False
    was_member: bool = False
    has_data: bool = False
    is_foreign: bool = False
    has_traces: bool = False
    needs_package: bool = False
    differs: bool = False
    restarts: bool = False
    needs_restart: bool = False
    cut_off_from: frozenset[str] = frozenset()


class Step(NamedTuple):
    """One action for one member."""

    action: Action
    target: Target

    def __str__(self) -> str:
        return f"{self.target.name} ({self.target.host}): {self.action.value}"


def plan(states: Sequence[State], listed: Collection[Listed], *, may_create: bool) -> list[Step]:
    """Return the steps in their order. Raises ToolError if no order is safe.

    `listed` is empty unless a member of the description serves clients.
    """
    members = _reachable_members(states)
    if listed:
        return _RunningCluster(states, listed).plan(members)
    upgrades = _upgrades_without_quorum(members)
    if may_create and not any(state.has_traces for state in states):
        return upgrades + _create_cluster(states)
    # Installed members only wait. A recovery or a restore needs their files.
    return upgrades + _installations(members)


def _reachable_members(states: Sequence[State]) -> list[State]:
    members = [state for state in states if not state.is_retired]
    reachable = [member for member in members if member.program is not Program.UNREACHABLE]
    for member in reachable:
        if member.program is not Program.CURRENT and not member.needs_package:
            raise ToolError(
                f"{member.target.host} has no petcd; pass --package FILE, or install it"
            )
    return reachable


def _upgrades_without_quorum(members: Sequence[State]) -> list[Step]:
    """New files can bring the quorum back, or reveal it, and an upgrade must then preserve it."""
    steps = []
    for member in members:
        gets_files_first = member.is_installed and member.has_traces and member.differs
        if member.needs_package and not gets_files_first:
            steps.append(Step(Action.PACKAGE, member.target))
    return steps


def _installations(members: Sequence[State]) -> list[Step]:
    return [Step(Action.INSTALL, member.target) for member in members if member.differs]


def _create_cluster(states: Sequence[State]) -> list[Step]:
    members = [state for state in states if not state.is_retired]
    if any(member.program is Program.UNREACHABLE for member in members):
        raise ToolError("a new cluster needs all of its hosts; nothing was changed")
    steps = cleanups(states, {member.target.host for member in members})
    return [*steps, *_installations(members[:-1]), Step(Action.CREATE, members[-1].target)]


def cleanups(states: Sequence[State], hosts: Collection[str]) -> list[Step]:
    """Return the steps that take retired members off `hosts`, while no cluster runs."""
    former = [state.target for state in states if state.is_retired and state.is_installed]
    return [Step(Action.CLEAN, target) for target in former if target.host in hosts]


class _RunningCluster:
    """Collects steps, and tracks which voters serve after them.

    `awaited` has the new members whose hosts are unreachable. The cluster is then smaller than its
    description, so it neither gives up a serving member nor pauses its writes for a restart.
    """

    def __init__(self, states: Sequence[State], listed: Collection[Listed]) -> None:
        self.steps: list[Step] = []
        self.retired = [state for state in states if state.is_retired]
        self.serving = {state.target for state in states if state.is_serving}
        self.listed: set[Target] = set()
        self.voters: set[Target] = set()
        for entry in listed:
            if target := _target_of(entry, states):
                self.listed.add(target)
                if not entry.is_learner:
                    self.voters.add(target)
        self.awaited = _unreachable_members(states) - self.voters
        self.broken_links = _broken_links(states)

    def plan(self, members: Sequence[State]) -> list[Step]:
        serving = [member for member in members if member.is_serving]
        down = [member for member in members if not member.is_serving]
        down.sort(key=lambda member: member.needs_package)  # The package may be why one is down.
        for member in self.retired:
            if not member.is_serving:
                self._remove(member.target)
        for member in sorted(down, key=lambda member: member.target not in self.listed):
            self._start(member)
        for member in serving:
            self._upgrade(member)
        for member in serving:
            self._update(member)
        for member in list(self.retired):
            self._retire(member)
        return self.steps

    def _start(self, member: State) -> None:
        target = member.target
        for former in [state for state in self.retired if state.target.host == target.host]:
            self._retire(former)
        self._upgrade(member)
        is_new = target not in self.listed
        if is_new and self.voters - self.serving:
            raise self._refusal(f"cannot add {target.name}")
        if is_new and self._was_removed(member):
            self._readmit(member)
        elif member.is_foreign or (is_new and member.has_data):
            self.steps.append(Step(Action.SET_ASIDE, target))
        self.steps.append(Step(Action.INSTALL, target))
        self.voters.add(target)
        self.serving.add(target)

    def _was_removed(self, member: State) -> bool:
        """The only voter may have been recovered by hand, and has then removed no member."""
        if member.is_foreign:
            return False
        return member.was_retired or (
            member.was_member and (member.has_data or len(self.voters) > 1)
        )

    def _readmit(self, member: State) -> None:
        """The member counts as a voter before it runs."""
        if len(self.voters) == 1:
            raise ToolError(
                f"the return of {member.target.name} would stop the only other member's writes; "
                "retire it, and add its host under a new name"
            )
        if not has_connected_majority(self.voters, len(self.voters) + 1, self.broken_links):
            raise self._refusal(f"cannot add {member.target.name}")
        if member.was_retired and member.is_installed and member.differs:
            self.steps.append(Step(Action.CLEAN, member.target))
        elif member.has_data:
            self.steps.append(Step(Action.SET_ASIDE, member.target))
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
            if target in self.serving and not self._has_quorum_without(target):
                raise self._refusal(f"removing {target.name} would cost the cluster its quorum")
            if target in self.serving and self.awaited:
                raise self._refusal(f"cannot remove {target.name}")
            self.steps.append(Step(Action.REMOVE, target))

    def _check_restart(self, target: Target) -> None:
        may_pause = len(self.voters) <= 2 and self.voters <= self.serving and not self.awaited
        is_needed = target in self.voters & self.serving and not self._has_quorum_without(target)
        if is_needed and not may_pause:
            raise self._refusal(f"a restart of {target.name} would cost the cluster its quorum")

    def _has_quorum_without(self, target: Target) -> bool:
        remaining = (self.voters & self.serving) - {target}
        return has_connected_majority(remaining, len(self.voters), self.broken_links)

    def _refusal(self, what: str) -> ToolError:
        down = sorted(member.name for member in (self.voters | self.awaited) - self.serving)
        if not down:
            links = (link for link in self.broken_links if self.voters.issuperset(link))
            pairs = sorted({" and ".join(sorted((a.name, b.name))) for a, b in links})
            return ToolError(
                f"{what} while the link between {', and between '.join(pairs)} is broken; repair "
                "the network or the firewall. `petcd doctor` on a host has the details"
            )
        return ToolError(
            f"{what} while {', '.join(down)} is down or unreachable over SSH; repair that host, or "
            "retire it with `petcd init --retire NAME`. To undo all changes that no host has, run "
            "`petcd init --rebuild HOST`"
        )


def _unreachable_members(states: Sequence[State]) -> set[Target]:
    unreachable = [state for state in states if state.program is Program.UNREACHABLE]
    return {state.target for state in unreachable if not state.is_retired}


def _broken_links(states: Sequence[State]) -> set[tuple[Target, Target]]:
    return {
        (state.target, peer.target)
        for state in states
        for peer in states
        if peer.target.peer_url in state.cut_off_from
    }


def _target_of(entry: Listed, states: Sequence[State]) -> Target | None:
    """A retired member and its successor can share an address, and then the name decides."""
    found = [
        state
        for state in states
        if state.target.peer_url in entry.peer_urls
        if not state.is_retired or entry.name in ("", state.target.name)
    ]
    if found:
        best = min(found, key=lambda state: (state.target.name != entry.name, state.is_retired))
        return best.target
    if entry.is_learner:
        return None
    raise ToolError(
        f"the cluster has a member {entry.name} at {entry.peer_urls[0]}, which this directory does "
        "not describe; use the current directory, or add that member with `petcd init --member`, "
        "or remove it with `etcdctl member remove`"
    )
