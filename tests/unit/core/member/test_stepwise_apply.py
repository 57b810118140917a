"""An entry that is applied in tiny steps has the same effect as one that is applied at once, and no
reader sees part of the entry."""

from random import Random

import pytest

from petcd.base import steps as step_sizes
from petcd.base.steps import finish
from petcd.core.member import apply
from petcd.core.member.apply import Applier
from petcd.core.member.unfinished import Unfinished
from petcd.core.member.v2.nodes import Event, Node
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.mvcc import txn
from petcd.core.mvcc.revision import LargeRevision, split_at_large
from petcd.core.mvcc.store import DeleteOutcome, PutOutcome
from petcd.core.mvcc.txn_response import TxnResult
from petcd.storage.backend import BUCKETS
from petcd.wire.fast.hot import internal_request
from petcd.wire.kv import (
    CompactionRequest,
    Compare,
    CompareResult,
    CompareTarget,
    DeleteRangeRequest,
    DeleteRangeResponse,
    PutRequest,
    RangeRequest,
    RequestOp,
    SortOrder,
    SortTarget,
    TxnRequest,
)
from petcd.wire.lease import LeaseGrantRequest, LeaseRevokeRequest
from petcd.wire.v2request import Request

DIRECTORIES = ("/a", "/a/b", "/c")
KEYS = [f"{directory}/{number}".encode() for directory in DIRECTORIES for number in range(6)]
EVERYTHING = {"key": b"\0", "range_end": b"\0"}
NOW_NS = 1_700_000_000 * 10**9
READS = [
    RangeRequest(**EVERYTHING),
    RangeRequest(**EVERYTHING, count_only=True),
    RangeRequest(**EVERYTHING, keys_only=True, limit=3),
    RangeRequest(key=b"/a/", range_end=b"/a0", sort_order=SortOrder.DESCEND, limit=2),
    RangeRequest(**EVERYTHING, sort_target=SortTarget.VERSION, sort_order=SortOrder.ASCEND),
]
COMPARISON = TxnRequest(
    compare=[Compare(**EVERYTHING, target=CompareTarget.LEASE, lease=0)],
    success=[RequestOp(request_range=READS[0])],
)


def some_range(rng: Random) -> dict:
    low, high = sorted(rng.sample(KEYS, 2))
    return rng.choice([{"key": low}, {"key": low, "range_end": high}, EVERYTHING])


def some_put(rng: Random, key: bytes) -> PutRequest:
    if rng.random() < 0.03:
        return PutRequest(key=key, ignore_value=True, ignore_lease=True)
    lease = rng.choice([0, 0, 1, 1, 2]) if rng.random() < 0.3 else 0
    return PutRequest(key=key, value=rng.randbytes(2), lease=lease, prev_kv=rng.random() < 0.3)


def some_txn(rng: Random, unused_keys: list[bytes]) -> TxnRequest:
    ops = []
    for _ in range(rng.randrange(10)):
        dice = rng.random()
        if dice < 0.55 and unused_keys:
            ops.append(RequestOp(request_put=some_put(rng, unused_keys.pop())))
        elif dice < 0.75:
            ops.append(RequestOp(request_range=RangeRequest(**some_range(rng))))
        elif dice < 0.9:
            delete = DeleteRangeRequest(**some_range(rng), prev_kv=rng.random() < 0.5)
            ops.append(RequestOp(request_delete_range=delete))
        elif unused_keys:
            ops.append(RequestOp(request_txn=some_txn(rng, unused_keys)))
    compare = Compare(**some_range(rng), result=CompareResult.LESS, version=rng.randrange(1, 6))
    return TxnRequest(compare=[compare], success=ops, failure=ops[:2])


