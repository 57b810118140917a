"""A queue's search and its choice of jobs, on a sorted dictionary with one round trip per step."""

import types
from collections import Counter
from itertools import islice
from math import inf
from random import Random

import pytest
from sortedcontainers import SortedDict

from petcd.client.aio.recipes.backlog import Backlog
from petcd.client.aio.recipes.candidates import Candidate, Candidates
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.codecs import BYTES
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Key

KEYS = QueueKeys("q")


class Store:
    """Maps keys to leases. It is also the workers' context, clock and source of chance."""

    def __init__(self, seed: int = 0) -> None:
        self.keys, self.cost, self.io = SortedDict(), Counter(), self
        self.revision, self.time, self.random = 1, 0, Random(seed).random

    def now(self) -> float:
        return self.time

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
        super().__init__(store, KEYS)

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


@pytest.mark.parametrize("seed", range(12))
def test_a_search_finds_the_first_free_job(seed: int, monkeypatch) -> None:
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


def drain(workers: int, jobs: int, batch: int, gap: int = 1) -> dict[str, float]:
    """Return the costs per job, and how many places too early and too late a job was claimed."""
    store, order = Store(), []
    ranks = {KEYS.jobs + place: n for n, place in enumerate(store.push(jobs, batch=batch, gap=gap))}

    async def work() -> None:
        search = Search(store)
        candidates = Candidates(store, KEYS, search)
        while not isinstance(chosen := await candidates.choose(search.front, inf), int):
            await store.request()
            key = chosen.pair.key
            must_be_first = chosen.when == (Key(start=KEYS.jobs, end=key).version == 0,)
            if not store.is_free(key) or (
                must_be_first and key != next(store.keys.irange(KEYS.jobs))
            ):
                candidates.lost(chosen)
                continue
            store.keys[KEYS.claim(key)] = store.keys[f"q/writers/{id(search):x}"] = 1
            candidates.won()
            order.append(ranks[key] - len(order))
            await store.request()
            del store.keys[key], store.keys[KEYS.claim(key)]
            store.revision += 2

    running = [work() for _ in range(workers)]
    while running:
        store.time += 1
        for worker in running.copy():
            try:
                worker.send(None)
            except StopIteration:
                running.remove(worker)
    assert len(order) == jobs
    return {x: cost / jobs for x, cost in store.cost.items()} | {
        "early": max(order),
        "late": -min(order),
    }


def test_one_worker_keeps_the_order_with_two_requests_per_job() -> None:
    cost = drain(1, 500, 1)
    assert cost["requests"] < 2.1 and cost["early"] == cost["late"] == 0


@pytest.mark.parametrize("batch", [1, 50])
@pytest.mark.parametrize("workers", [2, 5, 50])
def test_the_order_is_bounded_by_the_number_of_workers(workers: int, batch: int) -> None:
    cost = drain(workers, 100 * workers, batch)
    assert cost["early"] <= 24 * workers and cost["requests"] < 4
    assert cost["late"] <= (24 + 4 * 12) * workers  # Each worker may pass over it for four runs.


def test_one_candidate_per_client_makes_the_cost_grow_with_the_workers(monkeypatch) -> None:
    def growth(jobs: int) -> float:
        return drain(50, jobs, 50)["requests"] / drain(5, 500, 50)["requests"]

    assert growth(3000) < 1.5
    monkeypatch.setattr("petcd.client.aio.recipes.candidates.SPREAD_PER_CLIENT", 1)
    monkeypatch.setattr("petcd.client.aio.recipes.candidates.SPREAD_RUN_JOBS", 1)
    assert growth(3000) > 1.5


def test_a_worker_that_keeps_losing_still_chooses_the_oldest_job() -> None:
    store = Store()
    store.push(3, claim=1, gap=1000)
    oldest = KEYS.jobs + store.push(1500, gap=1000)[0]
    search, chosen = Search(store), []
    candidates = Candidates(store, KEYS, search)
    for _ in range(400):
        chosen.append(complete(candidates.choose(search.front, inf)))
        candidates.lost(chosen[-1])
    assert [each.pair.key for each in chosen[10:]].count(oldest) == 390


def test_a_competing_worker_notices_the_end_of_an_urgent_delay() -> None:
    store = Store()
    (urgent,) = store.push(1, priority=0, claim=1)
    store.push(500)
    search = Search(store)
    candidates = Candidates(store, KEYS, search)
    for _ in range(3):
        candidates.lost(Candidate(None))
    complete(candidates.choose(search.front, inf))
    candidates.won()
    del store.keys[KEYS.claims + urgent]
    assert complete(candidates.choose(search.front, inf)).pair.key == KEYS.jobs + urgent
