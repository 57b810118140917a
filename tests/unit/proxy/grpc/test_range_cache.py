"""Which responses a proxy may serve from its cache, and to which clients."""

import pytest

from petcd.proxy.grpc.range_cache import (
    AGE_S,
    ENTRIES_MAX,
    KEY_BYTES_MAX,
    WRITES_KEPT,
    CacheEntry,
    CacheKey,
    RangeCache,
    overlap,
)

A = CacheKey(b"", b"a")


@pytest.fixture
def cache():
    made = RangeCache(lambda: made.now)
    made.now = 100.0
    return made


def keep(cache, cache_key=A, revision=5, key=b"a", range_end=b"", written=None):
    response = CacheEntry(b"answer", revision, cache.now + AGE_S, key, range_end)
    cache.add(cache_key, response, cache.written if written is None else written)


def test_a_response_is_cached_for_a_limited_time_and_per_caller(cache):
    keep(cache)
    assert cache.get(A, "client") == b"answer"
    assert cache.get(CacheKey(b"token", b"a"), "client") is None
    cache.now += AGE_S + 0.1
    assert cache.get(A, "client") is None
    assert (cache.hits, cache.misses) == (1, 2)


def test_expired_responses_are_dropped(cache):
    for number in range(3):
        keep(cache, CacheKey(b"", b"%d" % number), key=b"%d" % number)
    cache.now += AGE_S + 0.1
    keep(cache)
    assert len(cache) == 1


def test_a_client_gets_nothing_older_than_what_it_has_seen(cache):
    keep(cache, revision=5)
    cache.saw("reader", 6)
    assert cache.get(A, "reader") is None
    assert cache.get(A, "other") == b"answer"
    assert cache.get(A, "third", 6) is None
    keep(cache, CacheKey(b"", b"b"), revision=4, key=b"b")
    assert cache.get(CacheKey(b"", b"b"), "other") is None


@pytest.mark.parametrize(
    ("place", "write", "has_gone"),
    [
        ((b"a", b""), (b"a", b""), True),
        ((b"a", b""), (b"b", b""), False),
        ((b"a", b"c"), (b"b", b""), True),
        ((b"a", b"c"), (b"c", b""), False),
        ((b"b", b"\0"), (b"z", b""), True),
        ((b"b", b""), (b"a", b"c"), True),
        ((b"b", b""), (b"c", b"\0"), False),
        ((b"b", b"d"), (b"a", b"\0"), True),
    ],
)
def test_a_write_invalidates_overlapping_responses(cache, place, write, has_gone):
    keep(cache, key=place[0], range_end=place[1])
    cache.wrote(*write)
    assert overlap(place, write) is overlap(write, place) is has_gone
    assert (cache.get(A, "client") is None) is has_gone
    assert len(cache) == (not has_gone)


def test_a_response_that_raced_with_a_write_is_not_cached(cache):
    asked = cache.written
    cache.wrote(b"b")
    keep(cache, written=asked)
    assert cache.get(A, "client") == b"answer"
    cache.wrote(b"a")
    keep(cache, written=asked)
    assert cache.get(A, "client") is None
    for _ in range(WRITES_KEPT + 1):
        cache.wrote(b"b")
    keep(cache, written=asked + 2)
    assert cache.get(A, "client") is None
    asked = cache.written
    cache.clear()
    keep(cache, written=asked)
    assert len(cache) == 0


def test_the_most_recently_used_responses_are_retained(cache):
    for number in range(ENTRIES_MAX):
        keep(cache, CacheKey(b"", b"%d" % number), key=b"%d" % number)
    cache.get(CacheKey(b"", b"0"), "client")
    keep(cache)
    assert len(cache) == ENTRIES_MAX
    assert cache.get(CacheKey(b"", b"0"), "client") is not None
    assert cache.get(CacheKey(b"", b"1"), "client") is None


def test_the_revision_of_an_active_client_outlasts_many_short_connections(cache, monkeypatch):
    monkeypatch.setattr("petcd.proxy.grpc.range_cache.CLIENTS_MAX", 3)
    keep(cache, revision=5)
    for client in ("reader", "a", "b", "reader", "c"):
        cache.saw(client, 6)
    assert cache.get(A, "reader") is None


def test_long_keys_are_not_retained_but_their_writes_still_count(cache):
    long_key, written = b"k" * (KEY_BYTES_MAX + 1), cache.written
    keep(cache, CacheKey(b"", long_key), key=long_key)
    cache.wrote(b"a", b"z" + long_key)
    keep(cache, written=written)
    assert not len(cache) and sum(len(b"".join(write)) for write in cache._writes) < 10
