"""Writes through a gRPC proxy that uses the leasing cache (see the `leasing` module).

A proxy that caches a key records this in an ownership key. Each write is wrapped in a transaction
that checks the ownership keys:

```
if no written key has an owner unknown to this proxy  --> apply the write
else                                                  --> read the ownership keys
                                                          |  revoke each one, back off
                                                          '--> retry
```
"""

import asyncio
from collections.abc import Callable, Sequence

from petcd.proxy.grpc.leasing import REVOKE, Leasing, OnResponse, Owned, range_end_of
from petcd.transport.http2.call import Call
from petcd.wire.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    KeyValue,
    PutRequest,
    RangeRequest,
    RequestOp,
    TxnRequest,
    TxnResponse,
)

WAIT_S_MIN, WAIT_S_MAX = 0.005, 0.2
"""The minimum and maximum backoff, in seconds, between attempts to write a key that another proxy
owns. The wait gives that proxy time to release the key."""
Write = tuple[bytes, bytes]


class LeasedWrite:
    """One Put, DeleteRange or Txn. The constructor sends the request.

    `writes` lists the keys and ranges that the operation may modify.
    """

    def __init__(
        self,
        *,
        leasing: Leasing,
        call: Call,
        operation: RequestOp,
        writes: Sequence[Write],
        on_response: OnResponse,
    ) -> None:
        self._leasing = leasing
        self._call = call
        self._operation = operation
        self._writes = list(dict.fromkeys(writes))
        self._on_response = on_response
        self._known: dict[Write, int] = {}
        """For each key range that this operation writes, the latest revision at which no other
        proxy was known to own a key in that range. The transaction that wraps the write fails its
        comparison only if an ownership key was created after that revision."""
        self._touched: list[tuple[bytes, Owned]] = []
        self._wait_s = WAIT_S_MIN
        self._try()

    def _try(self) -> None:
        if self._call.has_ended:
            return
        self._touched = [
            (key, owned) for write in self._writes for key, owned in self._leasing.owned_in(*write)
        ]
        for _, owned in self._touched:
            owned.response = None
            owned.writes += 1
            owned.in_flight += 1
        request = TxnRequest(
            compare=[self._guard(write) for write in self._writes],
            success=[self._operation],
            failure=[self._read_owners(write) for write in self._writes],
        )
        self._ask(request, self._tried, self._unknown)

    def _ask(
        self,
        request: TxnRequest,
        on_response: OnResponse,
        on_no_response: Callable[[], bool] | None = None,
    ) -> None:
        body = request.encode()
        self._leasing.sender.ask(
            self._call, b"Txn", body, on_response, on_no_response=on_no_response
        )

    def _guard(self, write: Write) -> Compare:
        """Build a transaction comparison that fails if another proxy may have cached a key in
        `write`.

        A proxy creates an ownership key for each key that it caches. The comparison fails if a
        written key has an ownership key that this proxy has not recorded as its own.
        """
        key, range_end = write
        owned = None if range_end else self._leasing.owned.get(key)
        known = self._known.get(write, 0) if owned is None else owned.since
        prefix = self._leasing.prefix
        return Compare(
            key=prefix + key,
            range_end=range_end_of(prefix, range_end),
            target=CompareTarget.CREATE,
            result=CompareResult.LESS,
            create_revision=known + 1,
        )

    def _read_owners(self, write: Write) -> RequestOp:
        prefix = self._leasing.prefix
        end = range_end_of(prefix, write[1])
        return RequestOp(request_range=RangeRequest(key=prefix + write[0], range_end=end))

    def _tried(self, message: bytes, member: str) -> None:
        response = TxnResponse.decode(message)
        for _, owned in self._touched:
            owned.in_flight -= 1
        if response.succeeded:
            assert response.header is not None
            for write in self._writes:
                self._leasing.wrote(*write, response.header.revision)
            self._on_response(_response_of(response), member)
            return
        owners = self._other_owners(response)
        if owners:
            self._revoke([owner for owner in owners if owner.value != REVOKE])
        else:
            self._try()

    def _unknown(self) -> bool:
        """Handle a write that got no response, by giving up ownership of the written keys. The
        write may still be applied, which would make their cached values stale. Returns False, so
        that the client receives the error."""
        for key, owned in self._touched:
            if self._leasing.owned.get(key) is owned:
                self._leasing.release(key, owned.since)
        return False

    # -- owners ----------------------------------------------------------------------------------

    def _other_owners(self, response: TxnResponse) -> list[KeyValue]:
        """Return the ownership keys in `response` that this proxy does not hold.

        `response` is from a write transaction whose comparisons failed, so that it read the
        ownership keys of the written keys instead of writing.
        """
        others = []
        for write, result in zip(self._writes, response.responses, strict=True):
            assert result.response_range is not None and response.header is not None
            found = [kv for kv in result.response_range.kvs if not self._leasing.has(kv)]
            others += found
            if write[1] and not found:
                self._known[write] = response.header.revision
        return others

    def _revoke(self, owners: list[KeyValue]) -> None:
        """Ask the proxies that hold the ownership keys `owners` to release them, by setting each
        key's value to `REVOKE`. Then retry the write after a backoff."""
        if not owners:
            asyncio.get_running_loop().call_later(self._wait_s, self._try)
            self._wait_s = min(2 * self._wait_s, WAIT_S_MAX)
            return
        owner = owners.pop()
        stays = Compare(
            key=owner.key,
            target=CompareTarget.CREATE,
            result=CompareResult.EQUAL,
            create_revision=owner.create_revision,
        )
        put = PutRequest(key=owner.key, value=REVOKE, ignore_lease=True)
        request = TxnRequest(compare=[stays], success=[RequestOp(request_put=put)])
        self._ask(request, lambda _message, _member: self._revoke(owners))


def _response_of(response: TxnResponse) -> bytes:
    """Extract the response to the write from the response to its wrapping transaction."""
    (result,) = response.responses
    done = result.response_put or result.response_delete_range or result.response_txn
    assert done is not None, result
    done.header = response.header
    return done.encode()
