"""No step of work takes more than a few milliseconds or MiB, however long the values are.

Time is counted, not measured: calls of functions, bytes read from the backend, and the most memory
taken. Whatever pauses in the source, or has steps, has to be run by one of the rows of WORK.
"""

import ast
import re
import sys
import time
import tracemalloc
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from shutil import copyfile, rmtree
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

import petcd
from petcd.api.console.lookups import Lookups
from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.writing import write_steps
from petcd.api.v2.listings import Listings
from petcd.api.v2.watching import Watching
from petcd.api.v3.callers import Callers
from petcd.api.v3.key_changes import KeyChanges
from petcd.api.v3.range_stream import RangeStreamSender
from petcd.api.v3.watch_permissions import WatchPermissions
from petcd.base.buckets import Row
from petcd.base.steps import STEP_ITEMS
from petcd.core.auth import AccessRules, AuthStore, Identity
from petcd.core.lease import Lessor
from petcd.core.member.v2.access import V2Access
from petcd.core.member.v2.nodes import Node
from petcd.core.member.v2.view import V2View
from petcd.core.member.v2.watch import V2Watchers
from petcd.core.mvcc import authors, row_sums
from petcd.core.mvcc.index import _fill_steps
from petcd.core.mvcc.sorted_keys import SortedKeys
from petcd.core.mvcc.store import Store
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.server.durability.maintenance import _hash_view
from petcd.storage.files import OsFiles
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.memory import MemoryBackend
from petcd.storage.snapshots.store import SnapshotFiles
from petcd.storage.wal.preallocation import SpareSegment
from petcd.wire.auth import AuthRoleGrantPermissionRequest, AuthUserAddRequest, Permission
from petcd.wire.console import ChildrenRequest, SearchRequest
from petcd.wire.fast.hot import range_response
from petcd.wire.history import ChangesRequest
from petcd.wire.kv import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    ResponseOp,
    SortOrder,
    SortTarget,
    TxnRequest,
    TxnResponse,
)
from petcd.wire.v2request import Request
from petcd.wire.watch import FilterType, WatchCreateRequest
from sim.bounds import applied_bounds
from sim.options import Options
from tests.support.members.large_entries import ENTRIES, entry_steps

SOURCE = Path(petcd.__file__).parent
# tests/integration/server/test_step_bounds.py measures these modules with real requests.
REQUEST_PATH = (
    "api/",
    "base/",
    "core/auth/",
    "core/mvcc/validation",
    "server/observability/request_",
    "transport/",
    "wire/",
)
# The steps of these modules depend on watchers, proposals or leases, and have their own tests.
TESTED_ELSEWHERE = (
    "core/mvcc/watch/",  # mvcc/watch/test_watch_large.py
    "core/lease/lessor",  # test_install_steps.py and server/test_step_bounds.py
    "core/mvcc/loading",  # test_install_steps.py
    "server/snapshots/receiver",  # test_install_steps.py
    "server/cycle/applying",  # server/test_apply_queue.py
    "server/lease_renewal",  # server/test_step_bounds.py
    "server/cycle/pending_requests",  # server/test_pending_requests.py
    "server/cycle/read_serving",  # server/test_linear_reads.py
    *("storage/backup/", "tools/", "cli/"),  # never on the event loop of a member
)
# Bytes of a value, and how many are written; every key is written twice.
LENGTHS = {1_000: 2_400, 100_000: 60, 1_000_000: 12}
PAST = 10  # a revision at which all or many of the keys have another value than now
NOTES = 300
# A step with the row that fills it, of what is stored and of what is pending, and a look ahead.
READ_BYTES_MAX = 3 << 20
TAKEN_BYTES_MAX = 6 << 20
# At 0.1 to 0.3 us each.
CALLS_MAX = 15_000


