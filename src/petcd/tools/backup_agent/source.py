"""The requests that `petcd backup run` sends to the cluster that it backs up.

All requests work with petcd and with etcd. Every method raises ClientError if its request fails,
and may be called from any thread.
"""

import os
import socket
import time
from collections.abc import Generator
from typing import Final, NamedTuple
from zlib import crc32

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.errors import Compacted, Internal, OutOfRange, Unavailable, Unimplemented
from petcd.storage.backup.records import Hash
from petcd.wire.auth import AuthStatusRequest, AuthStatusResponse
from petcd.wire.codec import DecodeError, Message
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    Compare,
    CompareTarget,
    KeyValue,
    RangeRequest,
    RangeResponse,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.lease import LeaseTimeToLiveRequest, LeaseTimeToLiveResponse
from petcd.wire.maintenance import (
    HashKVRequest,
    HashKVResponse,
    SnapshotResponse,
    StatusRequest,
    StatusResponse,
)
from petcd.wire.retention import BACKUP_HEADER
from petcd.wire.watch import WatchCreateRequest, WatchRequest

SLOW_TIMEOUT_S: Final = 300.0
"""How long a member may take to hash its database, or to send the next chunk of a snapshot."""
POLL_S: Final = 0.2
"""The longest wait for a stream, after which the caller can check whether it must stop."""
_ALL_KEYS: Final = b"\0"
_COMPARES_MAX: Final = 16  # Well below any usual --max-txn-ops.


class AuthState(NamedTuple):
    """The cluster's `auth_version`, or None if it cannot tell, and its revision at that moment."""

    version: int | None
    revision: int


def auth_version(auth_revision: int, *, is_enabled: bool) -> int:
    """Return a number that starts at 0, and grows with every change of users or authentication.

    The auth revision starts at 1, and grows with every such change except `auth enable`.
    """
    return 2 * max(auth_revision - 1, 0) + is_enabled


class Source:
    """The cluster behind `channel`. `timeout_s` limits each ordinary request."""

    def __init__(self, channel: Channel, timeout_s: float) -> None:
        self._channel = channel
        self._timeout_s = timeout_s
        self._hold: tuple[tuple[bytes, bytes], ...] = ()

    def hold(self, directory: str, revision: int) -> None:
        """With each later `status`, ask petcd not to compact `revision` early."""
        # The name stays across restarts, but differs between hosts that use the same path.
        name = crc32(os.fsencode(f"{socket.gethostname()}:{os.path.abspath(directory)}"))
        self._hold = ((BACKUP_HEADER, b"%x %d" % (name, revision)),)

    def header(self) -> ResponseHeader:
        """Return the cluster's ID and current revision, from a linearizable read."""
        request = RangeRequest(key=_ALL_KEYS, count_only=True)
        return self._call(methods.RANGE, request, RangeResponse).header or ResponseHeader()

    def auth_state(self) -> AuthState:
        """Return the state of the users and the keys, from one linearizable read."""
        try:
            found = self._call(methods.AUTH_STATUS, AuthStatusRequest(), AuthStatusResponse)
        except Unimplemented:
            return AuthState(None, self.header().revision)
        version = auth_version(found.authRevision, is_enabled=found.enabled)
        return AuthState(version, (found.header or ResponseHeader()).revision)

    def raft_index(self) -> int:
        """Return the commit index of one member."""
        return self.status().raftIndex

    def status(self) -> StatusResponse:
        """Return the status of one member."""
        request, metadata = StatusRequest().encode(), (*methods.REQUIRE_LEADER, *self._hold)
        body = self._channel.unary(methods.STATUS, request, self._timeout_s, metadata, True)
        return decode(StatusResponse, body)

    def get(self, key: bytes, revision: int) -> KeyValue | None:
        """Return `key` at `revision`, or at the current revision if it is 0. Raises Compacted."""
        request = RangeRequest(key=key, revision=revision)
        return next(iter(self._call(methods.RANGE, request, RangeResponse).kvs), None)

    def is_compacted(self, revision: int) -> bool:
        """Return whether the cluster has been compacted at a revision above `revision`."""
        try:
            self.get(_ALL_KEYS, revision)
        except Compacted:
            return True
        return False

    def has_any(self, keys: list[bytes]) -> bool:
        """Return whether one of `keys` exists, even as a v2 directory that reads do not show."""
        for start in range(0, len(keys), _COMPARES_MAX):
            absent = [
                Compare(key=key, target=CompareTarget.VERSION, version=0)
                for key in keys[start : start + _COMPARES_MAX]
            ]
            if not self._call(methods.TXN, TxnRequest(compare=absent), TxnResponse).succeeded:
                return True
        return False

    def granted_ttl(self, lease_id: int) -> int:
        """Return the TTL in seconds with which a lease was granted, or 0 if it no longer exists."""
        request = LeaseTimeToLiveRequest(ID=lease_id)
        return self._call(methods.LEASE_TIME_TO_LIVE, request, LeaseTimeToLiveResponse).grantedTTL

    def hash(self, revision: int, timeout_s: float = SLOW_TIMEOUT_S) -> Hash | None:
        """Return the HashKV of `revision`, or None if the member does not have that revision."""
        request = HashKVRequest(revision=revision)
        try:
            found = self._call(methods.HASH_KV, request, HashKVResponse, timeout_s)
        except OutOfRange:
            return None
        return Hash(revision, max(found.compact_revision, 0), found.hash)

    def snapshot_chunks(self) -> Generator[bytes]:
        """Yield a snapshot of one member in chunks, with an empty chunk after each `POLL_S` in
        which no data has arrived."""
        stream = self._open(methods.SNAPSHOT)
        try:
            stream.send(b"", last=True)
            until = time.monotonic() + SLOW_TIMEOUT_S
            while time.monotonic() < until:
                if not stream.ready(POLL_S):
                    yield b""
                    continue
                if (message := stream.receive()) is None:
                    return
                yield decode(SnapshotResponse, message).blob
                until = time.monotonic() + SLOW_TIMEOUT_S
            raise Unavailable("the member has stopped sending its snapshot")
        finally:
            stream.cancel()

    def watch(self, revision: int, *, fragment: bool) -> Stream:
        """Open a watch on all keys from `revision` on, which ends if its member has no leader.

        `fragment` lets the member split large responses, which takes etcd quadratic time.
        """
        stream = self._open(methods.WATCH)
        create = WatchCreateRequest(
            key=_ALL_KEYS, range_end=_ALL_KEYS, start_revision=revision, fragment=fragment
        )
        stream.send(WatchRequest(create_request=create).encode())
        return stream

    def fail_over(self, stream: Stream) -> None:
        """Make later requests prefer another member than the member of the failed `stream`."""
        self._channel.leave(stream.connection)

    def _open(self, path: bytes) -> Stream:
        until = time.monotonic() + self._timeout_s
        return self._channel.stream(path, methods.REQUIRE_LEADER, until)

    def _call[Response: Message](
        self, path: bytes, request: Message, response: type[Response], timeout_s: float = 0.0
    ) -> Response:
        timeout_s = timeout_s or self._timeout_s
        body = self._channel.unary(path, request.encode(), timeout_s, methods.REQUIRE_LEADER, True)
        return decode(response, body)


def decode[Response: Message](response: type[Response], body: bytes) -> Response:
    """Decode a response. Raises Internal if the response is malformed."""
    try:
        return response.decode(body)
    except DecodeError as error:
        raise Internal(f"malformed response: {error}") from None
