"""`Etcd3Client`, with the methods, parameters and results of python-etcd3 0.12."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, BinaryIO, Self

from petcd.client import methods
from petcd.client.settings import Tls
from petcd.client.transactions import HasId
from petcd.compat.etcd3 import etcdrpc
from petcd.compat.etcd3.arguments import (
    channel_options,
    check_optional,
    endpoint_of,
    to_bool,
    to_int,
    to_urls,
)
from petcd.compat.etcd3.connecting import Transport, translating
from petcd.compat.etcd3.events import Event, WatchResponse
from petcd.compat.etcd3.exceptions import WatchTimedOut
from petcd.compat.etcd3.leases import Lease
from petcd.compat.etcd3.locks import Lock
from petcd.compat.etcd3.members import Alarm as Alarm
from petcd.compat.etcd3.members import Member
from petcd.compat.etcd3.messages import from_wire, to_wire
from petcd.compat.etcd3.transactions import (
    BaseCompare,
    Delete,
    Operation,
    Put,
    Text,
    Transactions,
    Txn,
    to_bytes,
)
from petcd.compat.etcd3.utils import increment_last_byte, response_to_event_iterator
from petcd.compat.etcd3.watch import Callback, Watcher, WatchTimeout
from petcd.wire import cluster, kv, maintenance
from petcd.wire import lease as leases
from petcd.wire.codec import Message

_ORDERS = {None: 0, "ascend": kv.SortOrder.ASCEND, "descend": kv.SortOrder.DESCEND}
_TARGETS = {
    None: kv.SortTarget.KEY,
    "key": kv.SortTarget.KEY,
    "version": kv.SortTarget.VERSION,
    "create": kv.SortTarget.CREATE,
    "mod": kv.SortTarget.MOD,
    "value": kv.SortTarget.VALUE,
}
_ALARMS = {"none": maintenance.AlarmType.NONE, "no space": maintenance.AlarmType.NOSPACE}
Cancel = Callable[[], None]


class KVMetadata:
    """The metadata that is returned with a value.

    Attributes:
        key (bytes): The key.
        create_revision (int): The revision at which the key was created.
        mod_revision (int): The revision of the key's last modification.
        version (int): The number of writes since the key was created.
        lease_id (int): The ID of the key's lease, or 0 if it has none.
        response_header (ResponseHeader): The response's header, with the store's revision.
    """

    def __init__(
        self, keyvalue: etcdrpc.KeyValue | kv.KeyValue, header: etcdrpc.ResponseHeader
    ) -> None:
        self.key = keyvalue.key
        self.create_revision = keyvalue.create_revision
        self.mod_revision = keyvalue.mod_revision
        self.version = keyvalue.version
        self.lease_id = keyvalue.lease
        self.response_header = header


Pair = tuple[bytes, KVMetadata]


class Status:
    """The status of one member.

    Attributes:
        version (str): The etcd version that the member reports.
        db_size (int): The size of the database in bytes.
        leader (Member | None): The leader, or `None` if there is no leader.
        raft_index (int): The index of the last committed Raft entry.
        raft_term (int): The current Raft term.
    """

    def __init__(
        self, version: str, db_size: int, leader: Member | None, raft_index: int, raft_term: int
    ) -> None:
        self.version = version
        self.db_size = db_size
        self.leader = leader
        self.raft_index = raft_index
        self.raft_term = raft_term


class Etcd3Client:
    """A blocking client with the interface of python-etcd3.

    Keys and values are passed as `str` or `bytes`, and returned as `bytes`. A failed request raises
    a subclass of `Etcd3Exception`. Used as a context manager, the client is closed on exit.

    Args:
        host: The server's host name or IP address.
        port: The server's client port.
        ca_cert: Path of the CA certificate. Setting it enables TLS.
        cert_key: Path of the client's private key, for mutual TLS.
        cert_cert: Path of the client certificate, for mutual TLS.
        timeout: Time limit for each request, in seconds. With `None` there is no limit, but a
            request still fails if no member can be reached.
        user: User name, if authentication is enabled.
        password: The user's password.
        grpc_options: `(name, value)` pairs for message size limits, keepalive times, the server's
            name, the user agent and an HTTP proxy. Any other option is logged as ignored.
        endpoints: Several members to fail over between, instead of `host` and `port`. This is an
            extension to python-etcd3.

    Attributes:
        transactions (Transactions): Builds the comparisons and operations for `transaction`.
        timeout (float | None): The time limit for each request, which you can change.

    Raises:
        ValueError: The arguments are inconsistent, or a TLS file is unusable.
    """

    def __init__(
        self,
        host: str = "localhost",
        port: int = 2379,
        ca_cert: str | None = None,
        cert_key: str | None = None,
        cert_cert: str | None = None,
        timeout: float | None = None,
        user: str | None = None,
        password: str | None = None,
        grpc_options: object = None,
        *,
        endpoints: str | Sequence[str] | None = None,
    ) -> None:
        check_optional(
            {"ca_cert": ca_cert, "cert_key": cert_key, "cert_cert": cert_cert},
            {"user": user, "password": password, "endpoints": endpoints},
        )
        if (user is None) != (password is None):
            raise ValueError("user and password must be given together")
        if (cert_key is None) != (cert_cert is None) or (cert_cert and not ca_cert):
            raise ValueError("cert_key and cert_cert must be given together, and require ca_cert")
        tls = None
        if ca_cert is not None:
            tls = Tls(ca=ca_cert, cert=cert_cert or "", key=cert_key or "")
        self.timeout = timeout
        self.uses_secure_channel = tls is not None
        self.transactions = Transactions()
        self._transport = Transport(
            endpoints or endpoint_of(host, port),
            tls=tls,
            user=user,
            password=password,
            options=channel_options(grpc_options),
        )
        self.watcher = Watcher(self._transport.watches, timeout)

    def close(self) -> None:
        """Cancel all watches and close all connections."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *args: object) -> None:
        self.close()

    def _call[M: Message](self, path: bytes, request: Message, response: type[M]) -> M:
        return self._transport.call(path, request, response, self.timeout)

    # -- reading -----------------------------------------------------------------------------------

    def _range(
        self,
        key: Text,
        range_end: Text | None = None,
        *,
        limit: int | None = None,
        revision: int | None = None,
        sort_order: str | None = None,
        sort_target: str | None = "key",
        serializable: bool = False,
        keys_only: bool = False,
        count_only: bool | None = None,
        min_mod_revision: int | None = None,
        max_mod_revision: int | None = None,
        min_create_revision: int | None = None,
        max_create_revision: int | None = None,
    ) -> etcdrpc.RangeResponse:
        if sort_order not in list(_ORDERS):
            raise ValueError(f'unknown sort order: "{sort_order}"')
        if sort_target not in list(_TARGETS):
            raise ValueError(
                'sort_target must be one of "key", "version", "create", "mod", "value"'
            )
        request = kv.RangeRequest(
            key=to_bytes(key),
            range_end=b"" if range_end is None else to_bytes(range_end),
            limit=to_int("limit", limit),
            revision=to_int("revision", revision),
            sort_order=_ORDERS[sort_order],
            sort_target=_TARGETS[sort_target],
            serializable=to_bool("serializable", serializable),
            keys_only=to_bool("keys_only", keys_only),
            count_only=bool(count_only),
            min_mod_revision=to_int("min_mod_revision", min_mod_revision),
            max_mod_revision=to_int("max_mod_revision", max_mod_revision),
            min_create_revision=to_int("min_create_revision", min_create_revision),
            max_create_revision=to_int("max_create_revision", max_create_revision),
        )
        return from_wire(
            etcdrpc.RangeResponse, self._call(methods.RANGE, request, kv.RangeResponse)
        )

    def get_response(
        self, key: Text, serializable: bool = False, revision: int | None = None
    ) -> etcdrpc.RangeResponse:
        """Read one key and return the full response.

        Args:
            key: The key to read.
            serializable: Allow a possibly stale read from the member's local state.
            revision: Read the store as of this revision. `None` reads the latest revision.

        Returns:
            The server's `RangeResponse`.
        """
        return self._range(key, serializable=serializable, revision=revision)

    def get(self, key: Text, **kwargs: Any) -> Pair | tuple[None, None]:
        """Read one key.

        Args:
            key: The key to read.
            **kwargs: `serializable` and `revision`, as for `get_response`.

        Returns:
            `(value, metadata)`, or `(None, None)` if the key does not exist.
        """
        response = self.get_response(key, **kwargs)
        found = _key_values(response)
        return _pair(found[0], response.header) if found else (None, None)

    def get_prefix_response(self, key_prefix: Text, **kwargs: Any) -> etcdrpc.RangeResponse:
        """Read the keys with a prefix and return the full response.

        Args:
            key_prefix: The prefix of the keys.
            **kwargs: The range options that `get_prefix` lists.

        Returns:
            The server's `RangeResponse`.
        """
        if "key" in kwargs or "range_end" in kwargs:
            raise TypeError("Don't use key or range_end with prefix")
        return self._range(*_with_prefix(key_prefix), **kwargs)

    def get_prefix(self, key_prefix: Text, **kwargs: Any) -> Iterator[Pair]:
        """Read the keys with a prefix.

        Args:
            key_prefix: The prefix of the keys.
            **kwargs: Range options: `limit`, `revision`, `sort_order` (`"ascend"` or `"descend"`),
                `sort_target` (`"key"`, `"version"`, `"create"`, `"mod"` or `"value"`),
                `serializable`, `keys_only`, `count_only`, `min_mod_revision`, `max_mod_revision`,
                `min_create_revision` and `max_create_revision`.

        Returns:
            An iterator of `(value, metadata)` tuples.

        Raises:
            ValueError: `sort_order` or `sort_target` is unknown.
        """
        return _pairs(self.get_prefix_response(key_prefix, **kwargs))

    def get_range_response(
        self,
        range_start: Text,
        range_end: Text | None,
        sort_order: str | None = None,
        sort_target: str | None = "key",
        **kwargs: Any,
    ) -> etcdrpc.RangeResponse:
        """Read a range of keys and return the full response.

        Args:
            range_start: The first key of the range (inclusive).
            range_end: The end of the range (exclusive).
            sort_order: `"ascend"` or `"descend"`.
            sort_target: `"key"`, `"version"`, `"create"`, `"mod"` or `"value"`.
            **kwargs: The other range options that `get_prefix` lists.

        Returns:
            The server's `RangeResponse`.
        """
        return self._range(
            range_start, range_end, sort_order=sort_order, sort_target=sort_target, **kwargs
        )

    def get_range(self, range_start: Text, range_end: Text | None, **kwargs: Any) -> Iterator[Pair]:
        """Read a range of keys.

        Args:
            range_start: The first key of the range (inclusive).
            range_end: The end of the range (exclusive).
            **kwargs: The range options that `get_prefix` lists.

        Returns:
            An iterator of `(value, metadata)` tuples.
        """
        return _pairs(self.get_range_response(range_start, range_end, **kwargs))

    def get_all_response(
        self,
        sort_order: str | None = None,
        sort_target: str | None = "key",
        keys_only: bool = False,
        **kwargs: Any,
    ) -> etcdrpc.RangeResponse:
        """Read all keys and return the full response.

        Args:
            sort_order: `"ascend"` or `"descend"`.
            sort_target: `"key"`, `"version"`, `"create"`, `"mod"` or `"value"`.
            keys_only: Omit the values.
            **kwargs: The other range options that `get_prefix` lists.

        Returns:
            The server's `RangeResponse`.
        """
        kwargs.update(sort_order=sort_order, sort_target=sort_target, keys_only=keys_only)
        return self._range(b"\0", b"\0", **kwargs)

    def get_all(self, **kwargs: Any) -> Iterator[Pair]:
        """Read all keys.

        Args:
            **kwargs: The range options that `get_prefix` lists.

        Returns:
            An iterator of `(value, metadata)` tuples.
        """
        return _pairs(self.get_all_response(**kwargs))

    # -- writing -----------------------------------------------------------------------------------

    def put(
        self, key: Text, value: Text, lease: HasId | int | None = None, prev_kv: bool = False
    ) -> etcdrpc.PutResponse:
        """Write a key.

        Args:
            key: The key to write.
            value: The value.
            lease: A lease or lease ID to attach the key to.
            prev_kv: Include the previous key-value pair in the response.

        Returns:
            The server's `PutResponse`.
        """
        request = Put(key, value, lease, prev_kv).request()
        return from_wire(etcdrpc.PutResponse, self._call(methods.PUT, request, kv.PutResponse))

    def put_if_not_exists(self, key: Text, value: Text, lease: HasId | int | None = None) -> bool:
        """Atomically write a key only if it does not exist.

        Args:
            key: The key to create.
            value: The value.
            lease: A lease or lease ID to attach the key to.

        Returns:
            `True` if the key was created, `False` if it already existed.
        """
        absent = self.transactions.create(key) == 0
        return self.transaction([absent], [Put(key, value, lease)], [])[0]

    def replace(self, key: Text, initial_value: Text, new_value: Text) -> bool:
        """Compare-and-swap: write a key only if it has the expected value.

        Args:
            key: The key to write.
            initial_value: The expected current value.
            new_value: The value to write.

        Returns:
            `True` if the key was written.
        """
        same = self.transactions.value(key) == initial_value
        return self.transaction([same], [Put(key, new_value)], [])[0]

    def delete(
        self, key: Text, prev_kv: bool = False, return_response: bool = False
    ) -> bool | etcdrpc.DeleteRangeResponse:
        """Delete one key.

        Args:
            key: The key to delete.
            prev_kv: Include the deleted key-value pair in the response.
            return_response: Return the response instead of a boolean.

        Returns:
            Whether the key existed or, with `return_response`, the server's `DeleteRangeResponse`.
        """
        response = self._delete(Delete(key, prev_kv=prev_kv))
        return response if return_response else response.deleted >= 1

    def delete_prefix(self, prefix: Text) -> etcdrpc.DeleteRangeResponse:
        """Delete the keys with a prefix.

        Args:
            prefix: The prefix of the keys.

        Returns:
            The server's `DeleteRangeResponse`.

        Raises:
            IndexError: The prefix is empty.
        """
        return self._delete(Delete(*_with_prefix(prefix)))

    def _delete(self, wanted: Delete) -> etcdrpc.DeleteRangeResponse:
        response = self._call(methods.DELETE_RANGE, wanted.request(), kv.DeleteRangeResponse)
        return from_wire(etcdrpc.DeleteRangeResponse, response)

    def transaction(
        self,
        compare: Sequence[BaseCompare],
        success: Sequence[Operation] | None = None,
        failure: Sequence[Operation] | None = None,
    ) -> tuple[bool, list[Any]]:
        """Atomically evaluate comparisons and run one of two lists of operations.

        Args:
            compare: Comparisons, built with `self.transactions`.
            success: The operations to run if all comparisons hold.
            failure: The operations to run if any comparison fails.

        Returns:
            Whether all comparisons held, and a list with one result per operation: a list of
            `(value, metadata)` tuples for a get, and a `ResponseOp` for any other operation.

        Example:
            ```python
            succeeded, responses = etcd.transaction(
                compare=[etcd.transactions.value("stock") == "3"],
                success=[etcd.transactions.put("stock", "2")],
                failure=[etcd.transactions.get("stock")],
            )
            ```
        """
        request = Txn(list(compare), list(success or ()), list(failure or ())).request()
        response = self._call(methods.TXN, request, kv.TxnResponse)
        header = from_wire(etcdrpc.TxnResponse, response).header
        results = [
            from_wire(etcdrpc.ResponseOp, each)
            if each.response_range is None
            else [_pair(found, header) for found in each.response_range.kvs]
            for each in response.responses
        ]
        return response.succeeded, results

    def compact(self, revision: int, physical: bool = False) -> None:
        """Discard all key history before `revision`.

        Args:
            revision: The oldest revision to keep.
            physical: Wait until the contacted member has removed the history from its database.
        """
        request = kv.CompactionRequest(
            revision=to_int("revision", revision), physical=to_bool("physical", physical)
        )
        self._call(methods.COMPACT, request, kv.CompactionResponse)

    # -- watching ----------------------------------------------------------------------------------

    def add_watch_callback(self, key: Text, callback: Callback, *args: Any, **kwargs: Any) -> int:
        """Watch a key and pass each response to a callback.

        All callbacks of a client run on one background thread, in the order of their responses. A
        callback that blocks delays the other callbacks, and a callback's exception is logged.

        Args:
            key: The key to watch.
            callback: Called with each `WatchResponse`, and with the exception if the watch fails.
            *args: `range_end`, `start_revision`, `progress_notify`, `filters` and `prev_kv`.
            **kwargs: The watch options that `watch` lists.

        Returns:
            The watch ID, for `cancel_watch`.

        Raises:
            WatchTimedOut: The watch was not created within the client's timeout.
        """
        return self.watcher.add_callback(key, callback, *args, **kwargs)

    def add_watch_prefix_callback(self, key_prefix: Text, callback: Callback, **kwargs: Any) -> int:
        """Watch the keys with a prefix and pass each response to a callback.

        All callbacks of a client run on one background thread, in the order of their responses.

        Args:
            key_prefix: The prefix of the keys.
            callback: Called with each `WatchResponse`, and with the exception if the watch fails.
            **kwargs: The watch options that `watch` lists, except `range_end`.

        Returns:
            The watch ID, for `cancel_watch`.

        Raises:
            WatchTimedOut: The watch was not created within the client's timeout.
        """
        return self.add_watch_callback(key_prefix, callback, **_prefixed(key_prefix, kwargs))

    def watch_response(self, key: Text, **kwargs: Any) -> tuple[Iterator[WatchResponse], Cancel]:
        """Watch a key and iterate over whole responses.

        Args:
            key: The key to watch.
            **kwargs: The watch options that `watch` lists.

        Returns:
            An iterator of `WatchResponse`, and a function that cancels the watch.
        """
        number, active = self.watcher.begin(key, **kwargs)
        return iter(active), lambda: self.cancel_watch(number)

    def watch(self, key: Text, **kwargs: Any) -> tuple[Iterator[Event], Cancel]:
        """Watch a key. The watch resumes automatically after a lost connection.

        Args:
            key: The key to watch.
            **kwargs: Watch options: `range_end`, `start_revision`, `filters` (a list of
                `etcdrpc.FilterType` values), `prev_kv`, and `progress_notify`, with which
                callbacks and iterators of responses also receive responses without events.

        Returns:
            An iterator of `PutEvent` and `DeleteEvent`, and a function that cancels the watch.

        Raises:
            WatchTimedOut: The watch was not created within the client's timeout.
            RevisionCompactedError: While iterating, if the required history has been compacted.

        Example:
            ```python
            events, cancel = etcd.watch("color")
            etcd.put("color", "blue")
            print(next(events).value)
            cancel()
            ```
        """
        responses, cancel = self.watch_response(key, **kwargs)
        return response_to_event_iterator(responses), cancel

    def watch_prefix_response(
        self, key_prefix: Text, **kwargs: Any
    ) -> tuple[Iterator[WatchResponse], Cancel]:
        """Watch the keys with a prefix and iterate over whole responses.

        Args:
            key_prefix: The prefix of the keys.
            **kwargs: The watch options that `watch` lists, except `range_end`.

        Returns:
            An iterator of `WatchResponse`, and a function that cancels the watch.
        """
        return self.watch_response(key_prefix, **_prefixed(key_prefix, kwargs))

    def watch_prefix(self, key_prefix: Text, **kwargs: Any) -> tuple[Iterator[Event], Cancel]:
        """Watch the keys with a prefix.

        Args:
            key_prefix: The prefix of the keys.
            **kwargs: The watch options that `watch` lists, except `range_end`.

        Returns:
            An iterator of `PutEvent` and `DeleteEvent`, and a function that cancels the watch.
        """
        return self.watch(key_prefix, **_prefixed(key_prefix, kwargs))

    def watch_once_response(
        self, key: Text, timeout: float | None = None, **kwargs: Any
    ) -> WatchResponse:
        """Wait for the next change to a key and return the whole response.

        Args:
            key: The key to watch.
            timeout: Seconds to wait. `None` waits forever.
            **kwargs: The watch options that `watch` lists.

        Returns:
            The first `WatchResponse`.

        Raises:
            WatchTimedOut: No event arrived in time.
        """
        number, active = self.watcher.begin(key, **kwargs)
        try:
            with WatchTimeout(active.watch, timeout):
                for response in active:
                    return response
            raise WatchTimedOut()
        finally:
            self.cancel_watch(number)

    def watch_once(self, key: Text, timeout: float | None = None, **kwargs: Any) -> Event:
        """Wait for the next change to a key.

        Args:
            key: The key to watch.
            timeout: Seconds to wait. `None` waits forever.
            **kwargs: The watch options that `watch` lists.

        Returns:
            The first event.

        Raises:
            WatchTimedOut: No event arrived in time.
        """
        kwargs["progress_notify"] = False  # A progress notification has no event to return.
        return self.watch_once_response(key, timeout, **kwargs).events[0]

    def watch_prefix_once_response(
        self, key_prefix: Text, timeout: float | None = None, **kwargs: Any
    ) -> WatchResponse:
        """Wait for the next change to any key with a prefix and return the whole response.

        Args:
            key_prefix: The prefix of the keys.
            timeout: Seconds to wait. `None` waits forever.
            **kwargs: The watch options that `watch` lists, except `range_end`.

        Returns:
            The first `WatchResponse`.

        Raises:
            WatchTimedOut: No event arrived in time.
        """
        return self.watch_once_response(key_prefix, timeout, **_prefixed(key_prefix, kwargs))

    def watch_prefix_once(
        self, key_prefix: Text, timeout: float | None = None, **kwargs: Any
    ) -> Event:
        """Wait for the next change to any key with a prefix.

        Args:
            key_prefix: The prefix of the keys.
            timeout: Seconds to wait. `None` waits forever.
            **kwargs: The watch options that `watch` lists, except `range_end`.

        Returns:
            The first event.

        Raises:
            WatchTimedOut: No event arrived in time.
        """
        return self.watch_once(key_prefix, timeout, **_prefixed(key_prefix, kwargs))

    def cancel_watch(self, watch_id: int) -> None:
        """Cancel a watch. Does nothing if the watch was already cancelled.

        Args:
            watch_id: The ID that `add_watch_callback` or `add_watch_prefix_callback` returned.
        """
        self.watcher.cancel(watch_id)

    # -- leases and locks --------------------------------------------------------------------------

    def lease(self, ttl: int, lease_id: int | None = None) -> Lease:
        """Grant a lease. The lease is not renewed automatically: call its `refresh` method.

        Args:
            ttl: Time to live in seconds.
            lease_id: The ID to request. With `None`, the server chooses the ID.

        Returns:
            The new lease.
        """
        request = leases.LeaseGrantRequest(TTL=to_int("ttl", ttl), ID=to_int("lease_id", lease_id))
        response = self._call(methods.LEASE_GRANT, request, leases.LeaseGrantResponse)
        return Lease(response.ID, response.TTL, etcd_client=self)

    def revoke_lease(self, lease_id: int) -> None:
        """Revoke a lease and delete the keys attached to it.

        Args:
            lease_id: The lease ID.
        """
        request = leases.LeaseRevokeRequest(ID=to_int("lease_id", lease_id))
        self._call(methods.LEASE_REVOKE, request, leases.LeaseRevokeResponse)

    def refresh_lease(self, lease_id: int) -> Iterator[etcdrpc.LeaseKeepAliveResponse]:
        """Renew a lease once. The request is sent only when you iterate over the result.

        Args:
            lease_id: The lease ID.

        Yields:
            One `LeaseKeepAliveResponse`. Its `TTL` is 0 if the lease has expired.
        """
        request = leases.LeaseKeepAliveRequest(ID=to_int("lease_id", lease_id))
        # A stream with one request and one response is a unary call on the wire.
        response = self._call(methods.LEASE_KEEP_ALIVE, request, leases.LeaseKeepAliveResponse)
        yield from_wire(etcdrpc.LeaseKeepAliveResponse, response)

    def get_lease_info(self, lease_id: int) -> etcdrpc.LeaseTimeToLiveResponse:
        """Get a lease's remaining time to live and its keys.

        Args:
            lease_id: The lease ID.

        Returns:
            The server's `LeaseTimeToLiveResponse`. Its `TTL` is -1 if the lease has expired.
        """
        request = leases.LeaseTimeToLiveRequest(ID=to_int("lease_id", lease_id), keys=True)
        response = self._call(methods.LEASE_TIME_TO_LIVE, request, leases.LeaseTimeToLiveResponse)
        return from_wire(etcdrpc.LeaseTimeToLiveResponse, response)

    def lock(self, name: str, ttl: int = 60) -> Lock:
        """Create a distributed lock that is compatible with python-etcd3's locks.

        Args:
            name: The lock's name. Its key is `/locks/` followed by the name.
            ttl: Seconds after which the acquired lock expires, unless it is refreshed.

        Returns:
            A lock that has not been acquired yet.
        """
        return Lock(name, ttl=ttl, etcd_client=self)

    # -- the cluster -------------------------------------------------------------------------------

    @property
    def members(self) -> Iterator[Member]:
        """An iterator over the members of the cluster. Each access makes a request."""
        response = self._call(
            methods.MEMBER_LIST,
            cluster.MemberListRequest(),
            cluster.MemberListResponse,
        )
        return (self._member(each) for each in response.members)

    def _member(self, known: cluster.Member) -> Member:
        return Member(known.ID, known.name, known.peerURLs, known.clientURLs, etcd_client=self)

    def add_member(self, urls: Sequence[str]) -> Member:
        """Add a member to the cluster.

        Args:
            urls: The new member's peer URLs.

        Returns:
            The new member, with its assigned ID.
        """
        request = cluster.MemberAddRequest(peerURLs=to_urls("urls", urls))
        response = self._call(methods.MEMBER_ADD, request, cluster.MemberAddResponse)
        return self._member(response.member or cluster.Member())

    def remove_member(self, member_id: int) -> None:
        """Remove a member from the cluster.

        Args:
            member_id: The ID of the member.
        """
        request = cluster.MemberRemoveRequest(ID=to_int("member_id", member_id))
        self._call(methods.MEMBER_REMOVE, request, cluster.MemberRemoveResponse)

    def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Replace a member's peer URLs.

        Args:
            member_id: The ID of the member.
            peer_urls: The new peer URLs.
        """
        request = cluster.MemberUpdateRequest(
            ID=to_int("member_id", member_id), peerURLs=to_urls("peer_urls", peer_urls)
        )
        self._call(methods.MEMBER_UPDATE, request, cluster.MemberUpdateResponse)

    def status(self) -> Status:
        """Return the status of the member that the client is connected to."""
        response = self._call(
            methods.STATUS, maintenance.StatusRequest(), maintenance.StatusResponse
        )
        leaders = [member for member in self.members if member.id == response.leader]
        leader = leaders[0] if leaders else None
        return Status(
            response.version, response.dbSize, leader, response.raftIndex, response.raftTerm
        )

    def defragment(self) -> None:
        """Defragment the database of the member that the client is connected to."""
        self._call(
            methods.DEFRAGMENT, maintenance.DefragmentRequest(), maintenance.DefragmentResponse
        )

    def hash(self) -> int:
        """Return a hash of the keys and their history on the member that the client is connected
        to."""
        request = maintenance.HashKVRequest()
        response = self._call(methods.HASH_KV, request, maintenance.HashKVResponse)
        return response.hash

    def _alarms(self, action: int, member_id: int, alarm_type: str) -> list[Alarm]:
        if alarm_type not in list(_ALARMS):
            raise ValueError(f"Unknown alarm type: {alarm_type}")
        request = maintenance.AlarmRequest(
            action=action, memberID=to_int("member_id", member_id), alarm=_ALARMS[alarm_type]
        )
        response = self._call(methods.ALARM, request, maintenance.AlarmResponse)
        return [Alarm(each.alarm, each.memberID) for each in response.alarms]

    def create_alarm(self, member_id: int = 0) -> list[Alarm]:
        """Raise a `NOSPACE` alarm, which makes the cluster reject writes.

        Args:
            member_id: The ID of the member that the alarm is about. 0 means the whole cluster.

        Returns:
            The alarms that were raised.
        """
        return self._alarms(maintenance.AlarmAction.ACTIVATE, member_id, "no space")

    def list_alarms(self, member_id: int = 0, alarm_type: str = "none") -> Iterator[Alarm]:
        """List the active alarms.

        Args:
            member_id: Sent in the request, but the server ignores it and lists all members' alarms.
            alarm_type: `"no space"` for `NOSPACE` alarms only, or `"none"` for all alarms.

        Returns:
            An iterator over the alarms.

        Raises:
            ValueError: `alarm_type` is unknown.
        """
        return (each for each in self._alarms(maintenance.AlarmAction.GET, member_id, alarm_type))

    def disarm_alarm(self, member_id: int = 0) -> list[Alarm]:
        """Clear a `NOSPACE` alarm.

        Args:
            member_id: The member ID that the alarm was raised with.

        Returns:
            The alarms that were cleared.
        """
        return self._alarms(maintenance.AlarmAction.DEACTIVATE, member_id, "no space")

    def snapshot(self, file_obj: BinaryIO) -> None:
        """Save a snapshot of the database of the member that the client is connected to.

        The client's timeout applies to each chunk, not to the whole snapshot.

        Args:
            file_obj: A file that is open for writing in binary mode.
        """
        channel = self._transport.channel
        until = None if self.timeout is None else channel.io.now() + self.timeout
        with translating():
            stream = channel.stream(methods.SNAPSHOT, until=until)
            try:
                stream.send(maintenance.SnapshotRequest().encode(), last=True)
                while (message := stream.receive(self.timeout)) is not None:
                    file_obj.write(maintenance.SnapshotResponse.decode(message).blob)
            finally:
                stream.cancel()


def client(
    host: str = "localhost",
    port: int = 2379,
    ca_cert: str | None = None,
    cert_key: str | None = None,
    cert_cert: str | None = None,
    timeout: float | None = None,
    user: str | None = None,
    password: str | None = None,
    grpc_options: object = None,
    *,
    endpoints: str | Sequence[str] | None = None,
) -> Etcd3Client:
    """Create an `Etcd3Client`. It connects on the first request.

    Args:
        host: The server's host name or IP address.
        port: The server's client port.
        ca_cert: Path of the CA certificate. Setting it enables TLS.
        cert_key: Path of the client's private key, for mutual TLS.
        cert_cert: Path of the client certificate, for mutual TLS.
        timeout: Time limit for each request, in seconds. With `None` there is no limit, but a
            request still fails if no member can be reached.
        user: User name, if authentication is enabled.
        password: The user's password.
        grpc_options: `(name, value)` pairs for message size limits, keepalive times, the server's
            name, the user agent and an HTTP proxy. Any other option is logged as ignored.
        endpoints: Several members to fail over between, instead of `host` and `port`. This is an
            extension to python-etcd3.

    Returns:
        The new client.

    Raises:
        ValueError: The arguments are inconsistent, or a TLS file is unusable.
    """
    return Etcd3Client(
        host,
        port,
        ca_cert,
        cert_key,
        cert_cert,
        timeout,
        user,
        password,
        grpc_options,
        endpoints=endpoints,
    )


def _with_prefix(prefix: Text) -> tuple[bytes, bytes]:
    """Return the key and range end that select all keys with a prefix. Raises IndexError."""
    key = to_bytes(prefix)
    return key, increment_last_byte(key)


def _prefixed(prefix: Text, options: dict[str, Any]) -> dict[str, Any]:
    """Return the watch options with the range end of a prefix. Raises IndexError or TypeError."""
    _, end = _with_prefix(prefix)
    if options.get("range_end") is not None:
        raise TypeError("range_end cannot be combined with a prefix; use a method without 'prefix'")
    return {**options, "range_end": end}


def _key_values(response: Any) -> Sequence[kv.KeyValue]:
    """Return `response.kvs` without the cost of wrappers. A subclass may supply any response."""
    source = to_wire(response) if isinstance(response, etcdrpc.RangeResponse) else response
    found: Sequence[kv.KeyValue] = source.kvs
    return found


def _pair(found: kv.KeyValue, header: etcdrpc.ResponseHeader) -> Pair:
    return found.value, KVMetadata(found, header)


def _pairs(response: etcdrpc.RangeResponse) -> Iterator[Pair]:
    found, header = _key_values(response), response.header
    return ((each.value, KVMetadata(each, header)) for each in found)