def some_entry(rng: Random, number: int, revision: int) -> bytes:
    directory, key = rng.choice(DIRECTORIES), rng.choice(KEYS).decode()
    now_ns = NOW_NS + number * 10**9
    timed = {"Method": "PUT", "Expiration": now_ns + rng.randrange(30) * 10**9, "Time": now_ns}
    lease = rng.choice([0, 1, 1])
    fill = [RequestOp(request_put=PutRequest(key=k, lease=lease)) for k in rng.sample(KEYS, 12)]
    field, request = rng.choice(
        [
            (apply.PUT, some_put(rng, rng.choice(KEYS))),
            *[(apply.TXN, TxnRequest(success=fill))] * 3,
            *[(apply.TXN, some_txn(rng, rng.sample(KEYS, len(KEYS))))] * 3,
            (apply.DELETE_RANGE, DeleteRangeRequest(**some_range(rng), prev_kv=rng.random() < 0.5)),
            *[(apply.LEASE_GRANT, LeaseGrantRequest(ID=rng.choice([1, 1, 2]), TTL=60))] * 2,
            (apply.LEASE_REVOKE, LeaseRevokeRequest(ID=rng.choice([1, 1, 2]))),
            (apply.COMPACTION, CompactionRequest(revision=revision - rng.randrange(1, 5))),
            *[(apply.V2, Request(Path=f"/1{key}", Val="v", **timed))] * 3,
            (apply.V2, Request(Path=f"/1{directory}", Dir=True, PrevExist=True, **timed)),
            (apply.V2, Request(Method="DELETE", Path=f"/1{directory}", Recursive=True)),
            (apply.V2, Request(Method="SYNC", Time=now_ns)),
        ]
    )
    return internal_request(number + 1, field, request.encode())


def plain(applier: Applier, value: object) -> object:
    """Convert an outcome to a value that can be compared, and perform its deferred reads."""
    if isinstance(value, TxnResult):
        return value.response()
    if isinstance(value, DeleteOutcome):
        body = txn.delete_response(b"", value.deleted, value.prevs)
        if value.unread is not None:
            pin = applier.store.pin(value.revision - 1)
            reading = finish(applier.store.delete_response_steps(value, pin))
            pin.release()
            body = b"".join(reading.with_header(b""))
        return value.revision, value.deleted, DeleteRangeResponse.decode(body)
    if isinstance(value, Event):
        return value.action, value.index, plain(applier, value.node), plain(applier, value.prev)
    if isinstance(value, Node):
        return value.path, value.value, value.is_dir, value.modified, value.created
    if isinstance(value, PutOutcome):
        return value.revision, value.prev
    return repr(value)


def visible(applier: Applier) -> list[object]:
    """Return the results of all methods through which clients read the store."""
    store = applier.store
    ranges = [store.range(request) for request in READS]
    in_memory = list(store.keys_in_memory(5))
    if None not in in_memory:
        assert sorted(key for keys in in_memory for key in keys) == store.keys_below(b"/")
    return [
        store.revision,
        len(store),
        [(found.kvs, found.count, found.more, found.revision) for found in ranges],
        [(store.get(key), store.has(key)) for key in KEYS],
        [(store.hides(f"{d}/".encode()), store.any_below(f"{d}/".encode())) for d in DIRECTORIES],
        store.keys_from(b"/a/3", b"/c/2", 7),
        store.first_level(b"/a/", b"/a/", 20),
        store.range_chunk(READS[0], store.revision, b"", 100).kvs,
        b"".join(finish(store.txn_read_steps(COMPARISON)).parts),
        [(c.revision, c.sub, c.kind, c.kv) for c in store.history(store.revision, 1 << 40)],
        0 if store.compacting else store.hash_kv(0)[0].hash,
    ]


class Observed:
    """A member with a v2 watcher, and everything that its watchers were told."""

    def __init__(self, rig, step_work: int) -> None:
        self.rig = rig
        self.step_work = step_work
        self.events: list[object] = []
        self.changes: list[object] = []
        self.start()

    def start(self) -> None:
        self.applier = self.rig.member.applier
        self.applier.step_work = self.step_work
        self.applier.begin_batch(0.0)
        self.watchers = V2Watchers(self.applier.v2, lambda: None)
        for path in (b"/", b"/a/b"):
            self.watchers.add(path, True, True, 0, lambda e, path=path: self.heard(path, e))

    def heard(self, path: bytes, event: Event | None) -> None:
        self.events.append((path, plain(self.applier, event)))

    def notify(self) -> None:
        store = self.applier.store
        for part in split_at_large(store.take_changes()):
            if isinstance(part, LargeRevision):
                self.watchers.notify_large(part)
                changes = list(store.history(part.revision, part.revision + 1))
                keys = sorted(change.key for change in changes)
                assert (len(keys), keys[0], keys[-1]) == (part.count, part.first_key, part.last_key)
            else:
                self.watchers.notify(part)
                changes = part
            self.changes += [(c.revision, c.sub, c.kind, c.kv) for c in changes]
        while self.watchers.catch_up_step():
            pass

    def state(self) -> list[object]:
        store, lessor = self.applier.store, self.applier.lessor
        finish(store.compaction_steps())
        rows = [list(self.rig.backend.scan(bucket, b"", None)) for bucket in (b"key", b"v2")]
        leases = {lease: lessor.keys(lease) for lease in lessor.leases()}
        events = sorted(self.events, key=lambda each: each[0])
        told, self.events, self.changes = (events, self.changes), [], []
        return [visible(self.applier), rows, leases, len(self.applier.v2.expiries), told]