class Meter:
    """What each step cost: (calls, bytes read, most bytes taken)."""

    def __init__(self) -> None:
        self.calls = self.read_bytes = 0
        self.steps: list[tuple[int, int, int]] = []
        self.passed: set[tuple[str, str, int]] = set()  # (file, function, line it was left at)
        self._before_bytes = 0

    def run(self, work: Iterator[object]) -> None:
        tracemalloc.start()
        sys.setprofile(self._note)
        try:
            self.begin()
            for _ in work:
                self.end()
            self.end()
        finally:
            sys.setprofile(None)
            tracemalloc.stop()

    def begin(self) -> None:
        tracemalloc.reset_peak()
        self._before_bytes = tracemalloc.get_traced_memory()[0]
        self.calls = self.read_bytes = 0

    def end(self) -> None:
        taken_bytes = tracemalloc.get_traced_memory()[1] - self._before_bytes
        self.steps.append((self.calls, self.read_bytes, taken_bytes))
        self.begin()

    def _note(self, frame: Any, event: str, what: object) -> None:
        if event == "return":
            code = frame.f_code
            self.passed.add((code.co_filename, code.co_name, frame.f_lineno))
        elif event != "c_return":
            self.calls += 1


class Metered(LmdbBackend):
    """Counts the bytes that are read."""

    __slots__ = ("meter",)

    def __init__(self, path: str, meter: Meter) -> None:
        super().__init__(path)
        self.meter = meter

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        value = super().get(bucket, key)
        self.meter.read_bytes += len(value or b"")
        return value

    def stored_many(self, bucket: bytes, keys: list[bytes]) -> list[bytes]:
        values = super().stored_many(bucket, keys)
        self.meter.read_bytes += sum(map(len, values))
        return values

    def scan_chunks(self, *of: Any) -> Iterator[list[Row]]:
        for rows in super().scan_chunks(*of):
            self.meter.read_bytes += sum([len(value) for _, value in rows])
            yield rows


