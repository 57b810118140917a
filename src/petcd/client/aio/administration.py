"""The groups of a client that look after a cluster: `client.members`, `.maintenance`, `.leases`,
`.users` and `.roles`.

Their calls take a `timeout` and raise as all calls of the client do; users need the role `root` for
them, except where a docstring says otherwise.

`petcd.client.blocking.administration` is generated from this file.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Any

from petcd.client import methods
from petcd.client.aio.calls import Calls
from petcd.client.errors import (
    AUTH_NOT_ENABLED,
    ClientError,
    FailedPrecondition,
    Internal,
    InvalidArgument,
    Unimplemented,
)
from petcd.client.reports import (
    Access,
    Alarm,
    KeysHash,
    LeaseStatus,
    Member,
    Permission,
    Status,
)
from petcd.client.requests import cluster, leases, maintenance, users
from petcd.client.requests.kv import lease_id
from petcd.client.requests.view import View
from petcd.client.settings import File
from petcd.client.snapshot_file import SnapshotDamaged, SnapshotFile
from petcd.client.transactions import HasId
from petcd.wire.maintenance import SnapshotRequest, SnapshotResponse

Text = str | bytes
ListOf = list
"""In classes that have a method `list`."""

PER_MEMBER_TIMEOUT_S = 5.0
"""So long each member is asked by calls that look for one, when they may take for ever."""


class _Group:
    __slots__ = ("_calls",)

    def __init__(self, calls: Calls) -> None:
        self._calls = calls


class Members(_Group):
    """`client.members`."""

    __slots__ = ()

    async def list(
        self, *, linearizable: bool = True, timeout: float | None = None
    ) -> ListOf[Member]:
        """All members. With `linearizable=False` one member says what it knows, also while there is
        no leader."""
        return await self._calls.send(cluster.members(linearizable), timeout)

    async def sync(self, *, timeout: float | None = None) -> ListOf[str]:
        """Use the members that the cluster has now, beside the endpoints that were given; returns
        all endpoints. Members are reached at the client URLs that they advertise: make sure that
        these lead to them from here."""
        channel = self._calls.channel
        members = await self.list(timeout=timeout)
        channel.add_endpoints([url for member in members for url in member.client_urls])
        return [endpoint.text for endpoint in channel.endpoints]

    async def add(
        self,
        peer_urls: str | Iterable[str],
        *,
        learner: bool = False,
        timeout: float | None = None,
    ) -> Member:
        """Let a new member join, which is to be started afterwards and reached by the others at its
        peer URLs. A learner gets the data and has no vote until `promote`."""
        return await self._calls.send(cluster.add(peer_urls, learner), timeout)

    async def remove(self, member_id: int, *, timeout: float | None = None) -> None:
        """Remove a member, which stops for good. Raises NotFound."""
        await self._calls.send(cluster.remove(member_id), timeout)

    async def update(
        self, member_id: int, peer_urls: str | Iterable[str], *, timeout: float | None = None
    ) -> None:
        """Tell the others where to reach a member from now on. Raises NotFound."""
        await self._calls.send(cluster.update(member_id, peer_urls), timeout)

    async def promote(self, member_id: int, *, timeout: float | None = None) -> None:
        """Give a learner its vote. Raises FailedPrecondition while it lags behind."""
        await self._calls.send(cluster.promote(member_id), timeout)


class AllLeases:
    """`client.leases`: by ID, whoever has them. A program's own are made by `client.lease`."""

    __slots__ = ("_calls", "_view")

    def __init__(self, calls: Calls, view: View[Any]) -> None:
        self._calls = calls
        self._view = view

    async def list(self, *, timeout: float | None = None) -> ListOf[int]:
        """The IDs of all leases."""
        return await self._calls.send(leases.list_all(), timeout)

    async def status(
        self, lease: HasId | int, *, keys: bool = False, timeout: float | None = None
    ) -> LeaseStatus | None:
        """What is left of a lease and, if `keys`, its keys; None when it has ended. With users on,
        one needs to be allowed to read the keys."""
        call = leases.status(self._view, lease_id(lease), keys)
        return await self._calls.send(call, timeout)

    async def revoke(self, lease: HasId | int, *, timeout: float | None = None) -> None:
        """End a lease and delete its keys. Raises NotFound when there is none."""
        await self._calls.send(leases.revoke(lease_id(lease)), timeout)