def stored(rig) -> list[object]:
    """Return what a snapshot or a backup would contain."""
    view = rig.backend.snapshot_view()
    return [list(view.scan(bucket, b"", None)) for bucket in BUCKETS]


def apply_in_steps(member: Observed, data: bytes, rng: Random) -> tuple[object, int]:
    """Apply an entry with reads and crashes between its steps. Return (outcome, pauses)."""
    rig, pauses = member.rig, 0
    may_crash = rng.random() < 0.2
    if may_crash or rng.random() < 0.3:
        rig.backend.commit()
    before, on_disk = visible(member.applier), stored(rig)
    outcome = member.applier.apply(data)[1]
    while isinstance(outcome, Unfinished):
        pauses += 1
        member.notify()
        if rng.random() < 0.5:
            now = visible(member.applier)
            # Only a v2 SYNC completes revisions before its last step.
            assert now == before or now[0] > before[0]
            assert stored(rig) == on_disk
            before = now
        if may_crash and rng.random() < 0.3:
            may_crash, member.events, member.changes = False, [], []
            rig.restart(committed=False)
            member.start()
            before = visible(member.applier)
            outcome = member.applier.apply(data)[1]
            continue
        try:
            next(outcome.steps)
        except StopIteration as end:
            outcome = end.value
    return outcome, pauses


@pytest.mark.parametrize(
    "seed", [*range(3), *(pytest.param(n, marks=pytest.mark.slow) for n in range(3, 12))]
)
def test_tiny_steps_give_the_same_results_and_are_never_visible(make_rig, monkeypatch, seed):
    rng = Random(seed)
    whole, stepped = Observed(make_rig(), 10**6), Observed(make_rig(), 1 + seed % 3)
    pauses = 0
    for number in range(150):
        data = some_entry(rng, number, whole.applier.store.revision)
        first = whole.applier.apply(data)[1]
        expected = plain(whole.applier, finish(first.steps) if type(first) is Unfinished else first)
        with monkeypatch.context() as patch:
            patch.setattr(step_sizes, "STEP_BYTES", rng.choice([1, 40]))  # defer the reads
            outcome, count = apply_in_steps(stepped, data, rng)
        pauses += count
        assert plain(stepped.applier, outcome) == expected, number
        del outcome
        whole.notify()
        stepped.notify()
        assert stepped.state() == whole.state(), number
    assert pauses > 200


@pytest.fixture
def unfinished(rig) -> Unfinished:
    """A revocation of lease 1, which has all KEYS, after its first step."""
    rig.request(apply.LEASE_GRANT, LeaseGrantRequest(ID=1, TTL=60))
    for key in KEYS:
        rig.request(apply.PUT, PutRequest(key=key, lease=1))
    applier = rig.member.applier
    applier.step_work = 2
    return applier.apply(internal_request(1, apply.LEASE_REVOKE, b"\x08\x01"))[1]


def test_a_lease_exists_until_the_last_step_of_its_revocation(rig, unfinished):
    for _ in unfinished.steps:
        assert rig.member.lessor.exists(1)
        assert len(rig.member.store) == len(KEYS)
    assert not rig.member.lessor.exists(1)
    assert len(rig.member.store) == 0


@pytest.mark.parametrize(
    "forbidden",
    [
        lambda rig: rig.backend.commit(),
        lambda rig: rig.member.applier.apply(internal_request(2, apply.PUT, b"\x0a\x01k")),
        lambda rig: rig.member.store.put_plain(b"k", b""),
        lambda rig: rig.member.lessor.keys(1),
        lambda rig: rig.member.store.adopt(finish(rig.member.store.read_steps(rig.backend))),
    ],
    ids=["commit", "next entry", "write", "lease keys", "snapshot installation"],
)
def test_what_could_expose_half_an_entry_fails_an_assertion(rig, unfinished, forbidden):
    with pytest.raises(AssertionError):
        forbidden(rig)


def test_a_put_that_is_padded_with_unknown_fields_is_decoded_in_steps(rig):
    body = PutRequest(key=b"k", value=b"v").encode() + b"\x78\x01" * 5_000
    outcome = rig.member.applier.apply(internal_request(1, apply.PUT, body))[1]
    assert finish(outcome.steps) == 2
    assert rig.member.store.has(b"k")