class World:
    """A store over a file with values of one length, and what reads it."""

    def __init__(self, path: Path, meter: Meter) -> None:
        self.directory = path.parent
        self.meter = meter
        self.backend = Metered(str(path), meter)
        self.lessor = Lessor(backend=MemoryBackend(), ttl_s_min=1)
        self.store = Store(self.backend, self.lessor)
        self.view = V2View(self.store, self.lessor, self.backend)

    def load(self) -> Iterator[object]:
        return self.store.load()

    def fill(self, length: int, puts: int) -> None:
        for number in range(puts):
            self.store.put_plain(b"/%d" % (number % (puts // 2)), b"v" * length)
        self.store.take_changes()

    def compact(self, revision: int) -> None:
        self.store.compact(revision)
        for _ in self.store.compaction_steps():
            pass

    def resting(self, work: Callable[[], object]) -> Iterator[object]:
        """What a worker does between two rests, in which the loop runs."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(time, "sleep", lambda rest_s: self.meter.end())
            work()
        yield from ()


class Sink:
    """Takes everything."""

    def ready(self) -> bool:
        return True

    def send_many(self, *responses: object) -> None:
        """Discard the responses."""

    def preview(self, events: bytes) -> bool:
        return False

    begin = send_part = send_many


Work = Callable[[World], Iterator[object]]
EVERYTHING = {"key": b"/", "range_end": b"0"}
HALF = {"key": b"/2", "range_end": b"/8"}  # deleting a thousand keys takes 5 ms, whatever is there


def while_true(step: Callable[[], bool]) -> Iterator[object]:
    while step():
        yield


def ranging(**options: Any) -> Work:
    request = RangeRequest(**EVERYTHING, **options)
    return lambda world: world.store.range_steps(request, framed=True)


def range_in_pieces(world: World) -> Iterator[object]:
    """A streamed range for a client that reads without delay."""
    request = RangeRequest(**EVERYTHING, limit=3)
    caller = Caller(world)
    caller.queued_bytes, caller.cancelled, caller.send = 0, False, len
    caller.finish = lambda *status: None
    stream = RangeStreamSender(caller, caller)
    stream._request, stream._revision, stream._is_open = request, PAST, True
    return stream._send_chunks()


def reading_in_a_txn(world: World) -> Iterator[object]:
    ranges = [RequestOp(request_range=RangeRequest(**EVERYTHING)) for _ in range(2)]
    return world.store.txn_read_steps(TxnRequest(success=ranges))


def writing_and_reading_in_a_txn(world: World) -> Iterator[object]:
    put = RequestOp(request_put=PutRequest(key=b"other", value=b"v"))
    read = RequestOp(request_range=RangeRequest(**EVERYTHING))
    inner = RequestOp(request_txn=TxnRequest(success=[read]))
    result = world.store.txn(TxnRequest(success=[read, put, inner, read]))
    yield from world.store.txn_response_steps(result, world.store.pin(result.oldest_read))


def deleting(world: World) -> Iterator[object]:
    outcome = yield from world.store.delete_range_steps(DeleteRangeRequest(**HALF, prev_kv=True))
    yield from world.store.delete_response_steps(outcome, world.store.pin(outcome.revision - 1))


def deleting_in_a_txn(world: World) -> Iterator[object]:
    delete = RequestOp(request_delete_range=DeleteRangeRequest(**HALF, prev_kv=True))
    result = yield from world.store.txn_steps(TxnRequest(success=[delete]))
    yield from world.store.txn_response_steps(result, world.store.pin(result.oldest_read))


def deleting_single_keys_in_a_txn(world: World) -> Iterator[object]:
    keys = (b"/%d" % number for number in range(2_000))
    deletes = [RequestOp(request_delete_range=DeleteRangeRequest(key=key)) for key in keys]
    return world.store.txn_steps(TxnRequest(success=deletes))


def applying(name: str) -> Work:
    """Apply a large entry. The values of these entries are short, so one length is enough."""

    def apply(world: World) -> Iterator[object]:
        return entry_steps(name) if len(world.store) > 1_000 else iter(())

    return apply


def writing_json(world: World) -> Iterator[object]:
    """A transaction that has read everything."""
    pairs = world.store.range(RangeRequest(**EVERYTHING)).kvs
    answer = RangeResponse.decode(range_response(b"", pairs, False, len(pairs)))
    body = TxnResponse(responses=[ResponseOp(response_range=answer)]).encode()
    return write_steps(shape_of(TxnResponse), body, 0, len(body))


def watching(**options: Any) -> Work:
    def watch(world: World) -> Iterator[object]:
        hub = WatchHub(world.store, lambda revision: b"", lambda: None)
        request = WatchCreateRequest(**EVERYTHING, start_revision=1, **options)
        hub.open(Sink()).create(request)
        return while_true(hub.catch_up_step)

    return watch


def watching_for_a_lock(world: World) -> Iterator[object]:
    hub = WatchHub(world.store, lambda revision: b"", lambda: None)
    host = Mock()
    changes = KeyChanges(hub, host, lambda responses: None)  # type: ignore[arg-type]
    changes.watch(WatchCreateRequest(**EVERYTHING, start_revision=1, filters=[FilterType.NOPUT]))
    while hub.catch_up_step():
        yield
    world.store.delete_range(DeleteRangeRequest(key=b"/0"))
    hub.notify(world.store.take_changes())
    yield from while_true(host.scheduler.job.call_args.args[1])


def watching_by_v2(world: World) -> Iterator[object]:
    watchers = V2Watchers(world.view, lambda: None)
    watchers.add(b"/", True, True, 2, lambda event: None)
    return while_true(watchers.catch_up_step)


def watching_directories_by_v2(world: World) -> Iterator[object]:
    since = world.store.revision + 1
    for number in range(NOTES):
        world.view.apply(Request(Method="PUT", Path=f"/1/dir{number}", Dir=True).encode(), 0.0)
    watchers = V2Watchers(world.view, lambda: None)
    watchers.add(b"/", True, True, since, lambda event: None)
    return while_true(watchers.catch_up_step)


def sorting_leases(world: World) -> Iterator[object]:
    for lease_id in range(1, 1_100):
        world.lessor.grant(lease_id, 60, 0.0)
    return world.lessor.leases_steps()


def listing(recursive: bool) -> Work:
    def list_all(world: World) -> Iterator[object]:
        listings = Listings(world.view, lambda: None, lambda: None)
        listings.ask(b"/", recursive, 0, lambda context, answer: answer.parts(root), None)
        return while_true(listings.step)

    root = Node(b"/", None, True, 0, 0)
    return list_all


def sorting_loaded_keys(world: World) -> Iterator[object]:
    """With a sample as large as that of a quarter of a million keys."""
    chunks = [[b"%d/%d" % (n, part) for n in range(STEP_ITEMS)] for part in range(2)]
    return _fill_steps(SortedKeys(), iter(chunks), iter(chunks))


def compacting(world: World) -> Iterator[object]:
    world.store.compact(world.store.revision)
    return while_true(world.store.compact_step)


def compacting_authors(world: World) -> Iterator[object]:
    authors.record(world.backend, 2, world.store.revision, authors.encode_author(1, "ann"))
    return compacting(world)


def compacting_after_many_blocks(world: World) -> Iterator[object]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(row_sums, "BLOCK_ROWS", 2)
        world.compact(world.store.revision - 1)
    return compacting(world)


def compacting_what_is_deleted(world: World) -> Iterator[object]:
    world.compact(1)
    world.store.delete_range(DeleteRangeRequest(**EVERYTHING))
    world.store.compact(world.store.revision)
    return world.store.compaction_steps()


def hashing_while_compacting(world: World) -> Iterator[object]:
    world.store.compact(world.store.revision - 1)
    return world.store.hash_kv_steps(0)


def hashing_after_compacting(world: World) -> Iterator[object]:
    world.compact(world.store.revision // 2)
    return world.store.hash_kv_steps(0)


def dropping_notes(world: World) -> Iterator[object]:
    """The v2 API's notes, which hold no values."""
    for number in range(NOTES):
        request = Request(Method="PUT", Path=f"/1/dir{number}", Dir=True)
        world.view.apply(request.encode(), 0.0)
    world.compact(world.store.revision)
    return while_true(world.view.trim_step)


def committing(world: World) -> Iterator[object]:
    for key in list(world.store._live):
        world.store.put_plain(key, world.store.get(key) or b"")
    batch = world.backend.begin_commit()
    assert batch is not None
    return world.resting(lambda: world.backend.write_commit(batch))


def hashing_all_buckets(world: World) -> Iterator[object]:
    view = world.backend.snapshot_view()
    return world.resting(lambda: _hash_view(view))


def saving_a_snapshot(world: World) -> Iterator[object]:
    snapshots = SnapshotFiles(str(world.directory), world.backend)
    view = world.backend.snapshot_view()
    return world.resting(lambda: snapshots.save(view))


def staging_a_snapshot(world: World) -> Iterator[object]:
    snapshots = SnapshotFiles(str(world.directory), world.backend)
    body = snapshots.save(world.backend.snapshot_view()).body
    return world.resting(lambda: snapshots.stage(body, lambda staged: None))


def making_a_spare_segment(world: World) -> Iterator[object]:
    spare = SpareSegment(OsFiles(), str(world.directory), 1 << 20)
    spare.wanted = True
    return while_true(spare.step)


class Caller:
    """ann, who may read everything but is not root, at a member of this store."""

    identity = Identity("ann", 0)
    head = SimpleNamespace(first=lambda name: None)  # a certificate, so no token
    has_ended = False

    def __init__(self, world: World) -> None:
        users = self.users = AuthStore(MemoryBackend(), str.encode)
        for name, role in (("root", "root"), ("ann", "all")):
            users.add_user(AuthUserAddRequest(name=name, hashedPassword=""))
            if role != "root":
                users.add_role(role)
            users.grant_role(name, role)
        everything = Permission(key=b"\0", range_end=b"\0")
        users.grant_permission(AuthRoleGrantPermissionRequest(name="all", perm=everything))
        users.enable()
        self.member = self.applier = self
        self.lessor, self.access = world.lessor, AccessRules(users, world.lessor.keys_from)
        self.store, self.header_prefix = world.store, b""
        self.term, self.large_responses = 1, SimpleNamespace(hold=lambda call: None)
        self.callers = Callers(self, lambda call: Identity("ann", users.revision))


def ending_watches(world: World) -> Iterator[object]:
    """Recheck the permissions of all watches."""
    caller = Caller(world)
    stream = WatchHub(world.store, lambda revision: b"", lambda: None).open(Sink())
    for _ in range(600):
        stream.create(WatchCreateRequest(**EVERYTHING))
    rights = WatchPermissions(caller)
    rights.streams[stream] = caller
    return rights._steps()


def ending_watches_of_v2(world: World) -> Iterator[object]:
    """Recheck all v2 watches, and close those of `guest`."""
    caller = Caller(world)
    view = V2View(world.store, world.lessor, MemoryBackend())
    watchers = V2Watchers(view, lambda: None)
    for _ in range(600):
        watchers.add(b"/", True, True, 0, lambda event: None)
    access = V2Access(caller.users, view)
    anything: Any = None
    watching = Watching(
        watchers=watchers,
        store=world.store,
        responses=anything,
        clock_ns=lambda: 0,
        access=access,
    )
    return watching.recheck_permissions()


def listing_children(world: World) -> Iterator[object]:
    request = ChildrenRequest(**EVERYTHING, prefix=b"/", separator=b"/")
    return Lookups(Caller(world)).list_children(request)  # type: ignore[arg-type]


def searching(**options: Any) -> Work:
    request = SearchRequest(**{**EVERYTHING, "text": b"none", **options})
    return lambda world: Lookups(Caller(world)).search_range(request)  # type: ignore[arg-type]


TARGETS = {
    "key": SortTarget.KEY,
    "version": SortTarget.VERSION,
    "creation": SortTarget.CREATE,
    "change": SortTarget.MOD,
    "value": SortTarget.VALUE,
}
ORDERS = {"ascending": SortOrder.ASCEND, "descending": SortOrder.DESCEND}
WORK: dict[str, Work] = {
    "start": World.load,
    "reading an installed snapshot": lambda world: world.store.read_steps(world.backend),
    "sorting loaded keys": sorting_loaded_keys,
    "range": ranging(),
    "range of keys": ranging(keys_only=True),
    "range of keys in the past": ranging(keys_only=True, revision=PAST),
    "range in the past": ranging(revision=PAST),
    "range with a limit": ranging(limit=10),
    "range of what changed lately": ranging(min_mod_revision=PAST),
    "range in pieces": range_in_pieces,
    "count": ranging(count_only=True),
    "count in the past": ranging(count_only=True, revision=PAST),
    **{
        f"range by {name}, {way}": ranging(sort_target=target, sort_order=order)
        for name, target in TARGETS.items()
        for way, order in ORDERS.items()
    },
    "range by version in the past": ranging(
        sort_target=SortTarget.VERSION, sort_order=SortOrder.ASCEND, revision=PAST
    ),
    "oldest key": ranging(sort_target=SortTarget.CREATE, sort_order=SortOrder.ASCEND, limit=1),
    "first by value": ranging(
        sort_target=SortTarget.VALUE, sort_order=SortOrder.DESCEND, limit=1, keys_only=True
    ),
    "read-only transaction": reading_in_a_txn,
    "transaction that writes and reads": writing_and_reading_in_a_txn,
    "delete that shows what was there": deleting,
    "transaction that shows what it deletes": deleting_in_a_txn,
    "transaction of single deletes": deleting_single_keys_in_a_txn,
    **{f"applying {name}": applying(name) for name in ENTRIES},
    "answer in JSON": writing_json,
    "watch": watching(),
    "search for changes": lambda world: world.store.search_steps(b"/", b"0", 2_400, 10**6),
    "watch with the pairs before": watching(prev_kv=True),
    "watch in fragments": watching(fragment=True),
    "watch of a lock": watching_for_a_lock,
    "watch by API 2": watching_by_v2,
    "v2 watch of directories": watching_directories_by_v2,
    "sorting leases": sorting_leases,
    "listing by API 2": listing(recursive=False),
    "recursive listing by API 2": listing(recursive=True),
    "compaction": compacting,
    "compaction of authors": compacting_authors,
    "history": lambda world: world.store.changes_steps(ChangesRequest(**EVERYTHING)),
    "second compaction": compacting_after_many_blocks,
    "compaction of what is deleted": compacting_what_is_deleted,
    "dropping notes of API 2": dropping_notes,
    "children for the console": listing_children,
    "search in keys": searching(),
    "search in all keys": searching(key=b"", range_end=b"\0"),
    "search in values": searching(in_values=True),
    "watches after a change of rights": ending_watches,
    "watches by API 2 after a change of rights": ending_watches_of_v2,
    "hash": lambda world: world.store.hash_kv_steps(0),
    "hash while a compaction runs": hashing_while_compacting,
    "hash after a compaction": hashing_after_compacting,
    "hash of all buckets": hashing_all_buckets,
    "commit": committing,
    "saving a snapshot": saving_a_snapshot,
    "staging a snapshot": staging_a_snapshot,
    "making a spare segment": making_a_spare_segment,
}


@pytest.fixture(scope="module")
def measured(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str, int], Meter]:
    """Runs work over values of a length, once."""
    directory = tmp_path_factory.mktemp("steps")

    @cache
    def filled(length: int) -> Path:
        path = directory / str(length)
        world = World(path, Meter())
        world.fill(length, LENGTHS[length])
        world.backend.commit()
        world.backend.close()
        return path

    @cache
    def measure(work: str, length: int) -> Meter:
        path = directory / "work" / "db"
        path.parent.mkdir()
        copyfile(filled(length), path)
        meter = Meter()
        world = World(path, meter)
        if work != "start":
            # With the default pins, the steps do not depend on the hash seed.
            with applied_bounds(Options(bounds="production")):
                for _ in world.load():
                    pass
        meter.run(WORK[work](world))
        world.backend.close()
        rmtree(path.parent)
        return meter

    return measure


@pytest.mark.parametrize("length", LENGTHS)
@pytest.mark.parametrize("work", WORK)
def test_no_step_is_long(measured: Callable[[str, int], Meter], work: str, length: int) -> None:
    steps = measured(work, length).steps
    calls, read_bytes, taken_bytes = map(max, zip(*steps, strict=True))
    print(f"{len(steps)} steps: {calls} calls, {read_bytes >> 10} KiB, {taken_bytes >> 10} KiB")
    assert calls <= CALLS_MAX
    assert read_bytes <= READ_BYTES_MAX
    assert taken_bytes <= TAKEN_BYTES_MAX


def pauses() -> Iterator[tuple[str, str, int]]:
    """(file, function, line) of each pause of a function that has steps; line 0: it is one step."""
    for path in SOURCE.rglob("*.py"):
        if path.relative_to(SOURCE).as_posix().startswith(REQUEST_PATH + TESTED_ELSEWHERE):
            continue
        text = path.read_text()
        if "yield" not in text and "step(" not in text:
            continue
        for function in ast.walk(ast.parse(text)):
            if not isinstance(function, ast.FunctionDef) or function.returns is None:
                continue
            returns = ast.unparse(function.returns)
            if returns.startswith("Generator[Wait,") or function.name == "__await__":
                continue  # it waits for others, and is no work in steps
            if returns.startswith("Generator") or returns == "Steps":
                for node in ast.walk(function):
                    if isinstance(node, ast.Yield):
                        yield str(path), function.name, node.lineno
            elif returns == "bool" and re.fullmatch("([a-z].*_)?step", function.name):
                yield str(path), function.name, 0


def test_all_work_in_steps_is_measured(measured: Callable[[str, int], Meter]) -> None:
    passed: set[tuple[str, str, int]] = set()
    for work in WORK:
        for length in LENGTHS:
            passed |= measured(work, length).passed
    passed |= {(file, function, 0) for file, function, _ in passed}
    missing = [pause for pause in pauses() if pause not in passed]
    assert not missing, f"add a row to WORK that runs {missing}"
