"""Cluster administration: `client.members`, `.maintenance`, `.leases`, `.users` and `.roles`.

These methods raise the same errors as the client's other requests. If authentication is enabled,
most of them require the `root` role.

`petcd.client.blocking.administration` is generated from this file.
"""

from collections.abc import Iterable
from math import inf
from typing import Any

from petcd.client import methods
from petcd.client.aio.calls import Calls
from petcd.client.aio.channel import Channel
from petcd.client.aio.credentials import Credentials
from petcd.client.durations import Duration, to_seconds
from petcd.client.errors import (
    AUTH_NOT_ENABLED,
    STALE_TOKEN,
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
from petcd.client.snapshot_file import SnapshotCorrupt, SnapshotFile
from petcd.client.transactions import HasId
from petcd.wire.maintenance import SnapshotRequest, SnapshotResponse

Text = str | bytes
ListOf = list
"""An alias for annotations in classes where a method named `list` shadows the builtin."""

PER_MEMBER_TIMEOUT_S = 5.0
"""Time limit for each endpoint that `move_leader` tries, if the caller's timeout is infinite."""


class _Group:
    __slots__ = ("_calls",)

    def __init__(self, calls: Calls) -> None:
        self._calls = calls


class Members(_Group):
    """Cluster membership, available as `client.members`.

    If authentication is enabled, membership changes require the `root` role.

    Example:
        ```python
        for member in await client.members.list():
            print(f"{member.id:x}", member.name, member.client_urls)
        ```
    """

    __slots__ = ()

    async def list(
        self, *, linearizable: bool = True, timeout: Duration | None = None
    ) -> ListOf[Member]:
        """List the members of the cluster.

        Args:
            linearizable: If false, return the contacted member's local view, which is available
                without a leader but may be stale.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            All members, including learners.
        """
        return await self._calls.send(cluster.members(linearizable), timeout)

    async def sync(self, *, timeout: Duration | None = None) -> ListOf[str]:
        """Add the client URLs of the cluster's current members to this client's endpoints.

        Existing endpoints are kept. The URLs that the members advertise must be reachable from this
        host.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            All of the client's endpoints.
        """
        channel = self._calls.channel
        members = await self.list(timeout=timeout)
        channel.add_endpoints([url for member in members for url in member.client_urls])
        return [endpoint.text for endpoint in channel.endpoints]

    async def add(
        self,
        peer_urls: str | Iterable[str],
        *,
        learner: bool = False,
        timeout: Duration | None = None,
    ) -> Member:
        """Add a member to the cluster configuration. Start the new member afterwards.

        Args:
            peer_urls: The URL or URLs at which the other members reach the new member.
            learner: Add a learner, which replicates the data but does not vote until it is
                promoted.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The new member, with its assigned ID.

        Raises:
            InvalidArgument: A peer URL is malformed.
            FailedPrecondition: Another member already uses one of the URLs.
        """
        return await self._calls.send(cluster.add(peer_urls, learner), timeout)

    async def remove(self, member_id: int, *, timeout: Duration | None = None) -> None:
        """Remove a member from the cluster. The member shuts down and cannot rejoin.

        Args:
            member_id: The ID of the member.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            NotFound: No member has this ID.
        """
        await self._calls.send(cluster.remove(member_id), timeout)

    async def update(
        self, member_id: int, peer_urls: str | Iterable[str], *, timeout: Duration | None = None
    ) -> None:
        """Replace a member's peer URLs.

        Args:
            member_id: The ID of the member.
            peer_urls: The URL or URLs at which the other members reach this member from now on.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            NotFound: No member has this ID.
            InvalidArgument: A peer URL is malformed.
        """
        await self._calls.send(cluster.update(member_id, peer_urls), timeout)

    async def promote(self, member_id: int, *, timeout: Duration | None = None) -> None:
        """Promote a learner to a voting member.

        Args:
            member_id: The ID of the learner.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The member is not a learner, or has not caught up with the leader.
        """
        await self._calls.send(cluster.promote(member_id), timeout)


class AllLeases:
    """Access to any lease in the cluster by ID, available as `client.leases`.

    To grant a lease, use `client.lease`.
    """

    __slots__ = ("_calls", "_view")

    def __init__(self, calls: Calls, view: View[Any]) -> None:
        self._calls = calls
        self._view = view

    async def list(self, *, timeout: Duration | None = None) -> ListOf[int]:
        """List all leases in the cluster.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The lease IDs.
        """
        return await self._calls.send(leases.list_all(), timeout)

    async def status(
        self, lease: HasId | int, *, keys: bool = False, timeout: Duration | None = None
    ) -> LeaseStatus | None:
        """Get a lease's remaining time to live.

        Args:
            lease: A lease or lease ID.
            keys: Also list the attached keys. If authentication is enabled, the user needs
                permission to read them.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The lease's status, or `None` if the lease has expired or does not exist.
        """
        call = leases.status(self._view, lease_id(lease), keys)
        return await self._calls.send(call, timeout)

    async def revoke(self, lease: HasId | int, *, timeout: Duration | None = None) -> None:
        """Revoke a lease and delete the keys attached to it.

        Args:
            lease: A lease or lease ID.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            NotFound: The lease does not exist.
        """
        await self._calls.send(leases.revoke(lease_id(lease)), timeout)


class Maintenance(_Group):
    """Maintenance operations, available as `client.maintenance`.

    If authentication is enabled, most of these operations require the `root` role.

    Example:
        ```python
        for endpoint in client.endpoints:
            status = await client.maintenance.status(endpoint)
            print(endpoint, status.is_leader, status.database_bytes)
        ```
    """

    __slots__ = ()

    async def status(
        self, endpoint: str | None = None, *, timeout: Duration | None = None
    ) -> Status:
        """Get the status of one member. The `root` role is not required.

        Args:
            endpoint: The member to contact, written as in `client.endpoints`. `None` uses any
                reachable member.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The member's version, Raft state, database size and errors.
        """
        return await self._calls.send_to(endpoint, maintenance.status(), timeout)

    async def alarms(self, *, timeout: Duration | None = None) -> ListOf[Alarm]:
        """List the active alarms.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The alarms of all members.
        """
        return await self._calls.send(maintenance.alarms(), timeout)

    async def disarm(self, alarm: Alarm, *, timeout: Duration | None = None) -> None:
        """Clear an alarm. Fix its cause first.

        The cluster accepts writes again once all `NOSPACE` alarms are cleared.

        Args:
            alarm: An alarm returned by `alarms()`.
            timeout: Time limit in seconds. `None` uses the client's timeout.
        """
        await self._calls.send(maintenance.disarm(alarm), timeout)

    async def defragment(
        self, endpoint: str | None = None, *, timeout: Duration | None = inf
    ) -> None:
        """Defragment one member's database, returning unused space to the file system.

        An etcd member serves no requests while it defragments, which takes seconds on a large
        database.

        Args:
            endpoint: The member to contact, written as in `client.endpoints`. `None` uses any
                reachable member.
            timeout: Time limit in seconds, unlimited by default. `None` uses the client's timeout.
        """
        await self._calls.send_to(endpoint, maintenance.defragment(), timeout)

    async def hash(
        self, endpoint: str | None = None, *, revision: int = 0, timeout: Duration | None = None
    ) -> KeysHash:
        """Hash one member's keys and their history.

        If two members report different hashes for the same revision and compaction revision, their
        data has diverged.

        Args:
            endpoint: The member to contact, written as in `client.endpoints`. `None` uses any
                reachable member.
            revision: Hash the history up to this revision. 0 means the latest revision.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The hash and the range of revisions that it covers.
        """
        return await self._calls.send_to(endpoint, maintenance.hash_keys(revision), timeout)

    async def move_leader(self, member_id: int, *, timeout: Duration | None = None) -> None:
        """Transfer leadership, so that the current leader can be stopped without an election
        timeout.

        The request must reach the current leader, so the client tries each of its endpoints in
        order.

        Args:
            member_id: The ID of the member that becomes the leader.
            timeout: Time limit per endpoint, in seconds. `None` uses the client's timeout.
                `math.inf` is treated as 5 seconds.

        Raises:
            FailedPrecondition: The leader is not among the client's endpoints, or the target member
                cannot become the leader.
        """
        given = self._calls.timeout_s if timeout is None else to_seconds(timeout)
        timeout_s = (
            PER_MEMBER_TIMEOUT_S if given == inf else given
        )  # A member that is down must not prevent the others from being tried.
        last: ClientError | None = None
        for endpoint in self._calls.channel.endpoints:
            try:
                await self._calls.send_to(
                    endpoint.text, maintenance.move_leader(member_id), timeout_s
                )
            except ClientError as error:
                if not error.unprocessed and not isinstance(error, FailedPrecondition):
                    raise
                last = error  # The member is unreachable, or is not the leader.
            else:
                return
        assert last is not None
        raise last

    async def snapshot(
        self, path: File, endpoint: str | None = None, *, timeout: Duration | None = None
    ) -> int:
        """Save a snapshot of one member's database to a file.

        The file appears only after the whole snapshot has arrived and its checksum has been
        verified. Restore it with `etcdutl snapshot restore`.

        Args:
            path: The file to write. An existing file is replaced.
            endpoint: The member to contact, written as in `client.endpoints`. `None` uses any
                reachable member.
            timeout: Time limit for connecting, in seconds; the transfer itself has no limit. `None`
                uses the client's timeout.

        Returns:
            The size of the snapshot in bytes.

        Raises:
            Internal: The checksum does not match.
            OSError: The file cannot be written.
        """
        calls = self._calls.dedicated(endpoint)
        timeout_s = calls.timeout_s if timeout is None else to_seconds(timeout)
        until = None if timeout_s == inf else calls.channel.io.now() + timeout_s
        channel = calls.channel
        try:
            # Do not force a login: logins need a quorum, and etcd learners reject logins.
            return await _save_snapshot(channel, path, until)
        except ClientError as error:
            shared = channel.credentials
            if shared is None or error.message not in STALE_TOKEN:
                raise
            # An etcd member rejects a token until it has applied the login, so log in at this
            # member. A concurrent login at another member would replace a shared token.
            channel.credentials = Credentials(
                user=shared.user, password=shared.password, io=channel.io
            )
            try:
                await channel.log_in(until)
            except ClientError as failure:
                raise error from failure
            return await _save_snapshot(channel, path, until)
        finally:
            await channel.close()


async def _save_snapshot(channel: Channel, path: File, until: float | None) -> int:
    where = ", ".join(each.text for each in channel.endpoints)
    try:
        with SnapshotFile(path) as file:
            stream = await channel.stream(methods.SNAPSHOT, until=until)
            where = stream.connection.endpoint.text if stream.connection.endpoint else where
            stream.send(SnapshotRequest().encode(), last=True)
            while (message := await stream.receive()) is not None:
                file.write(SnapshotResponse.decode(message).blob)
            return file.finish()
    except SnapshotCorrupt as error:
        raise Internal(str(error)).during("snapshot", where) from None
    except ClientError as error:
        raise error.during("snapshot", where) from None


class Users(_Group):
    """User management and authentication settings, available as `client.users`.

    If authentication is enabled, these operations require the `root` role unless noted otherwise.

    Example:
        ```python
        await client.roles.add("reader")
        await client.users.add("ann", "secret")
        await client.users.grant("ann", "reader")
        ```
    """

    __slots__ = ()

    async def list(self, *, timeout: Duration | None = None) -> ListOf[str]:
        """List all users.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The user names.
        """
        return await self._calls.send(users.users(), timeout)

    async def add(
        self, name: str, password: str | None, *, timeout: Duration | None = None
    ) -> None:
        """Create a user.

        Args:
            name: The user name.
            password: The password. With `None`, the user can authenticate only with a client
                certificate whose Common Name is the user name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The user already exists.
        """
        await self._calls.send(users.add_user(name, password), timeout)

    async def delete(self, name: str, *, timeout: Duration | None = None) -> None:
        """Delete a user.

        Args:
            name: The user name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The user does not exist.
        """
        await self._calls.send(users.delete_user(name), timeout)

    async def set_password(
        self, name: str, password: str, *, timeout: Duration | None = None
    ) -> None:
        """Change a user's password.

        Args:
            name: The user name.
            password: The new password.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The user does not exist.
        """
        await self._calls.send(users.set_password(name, password), timeout)

    async def roles(self, name: str, *, timeout: Duration | None = None) -> ListOf[str]:
        """List a user's roles. Users can list their own roles without the `root` role.

        Args:
            name: The user name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The role names.

        Raises:
            FailedPrecondition: The user does not exist.
        """
        return await self._calls.send(users.roles_of(name), timeout)

    async def grant(self, name: str, role: str, *, timeout: Duration | None = None) -> None:
        """Grant a role to a user.

        Args:
            name: The user name.
            role: The role name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The user or the role does not exist.
        """
        await self._calls.send(users.grant_role(name, role), timeout)

    async def revoke(self, name: str, role: str, *, timeout: Duration | None = None) -> None:
        """Revoke a role from a user.

        Args:
            name: The user name.
            role: The role name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The user does not exist or does not have the role.
        """
        await self._calls.send(users.revoke_role(name, role), timeout)

    async def enable(self, *, timeout: Duration | None = None) -> None:
        """Enable authentication for the cluster.

        Afterwards, this client keeps working only if it has credentials.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: There is no `root` user, or that user lacks the `root` role.
        """
        await self._calls.send(users.enable(), timeout)

    async def disable(self, *, timeout: Duration | None = None) -> None:
        """Disable authentication for the cluster.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.
        """
        await self._calls.send(users.disable(), timeout)

    async def enabled(self, *, timeout: Duration | None = None) -> bool:
        """Check whether authentication is enabled.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            `True` if clients must authenticate.
        """
        try:
            return await self._calls.send(users.enabled(), timeout)
        except Unimplemented:
            return await self._probe_authentication(timeout)

    async def _probe_authentication(self, timeout: Duration | None) -> bool:
        """Return whether authentication is enabled, by attempting a login without credentials and
        checking which error the server returns.

        This is the fallback for etcd 3.4, which has no AuthStatus request.
        """
        try:
            await self._calls.send(users.anonymous_login(), timeout)
        except ClientError as error:
            if error.message == AUTH_NOT_ENABLED:
                return False
            if not isinstance(error, InvalidArgument):
                raise
        return True


class Roles(_Group):
    """Role and permission management (RBAC), available as `client.roles`.

    Permissions refer to full keys: the client's namespace is not applied. If authentication is
    enabled, these operations require the `root` role.

    Example:
        ```python
        await client.roles.add("reader")
        await client.roles.grant("reader", "read", prefix="public/")
        ```
    """

    __slots__ = ()

    async def list(self, *, timeout: Duration | None = None) -> ListOf[str]:
        """List all roles.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The role names.
        """
        return await self._calls.send(users.roles(), timeout)

    async def add(self, name: str, *, timeout: Duration | None = None) -> None:
        """Create a role with no permissions.

        Args:
            name: The role name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The role already exists.
        """
        await self._calls.send(users.add_role(name), timeout)

    async def delete(self, name: str, *, timeout: Duration | None = None) -> None:
        """Delete a role and revoke it from all users.

        Args:
            name: The role name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The role does not exist.
        """
        await self._calls.send(users.delete_role(name), timeout)

    async def permissions(
        self, name: str, *, timeout: Duration | None = None
    ) -> ListOf[Permission]:
        """List a role's permissions.

        Args:
            name: The role name.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            One entry for each key or range that the role can access.

        Raises:
            FailedPrecondition: The role does not exist.
        """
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
        timeout: Duration | None = None,
    ) -> None:
        """Grant a role access to a key or a range of keys.

        Select the keys with one of `key`, `prefix`, or `start` and `end`. Granting the same keys
        again replaces the access type. That can take a revocation first, so repeat a call that has
        failed. Permissions on different ranges add up.

        Args:
            name: The role name.
            access: `"read"`, `"write"` or `"readwrite"`.
            key: A single key.
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            start: Select a range that begins at this key (inclusive).
            end: End of the range (exclusive). Without `end`, the range has no upper bound.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The role does not exist.
            InvalidArgument: `access` is not one of the three access types.
        """
        call = users.grant_permission(name, access, key, prefix=prefix, start=start, end=end)
        for write in await self._calls.send(call, timeout):
            await self._calls.send(write, timeout)

    async def revoke(
        self,
        name: str,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        timeout: Duration | None = None,
    ) -> None:
        """Revoke a permission from a role. Select the keys exactly as in the call to `grant`.

        Args:
            name: The role name.
            key: A single key.
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            start: Select a range that begins at this key (inclusive).
            end: End of the range (exclusive). Without `end`, the range has no upper bound.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            FailedPrecondition: The role does not exist or does not have this permission.
        """
        call = users.revoke_permission(name, key, prefix=prefix, start=start, end=end)
        await self._calls.send(call, timeout)
