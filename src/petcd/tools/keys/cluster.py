"""The requests that `petcd tree`, `dump`, `load` and `diff` send.

If the user sets `--command-timeout`, it limits each request. Otherwise, the first request has the
flag's default timeout, and later requests have the longer `LATER_TIMEOUT_S`. Later requests need
more time because a busy etcd with a million keys takes seconds to return one page of a range. etcd
is that slow because it also counts all the keys after the page.
"""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import islice
from typing import Final

from petcd.client import methods
from petcd.client.blocking.calls import Calls
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.codecs import BYTES
from petcd.client.errors import (
    ClientError,
    DeadlineExceeded,
    FailedPrecondition,
    PermissionDenied,
    Unavailable,
)
from petcd.client.requests import kv, leases, txn
from petcd.client.requests.call import Call
from petcd.client.requests.history import HistoryPages
from petcd.client.requests.listing import Listing
from petcd.client.requests.scan import Scan
from petcd.client.requests.view import View
from petcd.client.results import Children, KeyValue, Page, TransactionResult
from petcd.client.transactions import Get, Txn
from petcd.tools.keys.lines import Lease, Pair
from petcd.wire.cluster import MemberListResponse
from petcd.wire.fast.hot_client import read_range
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse
from petcd.wire.ranges import FROM_KEY, prefix_end
from petcd.wire.varint import read_varint

SCAN_FACTOR: Final = 4
"""`Cluster.existing` looks up N keys by scanning the range that contains them. After the scan has
returned about `SCAN_FACTOR` * N keys, the method stops scanning and reads the remaining keys one by
one."""
LATER_TIMEOUT_S: Final = 60.0
"""Timeout of each request after the first, unless `--command-timeout` is set."""
RENEWAL_BATCH: Final = 100
"""Number of lease keepalive requests that are sent before their responses are read."""
LEASE_EXISTS: Final = "etcdserver: lease already exists"