class Maintenance(_Group):
    """`client.maintenance`. `endpoint` names the member that is meant, as in `client.endpoints`;
    without it whichever member answers."""

    __slots__ = ()

    async def status(self, endpoint: str | None = None, *, timeout: float | None = None) -> Status:
        """How a member is; every user may ask."""
        return await self._calls.send_to(endpoint, maintenance.status(), timeout)

    async def alarms(self, *, timeout: float | None = None) -> ListOf[Alarm]:
        """The alarms of all members."""
        return await self._calls.send(maintenance.alarms(), timeout)

    async def disarm(self, alarm: Alarm, *, timeout: float | None = None) -> None:
        """Take back an alarm whose cause is gone; after `NOSPACE` writes are accepted again."""
        await self._calls.send(maintenance.disarm(alarm), timeout)

    async def defragment(self, endpoint: str | None = None, *, timeout: float | None = inf) -> None:
        """Give space that a member's database does not use back to its disk. etcd serves nobody
        meanwhile, for seconds on a large database."""
        await self._calls.send_to(endpoint, maintenance.defragment(), timeout)

    async def hash(
        self, endpoint: str | None = None, *, revision: int = 0, timeout: float | None = None
    ) -> KeysHash:
        """A hash of all keys up to a revision, 0: the last. Members whose hashes for one revision
        differ have different data."""
        return await self._calls.send_to(endpoint, maintenance.hash_keys(revision), timeout)

    async def move_leader(self, member_id: int, *, timeout: float | None = None) -> None:
        """Make another member lead, so that the present leader can be stopped without an election.
        The leader must be among the client's endpoints, else FailedPrecondition is raised. They are
        asked in turn, and `timeout` is for each; `math.inf` counts as 5 seconds."""
        given = self._calls.timeout_s if timeout is None else timeout
        timeout_s = (
            PER_MEMBER_TIMEOUT_S if given == inf else given
        )  # one that is gone must not keep the others
        last: ClientError | None = None
        for endpoint in self._calls.channel.endpoints:
            try:
                await self._calls.send_to(
                    endpoint.text, maintenance.move_leader(member_id), timeout_s
                )
            except ClientError as error:
                if not error.unprocessed and not isinstance(error, FailedPrecondition):
                    raise
                last = error  # it cannot be reached, or does not lead
            else:
                return
        assert last is not None
        raise last

    async def snapshot(
        self, path: File, endpoint: str | None = None, *, timeout: float | None = None
    ) -> int:
        """Save a member's whole database to a file, and return its size in bytes. `etcdutl snapshot
        restore` makes a cluster of it. There is no file before all of it has come and is right.
        `timeout` is for reaching the member; what it sends may take as long as it needs."""
        calls = self._calls.dedicated(endpoint)
        timeout_s = calls.timeout_s if timeout is None else timeout
        until = None if timeout_s == inf else calls.channel.io.now() + timeout_s
        where = endpoint or ", ".join(each.text for each in calls.channel.endpoints)
        try:
            with SnapshotFile(path) as file:
                stream = await calls.channel.stream(methods.SNAPSHOT, until=until)
                where = stream.connection.endpoint.text if stream.connection.endpoint else where
                stream.send(SnapshotRequest().encode(), last=True)
                while (message := await stream.receive()) is not None:
                    file.write(SnapshotResponse.decode(message).blob)
                return file.finish()
        except SnapshotDamaged as error:
            raise Internal(str(error)).during("snapshot", where) from None
        except ClientError as error:
            raise error.during("snapshot", where) from None
        finally:
            await calls.channel.close()


