"""Listings skip and count folders of any size, and resume from a cursor."""

import random

import pytest

from petcd.client import methods
from petcd.client.codecs import TEXT
from petcd.client.errors import InvalidArgument
from petcd.client.requests import listing
from petcd.client.requests.listing import PAGE_KEYS, Listing
from petcd.client.requests.view import View
from petcd.client.results import Children
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue, RangeRequest, RangeResponse


class Store:
    """A fake store of namespaced keys that serves range requests and counts them."""

    def __init__(self, *keys: str) -> None:
        self.keys = sorted(b"ns/" + key.encode() for key in keys)
        self.calls = 0

    def children(self, prefix: str = "", separator: str = "/", limit: int = 0) -> Children[str]:
        return self.page(Listing(View(TEXT, "ns/"), prefix, separator=separator, limit=limit))

    def page(self, reading: Listing[str]) -> Children[str]:
        while reading.call is not None:
            # Never a transaction; `listing.py` explains why.
            assert reading.call.path == methods.RANGE
            answer = self.read(RangeRequest.decode(reading.call.request))
            self.calls += 1
            answer.header = ResponseHeader(revision=self.calls)
            reading.received(reading.call.decode(answer.encode()))
        return reading.children

    def read(self, asked: RangeRequest) -> RangeResponse:
        found = [key for key in self.keys if asked.key <= key < asked.range_end]
        shown = [] if asked.count_only else found[: asked.limit]
        more = 0 < len(shown) < len(found)
        kvs = [KeyValue(key=key, version=1) for key in shown]
        return RangeResponse(kvs=kvs, more=more, count=len(found))


def shown(children: Children[str]) -> list[tuple[str, int]]:
    return [(child.name, child.count) for child in children]


def test_keys_and_folders_come_in_order_with_their_counts() -> None:
    store = Store("a", "a/1", "a/2/3", "b", "c/1", "d")
    assert shown(store.children()) == [("a", 1), ("a/", 2), ("b", 1), ("c/", 1), ("d", 1)]
    assert shown(store.children("a/")) == [("1", 1), ("2/", 1)]
    assert [child.is_folder for child in store.children("a/")] == [False, True]
    assert [child.key for child in store.children("a/")] == ["a/1", "a/2/"]
    assert store.calls == 4


def test_a_folder_costs_two_calls_whatever_it_holds() -> None:
    store = Store(*[f"{folder}/{key}" for folder in "abc" for key in range(20 * PAGE_KEYS)])
    assert shown(store.children()) == [(f"{folder}/", 20 * PAGE_KEYS) for folder in "abc"]
    assert store.calls == 7


def test_separators_that_a_key_begins_with_are_no_folder() -> None:
    store = Store("/a/1", "/a/2", "/b", "//c/d", "/")
    assert shown(store.children()) == [("/", 1), ("//c/", 1), ("/a/", 2), ("/b", 1)]
    assert shown(store.children("/a")) == [("/1", 1), ("/2", 1)]


def test_a_separator_may_be_a_word() -> None:
    assert shown(Store("a::b", "a::c", "a:d").children(separator="::")) == [("a::", 2), ("a:d", 1)]


@pytest.mark.parametrize("seed", range(5))
def test_pages_add_up_to_the_whole(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listing, "PAGE_KEYS", 3)
    chance = random.Random(seed)
    keys = {"".join(chance.choices("/ab", k=chance.randint(1, 7))) for _ in range(400)}
    store = Store(*keys)
    limit, cursor, pages = chance.randint(1, 4), None, []
    while True:
        page = store.page(Listing(View(TEXT, "ns/"), "a", limit=limit, cursor=cursor))
        pages += shown(page)
        assert len(page) <= limit
        if (cursor := page.cursor) is None:
            break
    whole = shown(store.children("a"))
    assert pages == whole
    assert sum(count for _, count in whole) == sum(key.startswith("a") for key in keys)


def test_a_folder_deleted_during_a_listing_is_omitted() -> None:
    store = Store(*[f"a/{key}" for key in range(2 * PAGE_KEYS)], "b")
    original, store.read = store.read, lambda asked: answer(asked)

    def answer(asked: RangeRequest) -> RangeResponse:
        found = original(asked)
        if not asked.count_only and store.calls == 0:
            store.keys = [b"ns/b"]
        return found

    assert shown(store.children()) == [("b", 1)]


@pytest.mark.parametrize(("separator", "limit"), [("", 0), (b"\xff", 0), ("/", -1)])
def test_an_invalid_separator_or_limit_is_rejected(separator: str, limit: int) -> None:
    with pytest.raises(InvalidArgument):
        Listing(View(TEXT), "", separator=separator, limit=limit)
