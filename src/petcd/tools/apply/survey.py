"""Reads the hosts of a description, and refuses a directory that would undo their changes.

A retired host may be dead, stolen or in other use. It gets no secret and no lock, and its failure
never keeps the other hosts from their changes.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar
from urllib.parse import urlsplit

from petcd.tools import ToolError
from petcd.tools.apply import freshness, remote
from petcd.tools.apply.ordering import Action, Listed, Program, State, Step, Target
from petcd.tools.apply.packages import Package
from petcd.tools.apply.remote import Status
from petcd.tools.apply.ssh import Login, LoginDenied, SudoDenied, Unreachable
from petcd.tools.cluster_files.description import Description, member_files
from petcd.tools.cluster_files.folder import Folder
from petcd.tools.cluster_files.members import member_of
from petcd.tools.cluster_files.stamp import STAMP
from petcd.tools.cluster_files.versions import settings_of

T = TypeVar("T")
_RETIRED_TIMEOUT_S = 60.0


@dataclass(slots=True)
class Survey:
    """The input of `ordering.plan`, with the lines that explain a step, and the hosts' notes.

    `upgrades` has the installed version of each host with a complete, older package.
    """

    states: list[State] = field(default_factory=list)
    listed: tuple[Listed, ...] = ()
    details: dict[Step, list[str]] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    upgrades: dict[Target, str] = field(default_factory=dict)


class Site:
    """The hosts of a description. Methods raise ToolError.

    Attributes:
        statuses: What `read` has found.
        unreachable: The reason for each host that the rollout skips.
    """

    def __init__(self, folder: Folder, description: Description, login: Login) -> None:
        self._path, self._description, self._login = folder.path, description, login
        described = description.latest["members"].values()
        places = [member_of(settings_of(each)).place for each in described]
        self.members = [_target(each.name, each.peer_url) for each in places]
        self._former = list(dict.fromkeys(_target(*each) for each in description.retired))
        self.retired = [each for each in self._former if each not in self.members]
        self._files = {each: member_files(folder, each.name) for each in self.members}
        self.statuses: dict[Target, Status] = {}
        self.unreachable: dict[str, str] = {}
        self._locks: dict[str, Callable[[], bool]] = {}
        self._root_hosts: set[str] = set()

    def files(self, member: Target) -> dict[str, bytes]:
        """Return what a member's host gets. A later edit of the directory does not change it."""
        return self._files[member] | {STAMP: self._description.stamp.encode()}

    def login(self, target: Target) -> Login:
        """Return the login on a member's host."""
        user = "root" if target.host in self._root_hosts else self._login.user
        return replace(self._login, host=target.host, user=user)

    def _connect(self, target: Target, use: Callable[[Login], T]) -> T:
        """Without --ssh, fall back to root, the only login that scripts for 0.5.0 have set up."""
        login = self.login(target)
        try:
            return use(login)
        except (LoginDenied, SudoDenied):
            if not login.user:
                with contextlib.suppress(Unreachable):
                    result = use(replace(login, user="root"))
                    self._root_hosts.add(target.host)
                    return result
            raise

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the members' hosts. With one order for all, one of two rollouts gets every lock."""
        with contextlib.ExitStack() as stack:
            for host, target in sorted({each.host: each for each in self.members}.items()):
                try:
                    self._locks[host] = self._connect(
                        target, lambda login: stack.enter_context(login.locked())
                    )
                except Unreachable as error:
                    self.unreachable[host] = str(error)
            # Two rollouts that each lock more than half of the hosts would share a host.
            if len(self._locks) <= len(self.unreachable):
                reasons = "\n".join(self.unreachable.values())
                text = f"{reasons}\nNothing was changed: most members' hosts must be reachable."
                if self._description.to_clean:
                    text += " To undo a retirement, run `petcd init --rebuild HOST`."
                raise ToolError(text)
            yield

    def check_locks(self) -> None:
        """Fail if a lock has ended, because another rollout may have run since."""
        for host in (host for host, is_held in self._locks.items() if not is_held()):
            raise ToolError(f"lost the connection to {host}; run petcd apply again")

    def read(self) -> None:
        """Read the status of every host."""
        targets = [*self.members, *self.retired]
        self.statuses = dict(zip(targets, _each(self._status, targets), strict=True))

    def _status(self, target: Target) -> Status:
        if target.host in self.unreachable:
            return Status(Program.UNREACHABLE)
        if target in self.members:
            return remote.status(self.login(target), self.files(target))
        if [target.name, target.peer_url] not in self._description.to_clean:
            return Status(Program.MISSING)
        try:
            found = self._connect(target, partial(remote.status, timeout_s=_RETIRED_TIMEOUT_S))
            is_unmanaged = not found.name and target.host not in self._locks
            if is_unmanaged and remote.has_keys(self.login(target)):
                raise ToolError(
                    f"{target.host} no longer has petcd or its configuration; delete the member's "
                    "files and etcdctl.env in /etc/etcd there"
                )
        except ToolError as error:
            self.unreachable[target.host] = str(error)
            return Status(Program.UNREACHABLE)
        return found if self._runs(target, found) else Status(Program.MISSING)

    def _runs(self, target: Target, status: Status) -> bool:
        return (status.name, status.token) == (target.name, self._description.cluster)

    def serving(self) -> list[Target]:
        """Return the members that served clients at the last `read`."""
        found = [each for each in self.members if self._runs(each, self.statuses[each])]
        return [each for each in found if self.statuses[each].is_serving]

    def survey(self, package: Package | None) -> Survey:
        """Read the hosts, and compare them with the description."""
        self.read()
        statuses = {member: self.statuses[member] for member in self.members}
        freshness.check(
            self._path, self._description, statuses, lambda host: remote.export(self.login(host))
        )
        result = Survey()
        if serving := self.serving():
            result.listed = self.statuses[serving[0]].members
        for other in serving:
            if set(result.listed).isdisjoint(self.statuses[other].members):
                raise ToolError(
                    f"{serving[0].name} and {other.name} serve separate clusters; stop one of "
                    "them, and run `etcdutl set-aside` on its host"
                )
        result.states = _each(lambda each: self._state(each, package, result), self.statuses)
        return result

    def _state(self, target: Target, package: Package | None, result: Survey) -> State:
        status, is_member = self.statuses[target], target in self.members
        runs = self._runs(target, status)
        state = State(
            target,
            status.program,
            is_retired=not is_member,
            was_retired=target in self._former,
            is_installed=runs,
            is_serving=runs and status.is_serving,
            has_traces=status.has_traces,
            differs=is_member,
        )
        is_present = is_member and status.program is not Program.UNREACHABLE
        if package and (is_present or status.program is Program.OUTDATED):
            state = replace(state, needs_package=self._needs(package, target, result))
        if not is_member or status.program is not Program.CURRENT:
            return state
        if any(each.host == target.host and self._runs(each, status) for each in self.retired):
            return state
        changes, restarts, notes = remote.preview(self.login(target), self.files(target))
        result.notes += [f"{target.name}: {note}" for note in notes]
        if runs:
            result.details[Step(Action.INSTALL, target)] = changes
        is_current = status.stamp == self._description.stamp
        return replace(state, differs=bool(changes) or not is_current, restarts=restarts)

    def _needs(self, package: Package, target: Target, result: Survey) -> bool:
        old, new, is_downgrade = package.compare(self.login(target))
        accepting = [each for each in self.serving() if not self.statuses[each].write_error]
        fails_alone = bool(accepting and self.statuses[target].write_error)
        if is_downgrade and self.statuses[target].is_serving and not fails_alone:
            raise ToolError(
                f"{target.host} runs petcd {old}, which is newer than {package.path}; pass the "
                "current package, or roll back by hand, as the upgrade guide describes"
            )
        result.details[Step(Action.PACKAGE, target)] = [f"{old or 'none'} -> {new}"]
        if old not in ("", new) and not is_downgrade:
            result.upgrades[target] = old
        return old != new


def _target(name: str, peer_url: str) -> Target:
    return Target(name, urlsplit(peer_url).hostname or "", peer_url)


def _each(function: Callable[[Target], T], targets: Iterable[Target]) -> list[T]:
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(function, targets))