class Cluster:
    """Reads and writes the keys and leases of one cluster."""

    def __init__(self, channel: Channel, timeout_s: float, *, later_timeout_s: float) -> None:
        self._channel = channel
        self._calls = Calls(channel, timeout_s)
        self._later_timeout_s = later_timeout_s
        self._view = View(BYTES)

    @property
    def timeout_s(self) -> float:
        """The timeout of the next request, in seconds."""
        return self._calls.timeout_s

    def _send[T](self, call: Call[T]) -> T:
        response = self._calls.send(call)
        self._calls.timeout_s = self._later_timeout_s
        return response

    @contextmanager
    def _stream(self, path: bytes, operation: str) -> Iterator[Stream]:
        """Open a stream whose connection errors name `operation` and the endpoints."""
        try:
            stream = self._channel.stream(path, until=time.monotonic() + self.timeout_s)
            try:
                yield stream
            finally:
                stream.cancel()
        except (DeadlineExceeded, Unavailable) as error:
            error.during(operation, ", ".join(each.text for each in self._channel.endpoints))
            raise

    def children(self, prefix: bytes, **options: object) -> Children[bytes]:
        """List the direct children of `prefix`. `options` are passed to `Listing`."""
        listing = Listing(self._view, prefix, **options)  # type: ignore[arg-type]
        while listing.call is not None:
            listing.received(self._send(listing.call))
        return listing.children

    def history(self, key: bytes, *, is_prefix: bool, limit: int | None) -> HistoryPages[bytes]:
        """Read all pages of the last `limit` revisions' changes. etcd: Unimplemented."""
        only, prefix = (None, key) if is_prefix else (key, None)
        pages = HistoryPages(self._view, only, prefix, limit)
        while pages.call is not None:
            pages.received(self._send(pages.call))
        return pages

    def count(self, prefix: bytes, revision: int = 0) -> Page[bytes]:
        """Count the keys with `prefix` at `revision`, or at the current revision if it is 0.

        The result has their `count` and the current `revision`.
        """
        wanted = Get(prefix=prefix, count_only=True, revision=revision)
        return self._send(kv.page(self._view, wanted))

    def member_ids(self) -> list[int]:
        """Return the IDs of the cluster's members. Raises ClientError."""
        call = Call(methods.MEMBER_LIST, b"", MemberListResponse.decode, True, "list of members")
        return [member.ID for member in self._send(call).members]

    def has_between(self, first: bytes, last: bytes) -> bool:
        """Return whether any key exists from `first` to `last`, inclusive."""
        wanted = Get(start=first, end=last + b"\0", limit=1, keys_only=True)
        return len(self._send(kv.page(self._view, wanted))) > 0

    def existing(self, keys: list[bytes]) -> dict[bytes, KeyValue[bytes]]:
        """Return the current key-value pair of each key in `keys` that exists.

        Scans the range from the smallest to the largest of `keys`. If the scan returns too many
        other keys, the remaining `keys` are read individually. A transaction is not used because
        etcd 3.5.1 crashes when a read-only transaction times out.
        """
        wanted, last = set(keys), max(keys)
        found: dict[bytes, KeyValue[bytes]] = {}
        scan = Scan(self._view, Get(start=min(keys), end=last + b"\0"))
        seen = 0
        try:
            while scan.call is not None and seen < SCAN_FACTOR * len(keys) + SCAN_FACTOR:
                page = self._send(scan.call)
                scan.received(page)
                found |= {each.raw_key: each for each in page if each.raw_key in wanted}
                wanted -= {key for key in wanted if page and key <= page[-1].raw_key}
                seen += len(page)
        # The user may not read the whole range, but may be allowed to read the individual keys.
        except PermissionDenied:
            pass
        if scan.call is not None:
            for key in wanted:
                one = self._send(kv.get(self._view, key))
                if one is not None:
                    found[key] = one
        return found

    def pairs(self, prefix: bytes, revision: int) -> Iterator[Pair]:
        """Yield all key-value pairs with `prefix` at `revision`, in key order."""
        return (pair for pair, _ in self.versions(prefix, revision))

    def versions(self, prefix: bytes, revision: int) -> Iterator[tuple[Pair, int]]:
        """Yield each key-value pair with `prefix` at `revision`, with its modification revision.

        Uses the RangeStream RPC, which returns the whole range in chunks from one pass over the
        keys. If the server does not implement that RPC or the stream fails, the remaining keys are
        read with paginated Range requests. Raises ClientError.
        """
        last = b""
        try:
            for chunk in self._streamed(prefix, revision):
                yield from chunk
                last = chunk[-1][0].key if chunk else last
        except ClientError:
            pass
        else:
            return
        end = prefix_end(prefix)
        start = last + b"\0" if last else prefix
        wanted = Get(start=start, end=None if end == FROM_KEY else end, revision=revision)
        scan = Scan(self._view, wanted)
        while scan.call is not None:
            page = self._send(scan.call)
            scan.received(page)
            for found in page:
                yield Pair(found.raw_key, found.raw_value, found.lease), found.revision

    def _streamed(self, prefix: bytes, revision: int) -> Iterator[list[tuple[Pair, int]]]:
        message = kv.range_message(self._view, Get(prefix=prefix, revision=revision))
        with self._stream(methods.RANGE_STREAM, f"range prefix={prefix!r}") as stream:
            stream.send(message.encode(), last=True)
            while (response := stream.receive(self.timeout_s)) is not None:
                if response:
                    start = read_varint(response, 1)[1]  # skip the tag and length of the only field
                    pairs = read_range(response[start:])[1]
                    yield [(Pair(pair[0], pair[4], pair[5]), pair[2]) for pair in pairs]

    def transact(self, transaction: Txn) -> TransactionResult[bytes]:
        """Run a transaction. Raises ClientError."""
        return self._send(txn.transaction(self._view, transaction))

    def transact_with_retries(self, transaction: Txn) -> TransactionResult[bytes]:
        """Run an idempotent transaction, and retry it after transient errors until the timeout.

        Raises ClientError.
        """
        call = txn.transaction(self._view, transaction)
        return self._calls.retry(call, self._calls.deadline(None))

    # -- leases ------------------------------------------------------------------------------------

    def lease(self, lease_id: int) -> Lease:
        """Return the granted and remaining TTL of a lease. `remaining` is -1 if it has expired."""
        found = self._send(leases.status(self._view, lease_id))
        return Lease(lease_id, found.ttl, found.remaining_s) if found else Lease(lease_id, 0, -1)

    def grant(self, lease: Lease) -> None:
        """Grant a lease with the ID and TTL of `lease`, unless that ID already exists."""
        try:
            self._send(leases.grant(max(lease.granted, 1), lease.id))
        except FailedPrecondition as error:
            if error.message != LEASE_EXISTS:
                raise

    def renew(self, lease_ids: Iterable[int]) -> list[int]:
        """Renew the leases to their full TTL. Return the IDs of the leases that have expired."""
        ended: list[int] = []
        rest = iter(lease_ids)
        with self._stream(methods.LEASE_KEEP_ALIVE, "lease renewal") as stream:
            while some := list(islice(rest, RENEWAL_BATCH)):
                for lease_id in some:
                    stream.send(LeaseKeepAliveRequest(ID=lease_id).encode())
                for _ in some:
                    message = stream.receive(self.timeout_s)
                    if message is None:
                        return ended
                    response = LeaseKeepAliveResponse.decode(message)
                    if response.TTL <= 0:
                        ended.append(response.ID)
        return ended
