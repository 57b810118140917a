"""One member's storage, opened by the production startup code, without a server.

Each seed corrupts a copy of a data directory, either before startup or while the store is open, and
then reads, exports, writes, compacts, defragments and restarts. Every result must be a corruption
error, or equal the result on an intact copy. A start that succeeds must not be followed by an
error, because only a failed start leads to a repair. A seed runs in forked processes, because LMDB
can crash on a page that becomes corrupt while the file is open.
"""

import os
import resource
import shutil
import signal
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from io import BytesIO
from pathlib import Path
from random import Random

from petcd.base.steps import finish
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.raft.types import ConfState
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger
from petcd.server.start.bootstrap import restart
from petcd.server.start.member_directory import Position, write_member_dir
from petcd.storage.backend import BUCKETS
from petcd.storage.datadir import DataDir
from petcd.storage.directory_lock import DirectoryLock
from petcd.storage.errors import BackendCorrupt, CopyFailed, StorageFailed
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.lmdb.salvage import CorruptFile
from petcd.storage.snapshots.file import write_snapshot
from petcd.wire.auth import User
from petcd.wire.internal import Metadata
from petcd.wire.kv import DeleteRangeRequest, RangeRequest
from sim.bit_rot.corruption import corrupt

KEYS = [b"/key/%03d" % number for number in range(150)]
USERS = [b"alice", b"bob", b"long" * 150, b"long" * 151]
DATABASE = "member/snap/db"
TIMEOUT_S = 120
_CRASHES = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS, signal.SIGFPE)
_CONFIG = load_config([], {})
Results = dict[str, object]


