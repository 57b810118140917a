"""Waits in a lock queue with blocking calls, for `etcdctl lock` and `etcdctl elect`.

    waiter = Waiter(channel, b"name", lease_id)
    waiter.acquire(b"value")    # blocks until the lock is held; revoke the lease to release it

Each waiter creates a key under the lock's name, and the oldest key holds the lock.
The modules `wire.lock_queue` and `wire.queue_position` build the requests that create the key and
find its position in the queue, both for this module and for the Python client's `Lock` class.
etcdctl does not use `Lock` for two reasons. Importing the Python client would slow down etcdctl's
start. Also, `Lock` rejoins the queue if its key is deleted while it waits, whereas etcd's etcdctl
exits with an error.

The caller must keep the lease alive, for example with `keep_lease`.
"""

from collections.abc import Iterator
from contextlib import suppress

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.renewer import renew
from petcd.client.blocking.watcher import Watcher
from petcd.wire.kv import (
    EventType,
    PutRequest,
    RangeRequest,
    RangeResponse,
    TxnResponse,
)
from petcd.wire.lease import LeaseTimeToLiveRequest, LeaseTimeToLiveResponse
from petcd.wire.lock_queue import first_waiter, join_request, joined_at, waiter_key
from petcd.wire.queue_position import Predecessors, decode_predecessors, predecessors_request
from petcd.wire.watch import FilterType, WatchCreateRequest


class WaiterKeyLost(Exception):
    """The waiter's key was deleted, either directly or because its lease expired."""


class WatchLost(Exception):
    """The server canceled a watch. The message is the server's reason."""


class Waiter:
    """One participant in a lock or election.

    `revision` is the revision at which this participant acquired the lock or the leadership.
    """

    def __init__(self, channel: Channel, name: bytes, lease_id: int) -> None:
        self.key = waiter_key(name, lease_id)
        self.revision = 0
        self._channel = channel
        self._lease_id = lease_id
        self._name = name

    def acquire(self, value: bytes = b"") -> None:
        """Join the queue and wait until no waiter is ahead. Raises WaiterKeyLost or ClientError."""
        join = join_request(PutRequest(key=self.key, value=value, lease=self._lease_id)).encode()
        self.revision = joined_at(TxnResponse.decode(self._channel.unary(methods.TXN, join)))
        request = predecessors_request(self.key, self.revision, queue=self._name, limit=1)
        ahead = self._predecessors(request)
        while ahead.keys:
            # If the server cancels the watch, for example after a compaction, ignore the error and
            # check the queue again.
            with suppress(WatchLost):
                _wait_for_deletion(self._channel, ahead.revision, ahead.keys[0], self.key)
            ahead = self._predecessors(request)
            self.revision = ahead.revision

    def read(self) -> RangeResponse:
        """Read the waiter's own key. The response is empty if the key was deleted."""
        return read(self._channel, RangeRequest(key=self.key))

    def has_lease(self, timeout_s: float) -> bool:
        """Return whether the waiter's lease still exists. Raises ClientError."""
        request = LeaseTimeToLiveRequest(ID=self._lease_id).encode()
        body = self._channel.unary(methods.LEASE_TIME_TO_LIVE, request, timeout_s, repeatable=True)
        return LeaseTimeToLiveResponse.decode(body).TTL >= 0

    def _predecessors(self, request: bytes) -> Predecessors:
        ahead = decode_predecessors(self._channel.unary(methods.TXN, request, repeatable=True))
        if not ahead.is_queued:
            raise WaiterKeyLost
        return ahead


def read(channel: Channel, request: RangeRequest) -> RangeResponse:
    """Send a linearizable range request, retrying until a member responds."""
    return RangeResponse.decode(channel.unary(methods.RANGE, request.encode(), repeatable=True))


def _wait_for_deletion(channel: Channel, revision: int, *keys: bytes) -> None:
    """Block until one of `keys` is deleted after `revision`. Raises WatchLost."""
    watcher = Watcher(channel, persistent=True)
    for key in keys:
        watcher.create(
            WatchCreateRequest(key=key, start_revision=revision + 1, filters=[FilterType.NOPUT])
        )
    try:
        while True:
            for update in watcher.wait():
                if update.canceled:
                    raise WatchLost(update.reason)
                if update.events:
                    return
    finally:
        watcher.close()


def keep_lease(channel: Channel, lease_id: int) -> None:
    """Renew the lease until it expires or is revoked. Keeps retrying while there is no leader."""
    for _ in renew(channel, lease_id, persistent=True):
        pass


def watch_key(channel: Channel, key: bytes) -> None:
    """Block until `key` is deleted. Raises ClientError, for example if permission is revoked."""
    while (found := read(channel, RangeRequest(key=key))).kvs:
        assert found.header is not None
        with suppress(WatchLost):
            _wait_for_deletion(channel, found.header.revision, key)


def observe(channel: Channel, name: bytes) -> Iterator[RangeResponse]:
    """Yield the key and value of the election's leader, and again whenever either changes.

    Raises WatchLost if the server cancels the watch.
    """
    leader = first_waiter(name)
    while True:
        found = read(channel, leader)
        assert found.header is not None
        seen = found.header.revision
        if not found.kvs:
            first = next(_puts(channel, (leader.key, leader.range_end), seen + 1))
            found.header, found.kvs = first.header, first.kvs
            # Continue watching after the revision of this put. The revision in the response header
            # may be later, so using it could skip changes.
            seen = first.kvs[0].mod_revision
        yield RangeResponse(header=found.header, kvs=found.kvs)
        for put in _puts(channel, (found.kvs[0].key, b""), seen + 1):
            yield RangeResponse(header=put.header, kvs=put.kvs, more=found.more, count=found.count)


def _puts(channel: Channel, keys: tuple[bytes, bytes], revision: int) -> Iterator[RangeResponse]:
    """Watch a key range, and yield each put to it from `revision` on.

    `keys` is the pair (key, range end). If it selects a single key, the iteration stops when that
    key is deleted. Raises WatchLost if the server cancels the watch.
    """
    watcher = Watcher(channel, persistent=True)
    watcher.create(
        WatchCreateRequest(
            key=keys[0],
            range_end=keys[1],
            start_revision=revision,
            # Progress notifications keep an idle watch's revision current. Without them, the watch
            # might resume at a compacted revision after a reconnect.
            progress_notify=True,
        )
    )
    try:
        while True:
            for update in watcher.wait():
                if update.canceled:
                    raise WatchLost(update.reason)
                for event in update.events or ():
                    if event.type != EventType.DELETE:
                        assert event.kv is not None
                        yield RangeResponse(header=update.header, kvs=[event.kv])
                    elif not keys[1]:
                        return
    finally:
        watcher.close()
