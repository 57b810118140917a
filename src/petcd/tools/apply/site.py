"""The hosts of a description: their logins, their locks, and their status.

A retired host may be dead, stolen or in other use. It gets no secret and no lock. It is read until
the description forgets it, because even a cleaned host can return with an old disk.
"""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from petcd.tools import ToolError
from petcd.tools.apply import remote
from petcd.tools.apply.ordering import Program, Target
from petcd.tools.apply.remote import Status
from petcd.tools.apply.ssh import CommandDenied, Login, LoginDenied, SudoDenied, Unreachable
from petcd.tools.cluster_files.description import Description, member_files
from petcd.tools.cluster_files.folder import CONFIGURATION, Folder
from petcd.tools.cluster_files.members import member_of
from petcd.tools.cluster_files.production import checked_config
from petcd.tools.cluster_files.settings_file import SettingsFile
from petcd.tools.cluster_files.stamp import STAMP
from petcd.tools.cluster_files.versions import settings_of

_RETIRED_TIMEOUT_S = 60.0
_CONNECTIONS_MAX = 8
_RECOVERING = ".recovering"


class Site:
    """The hosts of a description. Methods raise ToolError.

    Attributes:
        former: Every member that was ever retired, even if it is a member again.
        configs: The settings that the directory has for each member.
        statuses: What `read` has found.
        unreachable: The reason for each host that the rollout skips.
    """

    def __init__(
        self, folder: Folder, description: Description, login: Login, given_up: Collection[str] = ()
    ) -> None:
        """`given_up` has the values of --discard-writes."""
        self.folder = folder
        self.description = description
        self._login = login
        described = description.latest["members"].values()
        places = [member_of(settings_of(member)).place for member in described]
        self.members = [_target(place.name, place.peer_url) for place in places]
        self.former = list(dict.fromkeys(_target(*entry) for entry in description.retired))
        self.retired = [target for target in self.former if target not in self.members]
        self._given_up = given_up
        named = {word for each in (*self.members, *self.retired) for word in (each.name, each.host)}
        for word in sorted(set(given_up) - named):
            raise ToolError(f"--discard-writes {word}: {folder.path} has no such host or member")
        self._files = {member: member_files(folder, member.name) for member in self.members}
        self.configs = {
            member: checked_config(SettingsFile(CONFIGURATION, files[CONFIGURATION]), {})
            for member, files in self._files.items()
        }
        # A retired member's host may be a current member's, whose address then counts.
        self._addresses = {
            target.host: folder.ssh_address(target.name, target.peer_url)
            for target in (*self.retired, *self.members)
        }
        self.statuses: dict[Target, Status] = {}
        self.unreachable: dict[str, str] = {}
        self._locks: dict[str, Callable[[], bool]] = {}
        self._root_hosts: set[str] = set()

    @property
    def is_recovering(self) -> bool:
        """Whether a recovery has begun a new cluster, which has never removed a member."""
        return Path(self.folder.at(_RECOVERING)).exists()

    def note_recovery(self, *, is_running: bool) -> None:
        """Record the beginning or the end of a recovery in the directory. Raises OSError."""
        marker = Path(self.folder.at(_RECOVERING))
        if is_running:
            marker.touch()
        else:
            marker.unlink(missing_ok=True)

    def is_given_up(self, target: Target) -> bool:
        """Return whether the operator allows the loss of the writes that only this host has."""
        return target.host in self._given_up or target.name in self._given_up

    def settings(self, target: Target) -> dict[str, Any]:
        """Return a member's settings. The directory may no longer have those of a retired one."""
        known = self.folder.configurations("members" if target in self.members else "retired")
        values = known.get(target.name)
        return values if values and member_of(values).place.peer_url == target.peer_url else {}

    def files(self, member: Target) -> dict[str, bytes]:
        """Return what a member's host gets. A later edit of the directory does not change it."""
        return self._files[member] | {STAMP: self.description.stamp.encode()}

    def reachable(self) -> list[Target]:
        """Return the members whose hosts are locked."""
        return [member for member in self.members if member.host not in self.unreachable]

    def login(self, target: Target) -> Login:
        """Return the login on a member's host."""
        user = "root" if target.host in self._root_hosts else self._login.user
        address = self._addresses[target.host]
        return replace(self._login, host=target.host, user=user, address=address)

    def _connect[T](self, target: Target, use: Callable[[Login], T]) -> T:
        """Without --ssh, fall back to root.

        The user has not asked for root, so that attempt never prompts.
        """
        login = self.login(target)
        try:
            return use(login)
        except (LoginDenied, SudoDenied) as denial:
            if login.chosen_user:
                raise
            try:
                result = use(replace(login, user="root", may_prompt=False))
            except CommandDenied as error:  # A cloud image names the right user.
                raise type(denial)(f"{denial}\nAs root: {error}") from None
            except Unreachable:
                raise denial from None
        self._root_hosts.add(target.host)
        return result

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the members' hosts. With one order for all, one of two rollouts gets every lock."""
        with contextlib.ExitStack() as stack:
            for host, target in sorted({member.host: member for member in self.members}.items()):
                try:
                    self._locks[host] = self._connect(
                        target, lambda login: stack.enter_context(login.locked())
                    )
                except Unreachable as error:
                    self.unreachable[host] = str(error)
            # Two rollouts that each lock more than half of the hosts would share a host.
            if len(self._locks) <= len(self.unreachable):
                text = "Nothing was changed: most members' hosts must be reachable."
                if self.description.to_clean:
                    text += " To undo a retirement, run `petcd init --rebuild HOST`."
                lines = [*self.unreachable.values(), text]
                if self.description.has_run:
                    lines.append(self.advice_for_lost_hosts())
                raise ToolError("\n".join(lines))
            yield

    def advice_for_lost_hosts(self) -> str:
        """Say how to recover the cluster without the unreachable members."""
        lost = [member.name for member in self.members if member not in self.reachable()]
        if self.description.applied and set(lost).isdisjoint(self.description.applied):
            return "These hosts are new, so check their addresses and their SSH logins."
        return (
            f"If these hosts are permanently lost, run `petcd init --retire {','.join(lost)} "
            "--lost`, with --member NAME=HOST for each new host, and then `petcd apply --recover`."
        )

    def check_locks(self) -> None:
        """Fail if a lock has ended, because another rollout may have run since."""
        for host, is_held in self._locks.items():
            if not is_held():
                raise ToolError(f"lost the connection to {host}; run the command again")

    def read(self) -> None:
        """Read the status of every host."""
        statuses = for_each(self._status, self.members)
        # A host whose address has changed still has the retired member with the old peer URL.
        hosts = {(each.name, each.peer_url): member.host for member, each in statuses.items()}
        self.retired = [
            retired._replace(host=hosts.get((retired.name, retired.peer_url), retired.host))
            for retired in self.retired
        ]
        self.statuses = statuses | for_each(self._status, self.retired)

    def _status(self, target: Target) -> Status:
        if target.host in self.unreachable:
            return Status(Program.UNREACHABLE)
        if target in self.members:
            return remote.status(self.login(target), self.files(target))
        try:
            found = self._connect(target, partial(remote.status, timeout_s=_RETIRED_TIMEOUT_S))
            is_unmanaged = not found.name and target.host not in self._locks
            if is_unmanaged and self.may_have_keys(target) and remote.has_keys(self.login(target)):
                raise ToolError(
                    f"{target.host} no longer has petcd or its configuration; delete the member's "
                    "files and etcdctl.env in /etc/etcd there"
                )
        except ToolError as error:
            self.unreachable[target.host] = str(error)
            return Status(Program.UNREACHABLE)
        return found if self.is_installed(target, found) else Status(Program.MISSING)

    def may_have_keys(self, retired: Target) -> bool:
        """Return whether no earlier run has seen the retired member's host without its keys."""
        return [retired.name, retired.peer_url] in self.description.to_clean

    def is_installed(self, target: Target, status: Status) -> bool:
        """Return whether a host with this `status` has the files of `target`."""
        namesakes = (each for each in (*self.members, *self.retired) if each.name == target.name)
        if status.peer_url in {each.peer_url for each in namesakes} - {target.peer_url}:
            return False
        return (status.name, status.token) == (target.name, self.description.cluster)

    def serving(self) -> list[Target]:
        """Return the members that served clients at the last `read`."""
        return [
            member
            for member in self.members
            if self.is_installed(member, self.statuses[member]) and self.statuses[member].is_serving
        ]


def _target(name: str, peer_url: str) -> Target:
    return Target(name, urlsplit(peer_url).hostname or "", peer_url)


def for_each[T](function: Callable[[Target], T], targets: Iterable[Target]) -> dict[Target, T]:
    """Call `function` for all targets concurrently, and return the results in their order."""
    wanted = list(targets)
    with ThreadPoolExecutor(_CONNECTIONS_MAX) as pool:
        return dict(zip(wanted, pool.map(function, wanted), strict=True))
