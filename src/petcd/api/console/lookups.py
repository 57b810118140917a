"""Serves the console's Children and Search requests from a member's local store.

The user needs read permission for the whole requested range. Both requests are serializable reads,
so the console also works on a member that has lost quorum.
"""

import itertools
from collections.abc import Generator
from math import inf
from typing import Final

from petcd.api.console.walks import SCANNED_KEYS_MAX, Read, Search, children
from petcd.api.errors import CallError
from petcd.api.service_host import Host
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import authorize, run_steps
from petcd.base import steps
from petcd.base.steps import StepBudget
from petcd.core.auth import Identity
from petcd.transport.grpc_status import CANCELLED
from petcd.transport.http2.call import CancellableCall
from petcd.wire.console import ChildrenRequest, ChildrenResponse, SearchRequest, SearchResponse
from petcd.wire.fast.hot import kv_value
from petcd.wire.kv import KeyValue
from petcd.wire.ranges import FROM_KEY

KEYS_PER_SCAN: Final = 5_000
"""How many keys one step of `_search_unordered` matches, all in one call."""
KEYS_PER_READ: Final = 2_000
"""How many keys a search of key names reads at a time. The search makes two passes over each batch,
first to read the keys and then to match them. A batch of this size is small enough to stay in the
CPU cache between the passes."""

Request = ChildrenRequest | SearchRequest
Response = ChildrenResponse | SearchResponse
Batch = tuple[list[tuple[bytes, bytes]], int, bytes]
"""The result of one read in a search: the key-value pairs to examine, the number of keys scanned,
and the next key (empty at the end of the range)."""


class Lookups:
    """Handlers of the console's methods."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._store = host.member.store

    async def children(self, call: CancellableCall, request: ChildrenRequest) -> Response:
        """Handle Children, which lists one level of the key tree."""
        return await self._look_up(call, request, self.list_children(request))

    async def search(self, call: CancellableCall, request: SearchRequest) -> Response:
        """Handle Search, which finds keys whose name or value contains a text."""
        return await self._look_up(call, request, self.search_range(request))

    async def _look_up(
        self, call: CancellableCall, request: Request, work: Generator[None, None, Response | None]
    ) -> Response:
        await authorize(self._host, call, lambda who: self._check(who, request))
        call.on_cancel = work.close
        # Put the store's current revision, taken before the lookup starts, in the response header.
        # The lookup may miss changes that are made while it runs. The console's web page receives
        # those changes by starting a watch at the revision in the header.
        revision = self._store.revision
        try:
            response = await run_steps(self._host, work, name="console", caller=call)
        except Exception:
            self._check_again(call, request)
            raise
        if response is None:  # `work` was closed
            raise CallError(CANCELLED, "the client disconnected")
        self._check_again(call, request)
        response.header = header_message(self._host, revision)
        return response

    def _check(self, who: Identity, request: Request) -> None:
        key = request.key or FROM_KEY
        self._host.member.applier.access.check_range(who, key, request.range_end)

    def _check_again(self, call: CancellableCall, request: Request) -> None:
        """Raise AuthError if the user's permission was revoked during the lookup."""
        if self._host.callers.are_checked:
            self._check(self._host.callers.who(call), request)

    def list_children(self, request: ChildrenRequest) -> Generator[None, None, ChildrenResponse]:
        """Return one page of the children of a prefix in the key tree. Each child costs one index
        lookup, regardless of how many keys are under that child."""
        walk = children(request)
        try:
            wanted = next(walk)
            for count in itertools.count(1):
                result = self._store.range(wanted)
                kvs = [KeyValue.decode(kv) for kv in result.kvs]
                wanted = walk.send(Read(kvs, result.count))
                if count % max(1, steps.STEP_ROWS // 4) == 0:
                    yield
        except StopIteration as end:
            response: ChildrenResponse = end.value
        return response

    def search_range(self, request: SearchRequest) -> Generator[None, None, SearchResponse]:
        """Search a key range for the request's text. Values are read from the backend only if the
        request searches in values rather than in key names."""
        key = request.key or FROM_KEY
        if not request.in_values and key == request.range_end == FROM_KEY:
            response = yield from self._search_unordered(request)
            if response is not None:
                return response
        search = Search(request)
        end = b"" if request.range_end == FROM_KEY else request.range_end or key + b"\0"
        read, looked_at_max = self._keys_with, inf
        if request.in_values:
            read, looked_at_max = self._values, SCANNED_KEYS_MAX
        budget = StepBudget(2 * KEYS_PER_SCAN)
        while search.response.looked_at < looked_at_max:
            pairs, looked_at, key = read(search, key, end)
            is_enough = search.scan(pairs)
            search.response.looked_at += looked_at - len(pairs)
            if is_enough or not key:
                return search.response
            if request.in_values or budget.spend(KEYS_PER_READ):
                yield
        search.response.next_key = key
        return search.response

    def _search_unordered(
        self, request: SearchRequest
    ) -> Generator[None, None, SearchResponse | None]:
        """Search the names of all keys in the order in which they are stored in memory, which is
        faster than key order.

        Returns None if the number of matches reaches the search's limit, because the first page of
        matches in key order is then unknown. Also returns None if keys are created or deleted
        during the scan. In both cases the caller must search again in key order.
        """
        search, looked_at, hits = Search(request), 0, []
        for keys in self._store.keys_in_memory(KEYS_PER_SCAN):
            if keys is None:
                return None
            looked_at += len(keys)
            hits += self._hits(search, keys)
            if len(hits) >= search.limit:
                return None
            yield
        search.scan((key, b"") for key in sorted(hits))
        search.response.looked_at = looked_at
        return search.response

    def _hits(self, search: Search, keys: list[bytes]) -> list[bytes]:
        if search.find_in(b"\n".join(keys)) < 0:
            return []
        return [key for key in keys if search.find_in(key) >= 0 and not self._store.hides(key)]

    def _keys_with(self, search: Search, key: bytes, end: bytes) -> Batch:
        keys = self._store.keys_from(key, end, KEYS_PER_READ)
        next_key = keys[-1] + b"\0" if len(keys) == KEYS_PER_READ else b""
        return [(hit, b"") for hit in self._hits(search, keys)], len(keys), next_key

    def _values(self, search: Search, key: bytes, end: bytes) -> Batch:
        store, pairs, left = self._store, [], steps.STEP_BYTES
        keys = store.keys_from(key, end, steps.STEP_KEYS)
        next_key = keys[-1] + b"\0" if len(keys) == steps.STEP_KEYS else b""
        looked_at = len(keys)
        for count, each in enumerate(keys, 1):
            pair = None if store.hides(each) else store.get(each)
            if pair is not None:
                pairs.append((each, pair))
                left -= len(pair)
                if left <= 0:
                    looked_at, next_key = count, each + b"\0"
                    break
        if search.find_in(b"".join([pair for _, pair in pairs])) < 0:  # usually, nothing matches
            return [], looked_at, next_key
        return [(each, kv_value(pair)) for each, pair in pairs], looked_at, next_key
