# Generated from petcd/client/aio/client.py. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""The public client class: key-value operations, leases, watches and access to the other APIs."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from types import EllipsisType, TracebackType
from typing import Any, Literal, Self, overload
from warnings import warn

from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.credentials import Credentials
from petcd.client.blocking.io import Io
from petcd.client.blocking.items import Items, check_callback
from petcd.client.blocking.leases import Lease, Leases
from petcd.client.blocking.monitor import Monitor
from petcd.client.blocking.recipes.methods import Recipes
from petcd.client.blocking.watches import Watch, Watches
from petcd.client.codecs import TEXT, Codec
from petcd.client.durations import Duration, to_seconds
from petcd.client.errors import ClientError, PermissionDenied
from petcd.client.protection import check_namespace, checked_access
from petcd.client.reports import ConnectionState
from petcd.client.requests import kv, txn
from petcd.client.requests.leases import revoke
from petcd.client.requests.listing import Listing
from petcd.client.requests.scan import Scan
from petcd.client.requests.view import View
from petcd.client.requests.watches import events, reset, watch_message
from petcd.client.results import (
    Change,
    Children,
    DeleteResult,
    Event,
    KeyValue,
    Page,
    PutResult,
    TransactionResult,
)
from petcd.client.settings import DEFAULT_ENDPOINT, Tls, client_tls
from petcd.client.simulated_time import follow_server_clock
from petcd.client.transactions import (
    Comparison,
    Delete,
    Get,
    HasId,
    Operation,
    Put,
    SortKey,
    Txn,
)
lazy from petcd.client.blocking.administration import AllLeases, Maintenance, Members, Roles, Users
lazy from petcd.client.blocking.recipes.context import RecipeContext
lazy from petcd.client.requests.history import HistoryPages

Text = str | bytes
TIMEOUT_S = 5.0