class Users(_Group):
    """`client.users`."""

    __slots__ = ()

    async def list(self, *, timeout: float | None = None) -> ListOf[str]:
        """The names of all users."""
        return await self._calls.send(users.users(), timeout)

    async def add(self, name: str, password: str | None, *, timeout: float | None = None) -> None:
        """Add a user. Without a password they log in with a certificate for their name. Raises
        FailedPrecondition when there is one."""
        await self._calls.send(users.add_user(name, password), timeout)

    async def delete(self, name: str, *, timeout: float | None = None) -> None:
        """Delete a user."""
        await self._calls.send(users.delete_user(name), timeout)

    async def set_password(self, name: str, password: str, *, timeout: float | None = None) -> None:
        """Give a user another password."""
        await self._calls.send(users.set_password(name, password), timeout)

    async def roles(self, name: str, *, timeout: float | None = None) -> ListOf[str]:
        """The roles of a user, who may ask for their own."""
        return await self._calls.send(users.roles_of(name), timeout)

    async def grant(self, name: str, role: str, *, timeout: float | None = None) -> None:
        """Give a user a role."""
        await self._calls.send(users.grant_role(name, role), timeout)

    async def revoke(self, name: str, role: str, *, timeout: float | None = None) -> None:
        """Take a role from a user."""
        await self._calls.send(users.revoke_role(name, role), timeout)

    async def enable(self, *, timeout: float | None = None) -> None:
        """From now on everybody has to log in. There must be a user `root` with the role `root`;
        this client goes on only if it has a user."""
        await self._calls.send(users.enable(), timeout)

    async def disable(self, *, timeout: float | None = None) -> None:
        """From now on nobody has to log in."""
        await self._calls.send(users.disable(), timeout)

    async def enabled(self, *, timeout: float | None = None) -> bool:
        """Whether one has to log in."""
        try:
            return await self._calls.send(users.enabled(), timeout)
        except Unimplemented:
            return await self._probe_authentication(timeout)

    async def _probe_authentication(self, timeout: float | None) -> bool:
        """etcd 3.4 tells whether users are on only by the way in which a login fails."""
        try:
            await self._calls.send(users.anonymous_login(), timeout)
        except ClientError as error:
            if error.message == AUTH_NOT_ENABLED:
                return False
            if not isinstance(error, InvalidArgument):
                raise
        return True


class Roles(_Group):
    """`client.roles`. Keys are the cluster's own here, whatever the client's namespace."""

    __slots__ = ()

    async def list(self, *, timeout: float | None = None) -> ListOf[str]:
        """The names of all roles."""
        return await self._calls.send(users.roles(), timeout)

    async def add(self, name: str, *, timeout: float | None = None) -> None:
        """Add a role, which allows nothing yet."""
        await self._calls.send(users.add_role(name), timeout)

    async def delete(self, name: str, *, timeout: float | None = None) -> None:
        """Delete a role; users lose it."""
        await self._calls.send(users.delete_role(name), timeout)

    async def permissions(self, name: str, *, timeout: float | None = None) -> ListOf[Permission]:
        """What a role allows."""
        return await self._calls.send(users.permissions(name), timeout)

    async def grant(
        self,
        name: str,
        access: Access,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        timeout: float | None = None,
    ) -> None:
        """Allow to "read", "write" or "readwrite" a key, those with a prefix, or those from `start`
        up to `end`."""
        call = users.grant_permission(name, access, key, prefix=prefix, start=start, end=end)
        await self._calls.send(call, timeout)

    async def revoke(
        self,
        name: str,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        timeout: float | None = None,
    ) -> None:
        """Take a permission back. Its keys are named as they were for `grant`."""
        call = users.revoke_permission(name, key, prefix=prefix, start=start, end=end)
        await self._calls.send(call, timeout)
