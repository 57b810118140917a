"""The console's long-running requests on a member with many keys."""

from collections.abc import Callable
from functools import partial
from itertools import repeat
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from petcd.api.console import lookups
from petcd.api.console.forwarding import _read_all
from petcd.api.console.lookups import Lookups
from petcd.api.console.walks import search
from petcd.api.tasks import Tasks
from petcd.api.v3.unary import unary_handler
from petcd.core.lease import Lessor
from petcd.core.mvcc.store import Store
from petcd.storage.memory import MemoryBackend
from petcd.transport.grpc_status import CANCELLED
from petcd.wire.console import SearchRequest
from petcd.wire.kv import DeleteRangeRequest, KeyValue, RangeResponse


def handler_of(search_handler: Any) -> Any:
    return unary_handler(Tasks(Mock(), pytest.fail), SearchRequest.decode, search_handler)


class Host:
    """Takes one slice of the work at a time."""

    callers = SimpleNamespace(are_checked=False)
    store = SimpleNamespace(
        revision=7,
        keys_from=lambda key, end, most: [key + b"a"] * most,
        keys_in_memory=lambda most: repeat([b"a"]),
    )
    member = SimpleNamespace(store=store)

    @property
    def scheduler(self) -> Host:
        return self

    def run(self, work: Any, done: Any, context: Any, **options: Any) -> None:
        self.work, self.done = work, lambda outcome: done(context, outcome)
        next(work)


@pytest.mark.parametrize("key", [b"", b"a"], ids=["everywhere", "in a range"])
def test_a_search_ends_with_its_client(key: bytes) -> None:
    host, ends = Host(), []
    call: Any = SimpleNamespace(on_cancel=None, fail=lambda *why: ends.append(why))
    handler_of(Lookups(host).search)(
        call, SearchRequest(key=key, range_end=b"\0", text=b"none").encode()
    )
    next(host.work)
    call.on_cancel()
    assert next(host.work, "ended") == "ended"
    host.done(None)
    assert ends == [(CANCELLED, "the client disconnected")]


def test_a_search_of_a_cluster_elsewhere_ends_with_its_client() -> None:
    asked, ends = [], []
    call: Any = SimpleNamespace(has_ended=False, fail=lambda *why: ends.append(why[1]))
    steps = partial(_read_all, lambda inner, body: asked.append(inner), search)
    handler_of(steps)(call, SearchRequest(range_end=b"\0", text=b"none").encode())
    call.has_ended = True
    asked[0].reply(RangeResponse(kvs=[KeyValue(key=b"a")], count=9).encode())
    assert (len(asked), ends) == (1, ["the client disconnected"])


def store_of(*keys: bytes) -> Store:
    store = Store(MemoryBackend(), Lessor(backend=MemoryBackend(), ttl_s_min=1))
    for key in keys:
        store.put_plain(key, b"")
    return store


def found(store: Store, meanwhile: Callable[[], object] = int, **options: Any) -> list[bytes]:
    """What a search for b"hit" among all keys gives; `meanwhile` comes after its first slice."""
    host: Any = SimpleNamespace(member=SimpleNamespace(store=store))
    request = SearchRequest(range_end=b"\0", text=b"hit", **options)
    work = Lookups(host).search_range(request)
    try:
        next(work)
        meanwhile()
        while True:
            next(work)
    except StopIteration as end:
        return [each.key for each in end.value.found]


def test_a_search_gives_hits_in_the_order_of_keys() -> None:
    store = store_of(b"z/hit", b"other", b"b/Hit", b"a/hit")
    assert found(store) == [b"a/hit", b"b/Hit", b"z/hit"]
    assert found(store, limit=2) == [b"a/hit", b"b/Hit"]


def test_a_search_misses_no_key_while_others_come_and_go(monkeypatch: pytest.MonkeyPatch) -> None:
    """As many come as go, so the dict has its old size, but its entries have moved up."""
    monkeypatch.setattr(lookups, "KEYS_PER_SCAN", 50)
    keys = [b"%03d" % number for number in range(80)]
    keys[60] = b"hit"
    store = store_of(*keys)

    def change() -> None:
        store.delete_range(DeleteRangeRequest(key=b"000", range_end=b"040"))
        for number in range(40):
            store.put_plain(b"new%d" % number, b"")

    assert found(store, change) == [b"hit"]


def test_a_search_begins_again_in_a_store_that_was_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(lookups, "KEYS_PER_SCAN", 1)
    store, other = store_of(b"old/hit", b"other"), store_of(b"new/hit")

    def replace() -> None:
        store.adopt(other._space)

    assert found(store, replace) == [b"new/hit"]