class _OpenData:
    """A data directory after a successful start."""

    def __init__(self, path: Path) -> None:
        self._directory = DataDir(path=str(path))
        log = Logger(level="error", style="json", outputs=())
        self._opened = restart(_CONFIG, self._directory, log, lambda rows: None)
        assert isinstance(self._opened.backend, LmdbBackend)
        self.store, self.backend = self._opened.member.store, self._opened.backend

    def close(self) -> None:
        self.backend.close()
        self._opened.wal.close()
        self._directory.close()

    def write(self, random: Random) -> None:
        """Change keys and a user, compact, and commit once."""
        for key in random.choices(KEYS, k=120):
            if random.random() < 0.1:
                self.store.delete_range(DeleteRangeRequest(key=key))
            else:
                (size,) = random.choices((0, 20, 300, 5000), (5, 60, 34, 1))
                self.store.put_plain(key, random.randbytes(size))
        for name in USERS:
            user = User(name=name, password=random.randbytes(20))
            self.backend.put(b"authUsers", name, user.encode())
        self.store.compact(self.store.revision // 3)
        finish(self.store.compaction_steps())
        self.backend.commit()

    def reads(self) -> Iterator[tuple[str, Callable[[], object]]]:
        """Yield every way in which stored data leaves a member."""
        store = self.store
        for key in KEYS:
            yield f"get {key.decode()}", partial(store.get, key)
        for number, name in enumerate(USERS):
            yield f"user {number}", partial(self.backend.get, b"authUsers", name)
        for revision in range(store.revision, store.compact_revision, -90):
            yield f"list at {revision}", partial(self._list, revision)
            yield f"watch from {revision}", partial(self._events, revision)
        yield "hash", lambda: store.hash_kv(0)[0].hash
        yield "snapshot", self._snapshot
        yield "rows", self._rows

    def _list(self, revision: int) -> object:
        return self.store.range(RangeRequest(key=b"/", range_end=b"0", revision=revision)).kvs

    def _events(self, revision: int) -> object:
        changes = self.store.history(revision, revision + 100, with_prev=True)
        return [(change.kv, self.store.prev_kv(change)) for change in changes]

    def _snapshot(self) -> object:
        with closing(self.backend.snapshot_view()) as view, BytesIO() as file:
            write_snapshot(view, file)
            return file.getvalue()

    def _rows(self) -> object:
        """Read a view as a continuous backup does."""
        with closing(self.backend.snapshot_view()) as view:
            return {(name, row) for name in BUCKETS for row in view.scan(name, b"", None)}

    def count_errors(self, expected: Results) -> int:
        """Run all reads, and return how many report corruption. Raises AssertionError."""
        errors = 0
        for name, read in self.reads():
            try:
                assert read() == expected.get(name), f"wrong data: {name}"
            except BackendCorrupt:
                errors += 1
        return errors


class History:
    """An intact data directory, and its results before and after one more round of writes."""

    def __init__(self, scratch: Path, number: int) -> None:
        self._intact, self._copy = scratch / f"intact-{number}", scratch / f"copy-{number}"
        records = MemberRecords((MemberInfo(1, ("http://127.0.0.1:2380",)),), (), "")
        identity, position = Metadata(NodeID=1, ClusterID=1), Position(1, 1, ConfState(voters=[1]))
        with DirectoryLock(str(self._intact)) as lock:
            write_member_dir(lock, (), identity, records, position)
        with closing(_OpenData(self._intact)) as member:
            for turn in range(3 + number):
                member.write(Random(f"history {number} {turn}"))
            if number % 2 == 0:
                member.backend.defragment()
            # A start may fall back to the previous commit. No WAL entry would redo the last one.
            member.backend.delete(b"meta", b"absent")
            member.backend.commit()
        for segment in self._intact.glob("member/wal/*"):
            os.truncate(segment, 4096)  # The rest is preallocated, and slow to copy.
        shutil.copytree(self._intact, self._copy)
        with closing(_OpenData(self._copy)) as member:
            self._revision = member.store.revision
            self._before: Results = {name: read() for name, read in member.reads()}
            member.write(Random(0))
            self._after: Results = {name: read() for name, read in member.reads()}

    def run(self, seed: int) -> str:
        """Return the seed's outcome, which starts with FAILED if it is not acceptable."""
        shutil.rmtree(self._copy)
        shutil.copytree(self._intact, self._copy)
        random = Random(seed)
        if random.random() < 0.5:
            what = corrupt(self._copy / DATABASE, random)
            outcome = _forked(self._stopped)
            is_bad = outcome.startswith(("FAILED", "crashed"))
            return f"FAILED stopped, {what}: {outcome}" if is_bad else f"stopped: {outcome}"
        outcome, restarted = _forked(partial(self._running, random)), _forked(self._restarted)
        is_bad = outcome.startswith("FAILED") or restarted.startswith(("FAILED", "crashed"))
        return (
            f"FAILED running: {outcome}; restart: {restarted}" if is_bad else f"running: {outcome}"
        )

    def _stopped(self) -> str:
        try:
            member = _OpenData(self._copy)
        except BackendCorrupt:
            self._check_salvage()
            return "detected"
        assert self._exercise(member) == "harmless", "startup missed the corruption"
        return "harmless"

    def _running(self, random: Random) -> str:
        member = _OpenData(self._copy)
        corrupt(self._copy / DATABASE, random)
        return self._exercise(member)

    def _restarted(self) -> str:
        with suppress(BackendCorrupt):
            member = _OpenData(self._copy)
            is_before = member.store.revision == self._revision
            errors = member.count_errors(self._before if is_before else self._after)
            assert not errors, "startup missed the corruption"
        return "passed"

    def _exercise(self, member: _OpenData) -> str:
        errors = member.count_errors(self._before)
        try:
            member.write(Random(0))
            errors += member.count_errors(self._after)
            with suppress(CopyFailed):  # LMDB refuses to copy a file that has leaked a free page.
                member.backend.defragment()
        except BackendCorrupt, StorageFailed:
            return "detected"
        return "detected" if errors + member.count_errors(self._after) else "harmless"

    def _check_salvage(self) -> None:
        with closing(CorruptFile(str(self._copy / DATABASE))) as file:
            found = [file.remains(name) for name in BUCKETS]
            rows = {(each.bucket, row) for each in found for row in file.rows(each)}
        intact = self._before["rows"]
        assert isinstance(intact, set) and rows <= intact, "wrong data: salvage"
        lost = {(each.bucket, key) for each in found for key in each.lost}
        assert lost == {(name, row[0][:511]) for name, row in intact - rows}, "wrong list of losses"
        assert len(rows) > len(intact) / 2, "salvage lost most rows"


def _forked(work: Callable[[], str]) -> str:
    """Return the result of `work` in a child process."""
    reading, writing = os.pipe()
    if (pid := os.fork()) == 0:
        try:
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
            os.dup2(os.open(os.devnull, os.O_WRONLY), 2)  # LMDB prints its failed assertions.
            signal.alarm(TIMEOUT_S)
            os.write(writing, work().encode())
        except Exception as error:
            os.write(writing, f"FAILED {error!r}".encode())
        finally:
            os._exit(0)
    os.close(writing)
    with open(reading) as pipe:
        outcome = pipe.read()
    code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return "crashed in LMDB" if -code in _CRASHES else outcome or f"FAILED with exit code {code}"
