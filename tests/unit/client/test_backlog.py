"""A queue's search, on a sorted dictionary with one round trip per step."""

import types
from collections import Counter
from itertools import islice
from math import inf
from random import Random
from unittest.mock import MagicMock

import pytest
from sortedcontainers import SortedDict

from petcd.client.aio.recipes.backlog import Backlog
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.aio.recipes.pace import Pace
from petcd.client.codecs import BYTES
from petcd.client.results import KeyValue, Page

KEYS = QueueKeys("q")


class Store:
    """Maps keys to leases. It is also the workers' context."""

    def __init__(self) -> None:
        self.keys, self.cost, self.revision = SortedDict(), Counter(), 1

    def push(self, count: int, *, batch=1, priority=5, claim=None, gap=1) -> list[str]:
        places = []
        for number in range(count):
            self.revision += gap * (number % batch == 0)
            places.append(f"{priority:03}/{self.revision:016x}-a.{number % batch:02}")
            self.keys[KEYS.jobs + places[-1]] = 1
            if claim is not None:
                self.keys[KEYS.claims + places[-1]] = claim
        return places

    def is_free(self, key: str) -> bool:
        return key in self.keys and not self.keys.get(KEYS.claim(key))

    def first_free(self) -> str | None:
        return next(filter(self.is_free, self.keys.irange(KEYS.jobs)), None)

    @types.coroutine
    def request(self):
        self.cost["requests"] += 1
        yield

    def page(self, get) -> Page:
        assert get.start < get.end and (get.limit or get.count_only)
        count = self.keys.bisect_left(get.end) - self.keys.bisect_left(get.start)
        found = self.keys.irange(get.start, get.end, (True, False), get.descending)
        pairs = [(key.encode(), 1, 1, 1, b"", self.keys[key]) for key in islice(found, get.limit)]
        self.cost.update(keys=len(pairs), counted=count)
        page = [KeyValue(pair, BYTES) for pair in pairs]
        return Page(page, revision=self.revision, count=count, more=count > len(page))


class Search(Backlog):
    def __init__(self, store: Store) -> None:
        pace = MagicMock(Pace, is_slow=False, round_trip_s=0, **{"transfer_s.return_value": 0})
        super().__init__(KEYS, None, pace)
        self._context = store

    async def _send(self, reads, until):
        await self._context.request()
        self._revision = self._context.revision
        return [self._context.page(each) for each in reads]

    def first(self) -> str | None:
        return next((pair.key for pair in complete(self.front(8, inf)).free), None)


def complete(coroutine):
    with pytest.raises(StopIteration) as end:
        for _ in range(500):
            coroutine.send(None)
    return end.value.value


@pytest.mark.parametrize("hurried", [0, 0.5, 1])
@pytest.mark.parametrize("seed", range(12))
def test_a_search_finds_the_first_free_job(seed: int, hurried: float, monkeypatch) -> None:
    monkeypatch.setattr(Search, "_is_hurried", lambda *_, **__: chance.random() < hurried)
    monkeypatch.setattr("petcd.client.aio.recipes.backlog.WINDOW_JOBS", 4)
    store, chance, places = Store(), Random(seed), []
    searches = [Search(store), Search(store)]
    for _ in range(250):
        if not places or chance.random() < 0.1:
            store.revision += chance.choice([0, 10**6])
            count, claim = chance.choice([(1, None), (12, None), (2, 1), (70, 1)])
            batch, priority = chance.choice([1, 70]), chance.choice([0, 5, 5, 999])
            places += store.push(count, batch=batch, priority=priority, claim=claim)
        if chance.random() < 0.3:
            store.keys.pop(KEYS.claims + chance.choice(places), None)
        ahead = chance.choice(searches)
        ahead.looked_ahead([store.page(each) for each in ahead.lookahead()])
        key = chance.choice([*searches, Search(store)]).first()
        assert key == store.first_free()
        if key and chance.random() < 0.5:
            del store.keys[key]
        elif key:
            store.keys[KEYS.claim(key)] = 1


@pytest.mark.parametrize("expired", [slice(1), slice(40), slice(100, 101)])
def test_claims_of_expired_jobs_hide_no_new_job(expired: slice) -> None:
    store = Store()
    for place in store.push(300, claim=1)[expired]:
        del store.keys[KEYS.jobs + place]
        store.push(1)
    assert Search(store).first() == store.first_free() is not None


def test_claims_without_leases_hide_no_job() -> None:
    store = Store()
    search = Search(store)
    for place in store.push(100, claim=0):
        assert search.first() == KEYS.jobs + place
        store.keys[KEYS.claims + place] = 1


@pytest.mark.parametrize("priorities", [[5], [1, 5, 9]])
def test_a_search_beside_claimed_jobs_takes_one_request(priorities: list[int]) -> None:
    store = Store()
    search = Search(store)
    for priority in priorities:
        store.push(3000, priority=priority, claim=1)
    for rounds in (3, 10):
        store.cost.clear()
        for priority in rounds * priorities:
            (place,) = store.push(1, priority=priority)
            assert search.first() == KEYS.jobs + place
            store.keys[KEYS.claims + place] = 1
            assert search.first() is None
    searches = 20 * len(priorities)
    assert store.cost["requests"] == searches and store.cost["keys"] < 30 * searches


def test_a_lookahead_saves_the_requests_that_the_claims_of_others_would_cost() -> None:
    store = Store()
    search, places = Search(store), store.push(1000)
    for start in range(0, 500, 50):
        store.keys.update({KEYS.claims + place: 1 for place in places[start : start + 50]})
        search.looked_ahead([store.page(each) for each in search.lookahead()])
        store.cost.clear()
        assert search.first() == store.first_free()
        assert store.cost["requests"] == 1 or not start


@pytest.mark.parametrize("running", range(12))
def test_a_short_search_with_a_few_running_jobs_takes_one_request(running: int) -> None:
    store = Store()
    search, places = Search(store), store.push(running, claim=1) + store.push(50)
    for number, place in enumerate(places[running : running + 10]):
        store.cost.clear()
        assert complete(search.front(3, inf)).free[0].key == KEYS.jobs + place
        assert store.cost["requests"] == 1 or not number
        store.keys[KEYS.claims + place] = 1
        del store.keys[KEYS.jobs + places[number]], store.keys[KEYS.claims + places[number]]


def test_the_jobs_for_a_plan_are_read_in_pages() -> None:
    store = Store()
    search, places = Search(store), store.push(1500)
    front = complete(search.front(8, inf))
    store.cost.clear()
    assert [KEYS.place(x.key) for x in complete(search.following(front, 1024, inf))] == places[
        :1024
    ]
    assert store.cost["requests"] == 2


def test_later_claims_do_not_enlarge_the_pages_for_a_plan() -> None:
    store = Store()
    for count, claim in [(50, None), (550, 1), (3400, None), (3000, 1)]:
        store.push(count, claim=claim)
    search = Search(store)
    front = complete(search.front(8, inf))
    store.cost.clear()
    assert len(complete(search.following(front, 128, inf))) > 64
    assert store.cost["keys"] <= 2 * (128 + 2 * 512)