class Client[V](Items[V], Recipes[V]):
    """A client for an etcd or petcd cluster.

    The client connects on the first request. It uses one endpoint at a time and fails over to the
    next when that endpoint fails. Until a request's deadline, the client retries reads, and writes
    that are known not to have been applied. It never retries a write that may have been applied,
    and raises `OutcomeUnknown` instead. A member that does not respond to pings is abandoned within
    3 seconds.

    Any request can raise a subclass of `petcd.errors.ClientError`, for example `DeadlineExceeded`
    if no response arrives in time.

    Args:
        endpoints: Member addresses as `HOST:PORT` or URLs: one address, a comma-separated string or
            a sequence. `srv://example.org` discovers members through DNS SRV records. A URL may
            contain percent-encoded credentials, as in `https://ann:secret@host:2379`; `user` and
            `password` take precedence over them.
        codec: Converts values to and from bytes: `petcd.TEXT`, `petcd.BYTES`, `petcd.JSON` or any
            object with `encode` and `decode` methods.
        user: User name, if authentication is enabled. Expired tokens are refreshed automatically.
        password: The user's password, or a function that returns it and is called at each login.
        tls: TLS settings. If given, endpoints without a scheme use TLS, and `http://` and `unix://`
            endpoints are rejected.
        namespace: A key prefix that confines the client. The prefix is added to keys in requests
            and removed from keys in responses.
        timeout: Default time limit for each request, in seconds. `math.inf` waits forever.

    Raises:
        InvalidArgument: An endpoint is malformed, a TLS file is unusable, or `tls`, `user`,
            `password` or `namespace` is blank, malformed or contradicts another argument.

    Example:
        ```python
        with petcd.Client("localhost:2379") as client:
            client.put("greeting", "hello")
            kv = client.get("greeting")
            print(kv.value)
        ```
    """

    @overload
    def __init__(
        self: Client[str],
        endpoints: str | Sequence[str] = ...,
        *,
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: Text = ...,
        timeout: Duration = ...,
    ) -> None: ...

    @overload
    def __init__(
        self,
        endpoints: str | Sequence[str] = ...,
        *,
        codec: Codec[V],
        user: str = ...,
        password: str | Callable[[], str] = ...,
        tls: Tls | None = ...,
        namespace: Text = ...,
        timeout: Duration = ...,
    ) -> None: ...

    def __init__(
        self,
        endpoints: str | Sequence[str] = DEFAULT_ENDPOINT,
        *,
        codec: Codec[Any] = TEXT,
        user: str = "",
        password: str | Callable[[], str] = "",
        tls: Tls | None = None,
        namespace: Text = "",
        timeout: Duration = TIMEOUT_S,
    ) -> None:
        members, user, password = checked_access(endpoints, tls=tls, user=user, password=password)
        check_namespace(namespace)
        io = Io(tls=client_tls(members, tls), checks_liveness=True)
        credentials = Credentials(user=user, password=password, io=io) if user else None
        channel = Channel(endpoints=members, io=io, credentials=credentials, dial_timeout_s=inf)
        self._begin(channel, View(codec, namespace), to_seconds(timeout))

    def _begin(self, channel: Channel, view: View[V], timeout: float) -> None:
        """Initialize with an existing channel. Subclasses call this instead of `__init__`."""
        self._view = view
        self._calls = Calls(channel, timeout)
        self._watches = Watches(channel)
        self._leases = Leases(channel, timeout)
        self._monitor = channel.monitor = Monitor(channel.io)
        follow_server_clock(self._leases, channel.endpoints)

    @overload
    @classmethod
    def from_env(cls, *, namespace: Text = ..., timeout: Duration | None = ...) -> Client[str]: ...

    @overload
    @classmethod
    def from_env[W](
        cls, *, codec: Codec[W], namespace: Text = ..., timeout: Duration | None = ...
    ) -> Client[W]: ...

    @classmethod
    def from_env(
        cls, *, codec: Codec[Any] = TEXT, namespace: Text = "", timeout: Duration | None = None
    ) -> Client[Any]:
        """Create a client from etcdctl's environment variables.

        The variables are `ETCDCTL_` followed by `ENDPOINTS`, `DISCOVERY_SRV`, `USER`, `PASSWORD`,
        `CACERT`, `CERT`, `KEY`, `INSECURE_TRANSPORT`, `INSECURE_DISCOVERY`,
        `INSECURE_SKIP_TLS_VERIFY` and `COMMAND_TIMEOUT`.

        Args:
            codec: Converts values to and from bytes.
            namespace: A key prefix that confines the client.
            timeout: Default time limit for each request, in seconds. `None` uses
                `ETCDCTL_COMMAND_TIMEOUT`, or 5 seconds if that variable is not set.

        Raises:
            InvalidArgument: A variable is blank, invalid or misspelled, or contradicts another.
        """
        from petcd.client.environment import client_arguments  # Imported lazily: rarely needed.

        arguments = client_arguments(os.environ)
        if timeout is not None:
            arguments["timeout"] = timeout
        return cls(codec=codec, namespace=namespace, **arguments)

    def close(self) -> None:
        """Close all watches and connections, and stop renewing leases.

        Requests in flight fail, and later requests raise `ClientClosed`. Leases are not revoked:
        each expires after its TTL. If a cancelled or interrupted call is still releasing a lock or
        a lease, the client first waits for that release, for at most its timeout.
        """
        io = self._calls.channel.io
        try:
            self._watches.close()
            io.wait_for_cleanups(io.now() + min(self._calls.timeout_s, TIMEOUT_S))
        finally:
            if io.can_spawn():  # A forked child may leave its parent's block without an event loop.
                io.finish(self._close)

    def _close(self) -> None:
        self._watches.close()
        self._calls.channel.close()
        self._leases.close()
        self._monitor.closed()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.endpoints!r})"

    @property
    def endpoints(self) -> list[str]:
        """The addresses of the members that this client knows."""
        return [endpoint.text for endpoint in self._calls.channel.endpoints]

    # -- the connection ----------------------------------------------------------------------------

    @property
    def state(self) -> ConnectionState:
        """`"connected"`, `"disconnected"` or `"closed"`. This makes no request.

        A new client is disconnected until its first request. The client notices a failure only
        while it has a request, a watch or a lease renewal in progress.
        """
        return self._monitor.state

    def add_listener(self, listener: Callable[[ConnectionState], object]) -> None:
        """Call a function whenever `state` changes.

        Listeners run in the background, one at a time and in the order of the changes. An exception
        from a listener is logged to the logger `petcd.client`.

        Args:
            listener: A function that takes the new state. The asyncio client also accepts an async
                function.

        Example:
            ```python
            client.add_listener(lambda state: print("etcd is", state))
            ```
        """
        check_callback("listener", listener)
        self._monitor.listeners.append(listener)

    def remove_listener(self, listener: Callable[[ConnectionState], object]) -> None:
        """Stop calling a listener. Removing a function that is not a listener is not an error.

        Args:
            listener: The function that was passed to `add_listener`.
        """
        self._monitor.listeners = [each for each in self._monitor.listeners if each != listener]

    def ping(self, *, timeout: Duration | None = None) -> bool:
        """Check that the cluster has a quorum and accepts the client's credentials.

        The check is a linearizable read, and needs no permission for any key.

        Args:
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            Always `True`. A failed check raises an exception.

        Raises:
            ClientError: The cluster is unreachable, has no quorum or rejects the credentials.
        """
        try:
            self._calls.send(kv.get(self._view, "health", 0, False), timeout)
        except PermissionDenied:
            pass
        except ClientError as error:
            error.during("ping")
            raise
        return True

    # -- reading -----------------------------------------------------------------------------------

    def get(
        self,
        key: Text,
        *,
        revision: int = 0,
        serializable: bool = False,
        timeout: Duration | None = None,
    ) -> KeyValue[V] | None:
        """Read one key.

        Args:
            key: The key to read.
            revision: Read the store as of this revision. 0 reads the latest revision.
            serializable: Read from the contacted member's local state. A serializable read works
                without a quorum but may be stale. The default is a linearizable read.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The key with its value and metadata, or `None` if the key does not exist.

        Raises:
            Compacted: `revision` has been compacted.
            OutOfRange: `revision` is in the future.

        Example:
            ```python
            kv = client.get("greeting")
            if kv is not None:
                print(kv.value, kv.revision)
            ```
        """
        return self._calls.send(kv.get(self._view, key, revision, serializable), timeout)

    def range(
        self,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        limit: int = 0,
        revision: int = 0,
        sort: SortKey = "key",
        descending: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_revision: int = 0,
        max_revision: int = 0,
        min_create_revision: int = 0,
        max_create_revision: int = 0,
        serializable: bool = False,
        timeout: Duration | None = None,
    ) -> Page[V]:
        """Read a range of keys in a single request. For large ranges, use `scan`.

        Select the keys with either `prefix`, or `start` and `end`. Sorting by anything but the key,
        and filtering by revision, make the server read the whole range regardless of `limit`.

        Args:
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            start: Select a range that begins at this key (inclusive).
            end: End of the range (exclusive). Without `end`, the range has no upper bound.
            limit: Maximum number of keys to return. 0 means no limit.
            revision: Read the store as of this revision. 0 reads the latest revision.
            sort: The field to sort by: `"key"`, `"version"`, `"revision"`, `"create_revision"` or
                `"value"`.
            descending: Sort in descending order.
            keys_only: Omit the values.
            count_only: Return no keys, only their number in `Page.count`.
            min_revision: Omit keys last modified before this revision. 0 disables the filter.
            max_revision: Omit keys last modified after this revision. 0 disables the filter.
            min_create_revision: Omit keys created before this revision. 0 disables the filter.
            max_create_revision: Omit keys created after this revision. 0 disables the filter.
            serializable: Read from the contacted member's local state. A serializable read works
                without a quorum but may be stale. The default is a linearizable read.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The matching keys, as a sequence of `KeyValue`.

        Raises:
            Compacted: `revision` has been compacted.
            OutOfRange: `revision` is in the future.
            TypeError: The keys are not selected in exactly one way.

        Example:
            ```python
            page = client.range(prefix="users/", limit=10)
            print([kv.key for kv in page], page.count, page.more)
            ```
        """
        wanted = Get(
            prefix=prefix,
            start=start,
            end=end,
            limit=limit,
            revision=revision,
            sort=sort,
            descending=descending,
            keys_only=keys_only,
            count_only=count_only,
            min_revision=min_revision,
            max_revision=max_revision,
            min_create_revision=min_create_revision,
            max_create_revision=max_create_revision,
            serializable=serializable,
        )
        return self._calls.send(kv.page(self._view, wanted), timeout)

    def scan(
        self,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        revision: int = 0,
        keys_only: bool = False,
        serializable: bool = False,
        timeout: Duration | None = None,
    ) -> Iterator[KeyValue[V]]:
        """Iterate over a range of any size, with automatic pagination.

        The keys are fetched in pages of about 1 MiB, all at the same revision, so the result is a
        consistent snapshot. Select the keys with either `prefix`, or `start` and `end`.

        Args:
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            start: Select a range that begins at this key (inclusive).
            end: End of the range (exclusive). Without `end`, the range has no upper bound.
            revision: Read the store as of this revision. 0 reads the latest revision.
            keys_only: Omit the values.
            serializable: Read from the contacted member's local state. A serializable read works
                without a quorum but may be stale. The default is a linearizable read.
            timeout: Time limit for each page, in seconds. `None` uses the client's timeout.

        Returns:
            An iterator over the keys, in key order.

        Raises:
            Compacted: The revision being read was compacted before or during the scan.
            OutOfRange: `revision` is in the future.
            TypeError: The keys are not selected in exactly one way.

        Example:
            ```python
            for kv in client.scan(prefix="users/"):
                print(kv.key, kv.value)
            ```
        """
        wanted = Get(
            prefix=prefix,
            start=start,
            end=end,
            revision=revision,
            keys_only=keys_only,
            serializable=serializable,
        )
        return self._pages(Scan(self._view, wanted), timeout)

    def _pages(self, scan: Scan[V], timeout: Duration | None) -> Iterator[KeyValue[V]]:
        while scan.call is not None:
            page = self._calls.send(scan.call, timeout)
            scan.received(page)
            yield from page

    def history(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        limit: int | None = None,
        timeout: Duration | None = None,
    ) -> list[Change[V]]:
        """List the past changes of a key or a prefix, with the time and the user of each.

        The list reaches back to the last compaction. It also has the last earlier write of each key
        that existed then.

        Args:
            key: The key whose changes to list.
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            limit: List only the changes of this many revisions.
            timeout: Time limit for each page, in seconds. `None` uses the client's timeout.

        Returns:
            The changes, newest first. The changes of one revision are in key order.

        Raises:
            Unimplemented: The member is etcd, or petcd before 0.8.0.
            TypeError: The keys are not selected in exactly one way.
        """
        pages = HistoryPages(self._view, key, prefix, limit)
        while pages.call is not None:
            pages.received(self._calls.send(pages.call, timeout))
        return pages.changes()

    def children(
        self,
        prefix: Text = "",
        *,
        separator: Text = "/",
        limit: int = 0,
        cursor: bytes | None = None,
        timeout: Duration | None = None,
    ) -> Children[V]:
        """List the keys and folders directly below a prefix, like a directory listing.

        A folder is a group of keys that share a prefix ending in `separator`. The keys in a folder
        are counted but not fetched, so large folders do not slow the listing down. A listing can
        take several requests and is not a consistent snapshot.

        Args:
            prefix: The prefix to list. Include the trailing separator, as in `"shop/"`.
            separator: The string that separates the levels of a key.
            limit: Maximum number of children to return. 0 means no limit.
            cursor: The `cursor` of the previous result, to fetch the next page.
            timeout: Time limit for each request, in seconds. `None` uses the client's timeout.

        Returns:
            The keys and folders, in key order, with the number of keys in each folder.

        Raises:
            InvalidArgument: `separator` is empty or ends in byte 0xff, or `limit` is negative.

        Example:
            ```python
            for child in client.children("shop/"):
                print(child.name, child.is_folder, child.count)
            ```
        """
        listing = Listing(self._view, prefix, separator=separator, limit=limit, cursor=cursor)
        while listing.call is not None:
            listing.received(self._calls.send(listing.call, timeout))
        return listing.children

    # -- writing -----------------------------------------------------------------------------------

    def put(
        self,
        key: Text,
        value: V | Text | EllipsisType = ...,
        *,
        lease: HasId | int | None = None,
        ttl: Duration | None = None,
        keep_lease: bool = False,
        previous: bool = False,
        timeout: Duration | None = None,
    ) -> PutResult[V]:
        """Write a key. When the call returns, the write is durable on a majority of members.

        Args:
            key: The key to write.
            value: The value, which the client's codec encodes. Omit it to change only the key's
                lease.
            lease: A lease or lease ID to attach the key to. The key is deleted when the lease
                expires. `None` detaches the key from its current lease, unless `keep_lease` is set.
            ttl: Delete the key after this many seconds, rounded up to a whole number. The key is
                attached to a new lease that is not renewed. The server may grant a longer TTL.
            keep_lease: Keep the key's current lease. The key must already exist.
            previous: Also return the key as it was before the write.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The revision of the write and, if requested, the previous key-value pair.

        Raises:
            NotFound: The lease does not exist.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
            TypeError: More than one of `lease`, `ttl` and `keep_lease` is given, or none of them
                and no `value`.

        Example:
            ```python
            result = client.put("greeting", "hello")
            print(result.revision)
            ```
        """
        if ttl is not None:
            if lease is not None or keep_lease:
                raise TypeError("pass only one of lease=, ttl= and keep_lease=")
            until = self._calls.deadline(timeout)
            lease = self._leases.grant_for_key(ttl, until)
            timeout = until - self._calls.channel.io.now()
        if value is ... or keep_lease or previous:
            wanted = Put(key, value, lease=lease, keep_lease=keep_lease, previous=previous)
            call = kv.put(self._view, wanted)
        else:
            call = kv.put_value(self._view, key, value, lease)
        return self._calls.send(call, timeout)

    def create(
        self,
        key: Text,
        value: V | Text,
        *,
        lease: HasId | int | None = None,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Atomically write a key only if it does not exist.

        Args:
            key: The key to create.
            value: The value, which the client's codec encodes.
            lease: A lease or lease ID to attach the key to.
            ttl: Delete the new key after this many seconds, rounded up to a whole number. An
                existing key keeps its TTL.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            `True` if the key was created, `False` if it already existed and nothing changed.

        Raises:
            NotFound: The lease does not exist.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
            TypeError: Both `lease` and `ttl` are given.
        """
        if ttl is None:
            call = txn.create(self._view, Put(key, value, lease=lease))
            return self._calls.send(call, timeout)
        if lease is not None:
            raise TypeError("pass only one of lease= and ttl=")
        until, now = self._calls.deadline(timeout), self._calls.channel.io.now
        lease = self._leases.grant_for_key(ttl, until)
        if self.create(key, value, lease=lease, timeout=until - now()):
            return True
        with suppress(ClientError):  # A caller that polls must not accumulate leases.
            self._calls.retry(revoke(lease), until)
        return False

    def replace(
        self,
        key: Text,
        value: V | Text,
        *,
        revision: int,
        lease: HasId | int | None = None,
        keep_lease: bool = False,
        timeout: Duration | None = None,
    ) -> bool:
        """Compare-and-swap: write a key only if it has not been modified since `revision`.

        Args:
            key: The key to write.
            value: The new value, which the client's codec encodes.
            revision: The key's expected modification revision, from `KeyValue.revision`.
            lease: A lease or lease ID to attach the key to. `None` detaches the key from its
                current lease, unless `keep_lease` is set.
            keep_lease: Keep the key's current lease.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            `True` if the key was written. `False` if it was modified or deleted in the meantime;
            read it again and retry.

        Raises:
            NotFound: The lease does not exist.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
            TypeError: `revision` is less than 1.

        Example:
            ```python
            while True:
                kv = client.get("stock")
                if client.replace("stock", str(int(kv.value) - 1), revision=kv.revision):
                    break
            ```
        """
        wanted = Put(key, value, lease=lease, keep_lease=keep_lease)
        return self._calls.send(txn.replace(self._view, wanted, revision), timeout)

    def delete(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        previous: bool = False,
        timeout: Duration | None = None,
    ) -> DeleteResult[V]:
        """Delete a key or a range of keys. Deleting a key that does not exist is not an error.

        Select the keys with one of `key`, `prefix`, or `start` and `end`.

        Args:
            key: The key to delete.
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            start: Select a range that begins at this key (inclusive), which must not be empty.
            end: End of the range (exclusive). Without `end`, the range has no upper bound.
            previous: Also return the deleted key-value pairs.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The number of deleted keys, the store's revision and, if requested, the deleted pairs.

        Raises:
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
            InvalidArgument: `key` is empty, or a range has no `start`.
            TypeError: The keys are not selected in exactly one way.

        Example:
            ```python
            result = client.delete(prefix="users/")
            print(result.deleted)
            ```
        """
        wanted = Delete(key, prefix=prefix, start=start, end=end, previous=previous)
        return self._calls.send(kv.delete(self._view, wanted), timeout)

    def transaction(
        self,
        when: Sequence[Comparison] = (),
        then: Sequence[Operation] = (),
        otherwise: Sequence[Operation] = (),
        *,
        timeout: Duration | None = None,
    ) -> TransactionResult[V]:
        """Atomically evaluate conditions and run one of two lists of operations.

        A branch may write each key only once. By default, the server accepts at most 128 operations
        per transaction (`--max-txn-ops`).

        Args:
            when: Conditions, built by comparing the properties of `petcd.Key`.
            then: The `Get`, `Put`, `Delete` and `Txn` operations to run if all conditions hold.
            otherwise: The operations to run if any condition fails.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            Which branch ran, and the result of each of its operations. The result is truthy if
            the `then` branch ran.

        Raises:
            InvalidArgument: A branch writes a key twice, or there are too many operations.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.

        Example:
            ```python
            result = client.transaction(
                when=[petcd.Key("stock").value == "3", petcd.Key("sold").version == 0],
                then=[petcd.Put("stock", "2")],
                otherwise=[petcd.Get("stock")],
            )
            if not result.succeeded:
                print(result.responses[0].value)
            ```
        """
        wanted = Txn(when, then, otherwise)
        return self._calls.send(txn.transaction(self._view, wanted), timeout)

    def compact(
        self, revision: int, *, physical: bool = False, timeout: Duration | None = None
    ) -> None:
        """Discard all key history before `revision`, to free space.

        Compaction affects the whole cluster, regardless of the client's namespace.

        Args:
            revision: The oldest revision to keep.
            physical: Wait until the contacted member has removed the history from its database.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Raises:
            Compacted: `revision` has already been compacted.
            OutOfRange: `revision` is in the future.
        """
        self._calls.send(kv.compact(revision, physical), timeout)

    # -- leases ------------------------------------------------------------------------------------

    def lease(
        self,
        ttl: Duration,
        *,
        on_lost: Callable[[Lease], object] | None = None,
        renew: bool = True,
        timeout: Duration | None = None,
    ) -> Lease:
        """Grant a lease and keep it alive in the background.

        Keys attached to the lease are deleted when it expires or is revoked, so they disappear at
        most `ttl` seconds after this process dies. Used as a context manager, the lease is revoked
        when the block exits.

        Args:
            ttl: Time to live in seconds, rounded up to a whole number. The server may grant a
                longer TTL.
            on_lost: A function that is called once, with the lease as its argument, if the lease is
                lost. A lease is lost if no renewal succeeds for `ttl` seconds, or if another client
                revokes it. The lease's keys may already be deleted when the function runs. It is
                not called if `renew` is false. The asyncio client also accepts an async function.
            renew: Renew the lease automatically. If false, the lease expires after `ttl` seconds
                unless you call its `renew()` method.
            timeout: Time limit in seconds. `None` uses the client's timeout.

        Returns:
            The lease. Its `lost` property and `remaining()` method report its state at any time.

        Raises:
            InvalidArgument: `ttl` is not greater than 0.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.

        Example:
            ```python
            with client.lease(10) as lease:
                client.put("workers/7", "alive", lease=lease)

            lease = client.lease(60, renew=False)
            client.put("session", "expires in a minute", lease=lease)
            ```
        """
        if on_lost is not None and not renew:
            text = "on_lost is never called with renew=False; remove it, and read `lost` instead"
            warn(text, DeprecationWarning, stacklevel=2)
        return self._leases.grant(ttl, on_lost, renew, timeout)

    # -- watches -----------------------------------------------------------------------------------

    def watch(
        self,
        key: Text | None = None,
        *,
        prefix: Text | None = None,
        start: Text | None = None,
        end: Text | None = None,
        revision: int = 0,
        previous: bool = False,
        only: Literal["put", "delete"] | None = None,
        compacted: Literal["raise", "relist"] = "raise",
    ) -> Watch[Event[V]]:
        """Watch a key or a range of keys for changes.

        The watch resumes automatically after a lost connection or a failover, without missing or
        repeating an event. It runs until you cancel it, leave its `with` block or close the client.
        Select the keys with one of `key`, `prefix`, or `start` and `end`.

        Args:
            key: The key to watch.
            prefix: Select all keys that start with this prefix. `""` selects all keys.
            start: Select a range that begins at this key (inclusive).
            end: End of the range (exclusive). Without `end`, the range has no upper bound.
            revision: The first revision to report. With 0, the watch reports the changes made after
                its start. The blocking client starts the watch in this call. With the asyncio
                client, enter or start the watch, or read it immediately.
            previous: Include the previous key-value pair in each event.
            only: Report only `"put"` or only `"delete"` events.
            compacted: What to do if events that the watch still needs have been compacted.
                `"raise"` raises `Compacted`. `"relist"` delivers a `"reset"` event, then every
                existing key as a `"put"` event, and continues from there.

        Returns:
            An iterator of `Event` objects that is also a context manager.

        Raises:
            Compacted: On entering or iterating, if the required history has been compacted.
            PermissionDenied: On entering or iterating, if the user cannot read the keys.
            RuntimeError: On iterating, if the watch was not started and may have missed changes.
            TypeError: The keys are not selected in exactly one way.

        Example:
            ```python
            with client.watch(prefix="config/") as events:
                for event in events:
                    print(event.kind, event.key, event.value)
            ```
        """
        if compacted not in ("raise", "relist"):
            raise TypeError(f"compacted={compacted!r}: must be 'raise' or 'relist'")
        request = watch_message(
            self._view,
            key,
            prefix=prefix,
            start=start,
            end=end,
            revision=revision,
            previous=previous,
            only=only,
        )
        again = partial(reset, self._view) if compacted == "relist" else None
        what = f"watch {kv.shown(Get(key, prefix=prefix, start=start, end=end))}"
        watch = self._watches.open(request, partial(events, self._view), again, what)
        if not revision:
            watch._start_now(self._calls.timeout_s)
        return watch

    def _recipe_context(self) -> RecipeContext[V]:
        return RecipeContext(self, self._calls, self._view, self._leases)

    # -- administration ----------------------------------------------------------------------------

    @property
    def members(self) -> Members:
        """The membership API: list, add, remove, update and promote members."""
        return Members(self._calls)

    @property
    def leases(self) -> AllLeases:
        """The API for inspecting and revoking any lease in the cluster by ID."""
        return AllLeases(self._calls, self._view)

    @property
    def maintenance(self) -> Maintenance:
        """The maintenance API: status, alarms, snapshots, defragmentation, leadership transfer."""
        return Maintenance(self._calls)

    @property
    def users(self) -> Users:
        """The API for managing users, and for enabling and disabling authentication."""
        return Users(self._calls)

    @property
    def roles(self) -> Roles:
        """The API for managing roles and their permissions (RBAC)."""
        return Roles(self._calls)
