"""Puts that are applied in runs have the effect of one entry after the other."""

import random

import pytest

from petcd.member import put_runs
from petcd.member.apply import DELETE_RANGE, LEASE_GRANT, PUT, UnreadableEntry
from petcd.member.errors import NoSpace
from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.mvcc.store import PutOutcome
from petcd.raft.types import Entry
from petcd.wire.hot import internal_put, internal_request
from petcd.wire.hot_puts import internal_puts, parse_plain_puts
from petcd.wire.kv import DeleteRangeRequest, PutRequest
from petcd.wire.lease import LeaseGrantRequest

LEASE = 7
BATCH = 6


def some_put(rng):
    return PutRequest(key=b"k%d" % rng.randrange(40), value=b"v" * rng.choice([1, 200]))


def batch(rig, first_id, puts):
    """The data of entries that the member has proposed together."""
    bodies = [put.encode() for put in puts]
    payloads = internal_puts(first_id, bodies)
    rig.member.applier.put_runs.remember_batch(first_id, payloads, parse_plain_puts(bodies, 9999))
    return payloads


def requests(rng, rig):
    """Entries' data; of some plain puts the member knows what they say, as of its own."""
    for request_id in range(1000, 1300):
        key, value = b"k%d" % rng.randrange(12), b"v" * rng.choice([0, 1, 200, 2000])
        kind = rng.randrange(16)
        if kind == 0:
            yield internal_request(request_id, DELETE_RANGE, DeleteRangeRequest(key=key).encode())
            continue
        put = PutRequest(key=key, value=value, lease=LEASE * (kind == 1), prev_kv=kind == 2)
        put.ignore_lease = kind == 3
        data = internal_put(request_id, put.encode())
        if kind == 4:
            yield from batch(rig, request_id * 100, [some_put(rng) for _ in range(BATCH)])
            continue
        if kind > 9:
            rig.member.applier.put_runs.remember(data, (request_id, key, value))
        yield data


def told(outcome):
    if isinstance(outcome, PutOutcome):
        return outcome.revision, outcome.prev
    return outcome if isinstance(outcome, int) else type(outcome)


def each_told(outcomes):
    for request_id, outcome in outcomes.items():
        if isinstance(outcome, put_runs.Revisions):
            yield from ((request_id + place, outcome.first + place) for place in range(BATCH))
        else:
            yield request_id, told(outcome)


def effects(rig, seed):
    rng = random.Random(seed)
    rig.request(LEASE_GRANT, LeaseGrantRequest(ID=LEASE, TTL=60))
    waiting = list(requests(rng, rig))
    while waiting:
        size = rng.choice([1, 2, 40])
        rig.member.propose(waiting[:size])
        del waiting[:size]
        rig.settle()
    store = rig.member.store
    changes = [(repr(change), change.kv) for change in store.take_changes()]
    return {
        "outcomes": list(each_told(rig.outcomes)),
        "changes": changes,
        "rows": list(rig.backend.scan(b"key", b"", None)),
        "pending": (rig.backend.pending, rig.backend.pending_bytes()),
        "counts": (store.counts.puts, store.counts.put_bytes),
        "leased": sorted(rig.member.lessor.keys(LEASE)),
    }


@pytest.mark.parametrize("quota_bytes", [-1, 100_000])
@pytest.mark.parametrize("seed", range(5))
def test_runs_do_what_single_entries_do(make_rig, monkeypatch, seed, quota_bytes):
    in_runs = effects(make_rig(quota_bytes), seed)
    single = make_rig(quota_bytes)
    monkeypatch.setattr(single.member.applier, "apply_run", lambda entries, start: [])
    assert in_runs == effects(single, seed)
    assert (NoSpace in dict(in_runs["outcomes"]).values()) == (quota_bytes > 0)


def plain(request_id):
    return internal_put(request_id, PutRequest(key=b"k", value=b"v").encode())


def test_a_run_ends_before_an_entry_of_another_type_with_the_same_bytes(rig):
    entries = [Entry(0, 1, 5, plain(1)), Entry(0, 1, 6, plain(2)), Entry(1, 1, 7, plain(3))]
    assert rig.member.applier.apply_run(entries, 0) == [(1, 2), (2, 3)]


def test_a_damaged_put_behind_a_run_ends_the_member(rig):
    rig.member.propose([plain(1), internal_request(2, PUT, b"\x0a\x05k")])
    with pytest.raises(UnreadableEntry):
        rig.settle()


def test_proposals_that_never_come_do_not_pile_up(rig, monkeypatch):
    monkeypatch.setattr(put_runs, "KNOWN_MAX", 10)
    runs = rig.member.applier.put_runs
    for request_id in range(1, 100):
        runs.remember(plain(request_id), (request_id, b"k", b"v"))
    assert len(runs._known) <= 10


def test_nor_do_batches(rig, monkeypatch):
    monkeypatch.setattr(put_runs, "BATCHED_BYTES_MAX", 10 * PUT_OVERHEAD_BYTES)
    for first_id in range(1000, 1100):
        batch(rig, first_id, [PutRequest(key=b"k", value=b"v")])
    assert len(rig.member.applier.put_runs._batches) <= 10


def test_a_batch_that_comes_whole_is_not_read_again(rig, monkeypatch):
    monkeypatch.setattr(put_runs, "_plain_put", None)
    payloads = batch(rig, 1000, [PutRequest(key=b"k", value=b"v")] * 2)
    entries = [Entry(0, 1, 5 + place, data) for place, data in enumerate(payloads)]
    [(first_id, revisions)] = rig.member.applier.apply_run(entries, 0)
    assert (first_id, revisions.first, rig.member.store.revision) == (1000, 2, 3)


def test_of_a_batch_only_that_is_applied_which_the_log_has(rig):
    payloads = batch(rig, 1000, [PutRequest(key=b"k", value=b"lost")] * 2)
    entries = [Entry(0, 1, 5, payloads[0]), Entry(0, 2, 6, plain(7))]
    assert rig.member.applier.apply_run(entries, 0) == [(1000, 2), (7, 3)]
    assert b"lost" not in rig.member.store.get(b"k")


@pytest.mark.parametrize(("spare_bytes", "applied"), [(1, 2), (0, 1)])
def test_a_batch_ends_where_the_quota_does(rig, spare_bytes, applied):
    payloads = batch(rig, 1000, [PutRequest(key=b"k", value=b"v")] * 2)
    entries = [Entry(0, 1, 5 + place, data) for place, data in enumerate(payloads)]
    cost = PUT_OVERHEAD_BYTES + 2
    _, left = rig.member.applier.put_runs.apply(entries, 0, 2 * cost + spare_bytes)
    assert (rig.member.store.revision - 1, left) == (applied, (2 - applied) * cost + spare_bytes)
