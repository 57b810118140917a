"""`Etcd3Client`, with the methods, parameters and results of python-etcd3 0.12."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import Any, BinaryIO, Self

from petcd.client import methods
from petcd.client.blocking.renewer import renew_once
from petcd.client.errors import NotFound
from petcd.client.ranges import prefix_end
from petcd.client.settings import Tls
from petcd.client.transactions import HasId
from petcd.compat.etcd3.connecting import Transport, translating
from petcd.compat.etcd3.events import Event, WatchResponse
from petcd.compat.etcd3.exceptions import WatchTimedOut
from petcd.compat.etcd3.leases import Lease
from petcd.compat.etcd3.locks import Lock
from petcd.compat.etcd3.members import Alarm as Alarm
from petcd.compat.etcd3.members import Member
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
from petcd.compat.etcd3.watching import Callback, Watcher, WatchTimeout
from petcd.wire import cluster, kv, maintenance
from petcd.wire import lease as leases
from petcd.wire.header import ResponseHeader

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
    """What comes with a value."""

    def __init__(self, keyvalue: kv.KeyValue, header: ResponseHeader | None) -> None:
        self.key = keyvalue.key
        self.create_revision = keyvalue.create_revision
        self.mod_revision = keyvalue.mod_revision
        self.version = keyvalue.version
        self.lease_id = keyvalue.lease
        self.response_header = header


Pair = tuple[bytes, KVMetadata]


class Status:
    """State of a member; `leader` is None while there is none."""

    def __init__(self, response: maintenance.StatusResponse, leader: Member | None) -> None:
        self.version = response.version
        self.db_size = response.dbSize
        self.leader = leader
        self.raft_index = response.raftIndex
        self.raft_term = response.raftTerm


class Etcd3Client:
    """A client. `timeout` is in seconds for each call, None for ever; where no member can be
    reached calls fail all the same. `endpoints`, which python-etcd3 has not, names several members
    in place of `host` and `port`; `grpc_options` are ignored.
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
        """Raises ValueError for what does not fit together and for files that cannot be used."""
        if (user is None) != (password is None):
            raise ValueError("user and password are given together or not at all")
        if (cert_key is None) != (cert_cert is None) or (cert_cert and not ca_cert):
            raise ValueError("cert_key and cert_cert are given together, and with ca_cert")
        tls = None
        if ca_cert is not None:
            tls = Tls(ca=ca_cert, cert=cert_cert or "", key=cert_key or "")
        bracketed = f"[{host}]" if ":" in host and not host.startswith("[") else host
        self.timeout = timeout
        self.uses_secure_channel = tls is not None
        self.transactions = Transactions()
        self._transport = Transport(
            endpoints or f"{bracketed}:{port}",
            tls=tls,
            user=user,
            password=password,
            timeout=timeout,
        )
        self._watcher = Watcher(self._transport.watches, timeout)

    def close(self) -> None:
        """End all watches and connections."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()

    # -- reading -----------------------------------------------------------------------------------

    def _range(
        self,
        key: Text,
        range_end: Text = b"",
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
    ) -> kv.RangeResponse:
        if sort_order not in _ORDERS:
            raise ValueError(f'unknown sort order: "{sort_order}"')
        if sort_target not in _TARGETS:
            raise ValueError(
                'sort_target must be one of "key", "version", "create", "mod", "value"'
            )
        request = kv.RangeRequest(
            key=to_bytes(key),
            range_end=to_bytes(range_end),
            limit=limit or 0,
            revision=revision or 0,
            sort_order=_ORDERS[sort_order],
            sort_target=_TARGETS[sort_target],
            serializable=serializable,
            keys_only=keys_only,
            count_only=bool(count_only),
            min_mod_revision=min_mod_revision or 0,
            max_mod_revision=max_mod_revision or 0,
            min_create_revision=min_create_revision or 0,
            max_create_revision=max_create_revision or 0,
        )
        return self._transport.call(methods.RANGE, request, kv.RangeResponse)

    def get_response(
        self, key: Text, serializable: bool = False, revision: int | None = None
    ) -> kv.RangeResponse:
        """The whole answer for a key."""
        return self._range(key, serializable=serializable, revision=revision)

    def get(self, key: Text, **kwargs: Any) -> Pair | tuple[None, None]:
        """Value and metadata of a key, `(None, None)` where there is none."""
        response = self.get_response(key, **kwargs)
        return _pair(response, response.kvs[0]) if response.kvs else (None, None)

    def get_prefix_response(self, key_prefix: Text, **kwargs: Any) -> kv.RangeResponse:
        """The whole answer for the keys with a prefix."""
        if "key" in kwargs or "range_end" in kwargs:
            raise TypeError("Don't use key or range_end with prefix")
        return self._range(*_with_prefix(key_prefix), **kwargs)

    def get_prefix(self, key_prefix: Text, **kwargs: Any) -> Iterator[Pair]:
        """Values and metadata of the keys with a prefix."""
        return _pairs(self.get_prefix_response(key_prefix, **kwargs))

    def get_range_response(
        self, range_start: Text, range_end: Text, **kwargs: Any
    ) -> kv.RangeResponse:
        """The whole answer for keys from one up to, but not including, another."""
        return self._range(range_start, range_end, **kwargs)

    def get_range(self, range_start: Text, range_end: Text, **kwargs: Any) -> Iterator[Pair]:
        """Values and metadata of keys from one up to, but not including, another."""
        return _pairs(self.get_range_response(range_start, range_end, **kwargs))

    def get_all_response(self, **kwargs: Any) -> kv.RangeResponse:
        """The whole answer for all keys."""
        return self._range(b"\0", b"\0", **kwargs)

    def get_all(self, **kwargs: Any) -> Iterator[Pair]:
        """Values and metadata of all keys."""
        return _pairs(self.get_all_response(**kwargs))

    # -- writing -----------------------------------------------------------------------------------

    def put(
        self, key: Text, value: Text, lease: HasId | int | None = None, prev_kv: bool = False
    ) -> kv.PutResponse:
        """Set a key."""
        request = Put(key, value, lease, prev_kv).request()
        return self._transport.call(methods.PUT, request, kv.PutResponse)

    def put_if_not_exists(self, key: Text, value: Text, lease: HasId | int | None = None) -> bool:
        """Set a key where there is none; whether that was so."""
        absent = self.transactions.create(key) == 0
        return self.transaction([absent], [Put(key, value, lease)], [])[0]

    def replace(self, key: Text, initial_value: Text, new_value: Text) -> bool:
        """Set a key that has a certain value; whether that was so."""
        same = self.transactions.value(key) == initial_value
        return self.transaction([same], [Put(key, new_value)], [])[0]

    def delete(
        self, key: Text, prev_kv: bool = False, return_response: bool = False
    ) -> bool | kv.DeleteRangeResponse:
        """Delete a key; whether there was one, or the whole answer."""
        response = self._delete(Delete(key, prev_kv=prev_kv))
        return response if return_response else response.deleted >= 1

    def delete_prefix(self, prefix: Text) -> kv.DeleteRangeResponse:
        """Delete the keys with a prefix."""
        return self._delete(Delete(*_with_prefix(prefix)))

    def _delete(self, wanted: Delete) -> kv.DeleteRangeResponse:
        return self._transport.call(methods.DELETE_RANGE, wanted.request(), kv.DeleteRangeResponse)

    def transaction(
        self,
        compare: Sequence[BaseCompare],
        success: Sequence[Operation] | None = None,
        failure: Sequence[Operation] | None = None,
    ) -> tuple[bool, list[Any]]:
        """Whether all comparisons held, and what the operations returned: for `get` a list of
        values with metadata."""
        request = Txn(list(compare), list(success or ()), list(failure or ())).request()
        response = self._transport.call(methods.TXN, request, kv.TxnResponse)
        results: list[Any] = []
        for each in response.responses:
            found = each.response_range
            if found is None:
                results.append(each)
            else:
                results.append(
                    [(pair.value, KVMetadata(pair, response.header)) for pair in found.kvs]
                )
        return response.succeeded, results

    def compact(self, revision: int, physical: bool = False) -> None:
        """Forget history before a revision; `physical` waits until it is off the disk."""
        request = kv.CompactionRequest(revision=revision, physical=physical)
        self._transport.call(methods.COMPACT, request, kv.CompactionResponse)

    # -- watching ----------------------------------------------------------------------------------

    def add_watch_callback(self, key: Text, callback: Callback, **kwargs: Any) -> int:
        """Call a function with each `WatchResponse` for a key, in a thread. Returns the number for
        `cancel_watch`. Raises WatchTimedOut when it does not begin within the client's timeout."""
        return self._watcher.call_back(key, callback, **kwargs)

    def add_watch_prefix_callback(self, key_prefix: Text, callback: Callback, **kwargs: Any) -> int:
        """The same for the keys with a prefix."""
        key, end = _with_prefix(key_prefix)
        return self.add_watch_callback(key, callback, range_end=end, **kwargs)

    def watch_response(self, key: Text, **kwargs: Any) -> tuple[Iterator[WatchResponse], Cancel]:
        """An iterator of `WatchResponse` for a key, and the function that ends it."""
        number, active = self._watcher.begin(key, **kwargs)
        return iter(active), lambda: self.cancel_watch(number)

    def watch(self, key: Text, **kwargs: Any) -> tuple[Iterator[Event], Cancel]:
        """An iterator of events of a key, and the function that ends it."""
        responses, cancel = self.watch_response(key, **kwargs)
        return (event for response in responses for event in response.events), cancel

    def watch_prefix_response(
        self, key_prefix: Text, **kwargs: Any
    ) -> tuple[Iterator[WatchResponse], Cancel]:
        """`watch_response` for the keys with a prefix."""
        key, end = _with_prefix(key_prefix)
        return self.watch_response(key, range_end=end, **kwargs)

    def watch_prefix(self, key_prefix: Text, **kwargs: Any) -> tuple[Iterator[Event], Cancel]:
        """`watch` for the keys with a prefix."""
        key, end = _with_prefix(key_prefix)
        return self.watch(key, range_end=end, **kwargs)

    def watch_once_response(
        self, key: Text, timeout: float | None = None, **kwargs: Any
    ) -> WatchResponse:
        """The next response for a key. Raises WatchTimedOut when none comes within `timeout`."""
        number, active = self._watcher.begin(key, **kwargs)
        try:
            with WatchTimeout(active.watch, timeout):
                for response in active:
                    return response
            raise WatchTimedOut()
        finally:
            self.cancel_watch(number)

    def watch_once(self, key: Text, timeout: float | None = None, **kwargs: Any) -> Event:
        """The next event of a key. Raises WatchTimedOut when none comes within `timeout`."""
        return self.watch_once_response(key, timeout, **kwargs).events[0]

    def watch_prefix_once_response(
        self, key_prefix: Text, timeout: float | None = None, **kwargs: Any
    ) -> WatchResponse:
        """`watch_once_response` for the keys with a prefix."""
        key, end = _with_prefix(key_prefix)
        return self.watch_once_response(key, timeout, range_end=end, **kwargs)

    def watch_prefix_once(
        self, key_prefix: Text, timeout: float | None = None, **kwargs: Any
    ) -> Event:
        """`watch_once` for the keys with a prefix."""
        return self.watch_prefix_once_response(key_prefix, timeout, **kwargs).events[0]

    def cancel_watch(self, watch_id: int) -> None:
        """End a watch."""
        self._watcher.cancel(watch_id)

    # -- leases and locks --------------------------------------------------------------------------

    def lease(self, ttl: int, lease_id: int | None = None) -> Lease:
        """A new lease, which ends after `ttl` seconds unless it is refreshed."""
        request = leases.LeaseGrantRequest(TTL=ttl, ID=lease_id or 0)
        response = self._transport.call(methods.LEASE_GRANT, request, leases.LeaseGrantResponse)
        return Lease(response.ID, response.TTL, etcd_client=self)

    def revoke_lease(self, lease_id: int) -> None:
        """End a lease; its keys go."""
        request = leases.LeaseRevokeRequest(ID=lease_id)
        self._transport.call(methods.LEASE_REVOKE, request, leases.LeaseRevokeResponse)

    def refresh_lease(self, lease_id: int) -> Iterator[leases.LeaseKeepAliveResponse]:
        """Start the time of a lease afresh. A lease that has ended answers with a TTL of 0."""
        now = self._transport.calls.channel.io.now()
        until = None if self.timeout is None else now + self.timeout
        with translating():
            try:
                yield renew_once(self._transport.calls.channel, lease_id, until, persistent=False)
            except NotFound:
                yield leases.LeaseKeepAliveResponse(ID=lease_id)

    def get_lease_info(self, lease_id: int) -> leases.LeaseTimeToLiveResponse:
        """Time and keys of a lease."""
        request = leases.LeaseTimeToLiveRequest(ID=lease_id, keys=True)
        return self._transport.call(
            methods.LEASE_TIME_TO_LIVE, request, leases.LeaseTimeToLiveResponse
        )

    def lock(self, name: str, ttl: int = 60) -> Lock:
        """A lock, to be acquired or used with `with`."""
        return Lock(name, ttl=ttl, etcd_client=self)

    # -- the cluster -------------------------------------------------------------------------------

    @property
    def members(self) -> Iterator[Member]:
        """All members."""
        response = self._transport.call(
            methods.MEMBER_LIST,
            cluster.MemberListRequest(),
            cluster.MemberListResponse,
        )
        return (self._member(each) for each in response.members)

    def _member(self, known: cluster.Member) -> Member:
        return Member(known.ID, known.name, known.peerURLs, known.clientURLs, etcd_client=self)

    def add_member(self, urls: Sequence[str]) -> Member:
        """Add a member that the others find at these URLs."""
        request = cluster.MemberAddRequest(peerURLs=list(urls))
        response = self._transport.call(methods.MEMBER_ADD, request, cluster.MemberAddResponse)
        return self._member(response.member or cluster.Member())

    def remove_member(self, member_id: int) -> None:
        """Remove a member."""
        request = cluster.MemberRemoveRequest(ID=member_id)
        self._transport.call(methods.MEMBER_REMOVE, request, cluster.MemberRemoveResponse)

    def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Say at which URLs the others find a member from now on."""
        request = cluster.MemberUpdateRequest(ID=member_id, peerURLs=list(peer_urls))
        self._transport.call(methods.MEMBER_UPDATE, request, cluster.MemberUpdateResponse)

    def status(self) -> Status:
        """State of the member that answers."""
        response = self._transport.call(
            methods.STATUS, maintenance.StatusRequest(), maintenance.StatusResponse
        )
        leaders = [member for member in self.members if member.id == response.leader]
        return Status(response, leaders[0] if leaders else None)

    def defragment(self) -> None:
        """Give free space of the member that answers back to its disk."""
        self._transport.call(
            methods.DEFRAGMENT, maintenance.DefragmentRequest(), maintenance.DefragmentResponse
        )

    def hash(self) -> int:
        """A number that stands for all data of the member that answers."""
        request = maintenance.HashKVRequest()
        response = self._transport.call(methods.HASH_KV, request, maintenance.HashKVResponse)
        return response.hash

    def _alarms(self, action: int, member_id: int, alarm_type: str) -> list[Alarm]:
        if alarm_type not in _ALARMS:
            raise ValueError(f"Unknown alarm type: {alarm_type}")
        request = maintenance.AlarmRequest(
            action=action, memberID=member_id, alarm=_ALARMS[alarm_type]
        )
        response = self._transport.call(methods.ALARM, request, maintenance.AlarmResponse)
        return [Alarm(each.alarm, each.memberID) for each in response.alarms]

    def create_alarm(self, member_id: int = 0) -> list[Alarm]:
        """Raise the alarm for want of space, 0: of all members."""
        return self._alarms(maintenance.AlarmAction.ACTIVATE, member_id, "no space")

    def list_alarms(self, member_id: int = 0, alarm_type: str = "none") -> Iterator[Alarm]:
        """The alarms that there are."""
        return iter(self._alarms(maintenance.AlarmAction.GET, member_id, alarm_type))

    def disarm_alarm(self, member_id: int = 0) -> list[Alarm]:
        """Take the alarm for want of space back."""
        return self._alarms(maintenance.AlarmAction.DEACTIVATE, member_id, "no space")

    def snapshot(self, file_obj: BinaryIO) -> None:
        """Write a member's whole database to a file."""
        with translating():
            stream = self._transport.calls.channel.stream(methods.SNAPSHOT)
            try:
                stream.send(maintenance.SnapshotRequest().encode(), last=True)
                while (message := stream.receive()) is not None:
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
    """An `Etcd3Client`."""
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
    """The range of the keys that begin so."""
    key = to_bytes(prefix)
    return key or b"\0", prefix_end(key)


def _pair(response: kv.RangeResponse, found: kv.KeyValue) -> Pair:
    return found.value, KVMetadata(found, response.header)


def _pairs(response: kv.RangeResponse) -> Iterator[Pair]:
    return (_pair(response, found) for found in response.kvs)
