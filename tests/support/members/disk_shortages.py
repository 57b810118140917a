"""Generated full disks on real ext4, XFS and btrfs, checked against a model of the keys.

A case ages its data with random updates, may break a link between two members, fills some disks
while clients keep writing, disturbs the members, and cures the shortage. These promises hold:

* No acknowledged write is lost, and all members have the same hash. A backup catches up.
* A minority's disk stops no write. Such a member may exit, and is restarted as systemd would.
* If a majority's disks are full, reads continue and no member exits.
* Deleting and compacting, or freeing space, ends the NOSPACE alarm without another command.
* No member's memory grows with the writes, except that of a minority without room.
"""

import asyncio
import shutil
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random
from typing import NamedTuple
from zlib import crc32

import pytest

from petcd.storage.backup.catalog import read_catalog
from petcd.wire import kv
from testkit.clusters import UNREACHABLE, call, serves
from testkit.polling import async_wait_until
from testkit.ports import free_ports
from testkit.proxied_cluster import ProxiedCluster
from testkit.requests import COMPACT, DEFRAGMENT, DELETE_RANGE, RANGE, SNAPSHOT, TXN, prefix_end
from testkit.servers import Server
from testkit.small_disks import XFS_BYTES_MIN, CannotMount, fill, release, small_disk

MIB = 1 << 20
OWN_DATA, PROGRAM, GREEDY = "the members' data", "a program", "a program that takes what is freed"
FOLLOWER, LEADER, MAJORITY, ALL = "a follower", "the leader", "a majority", "all members"
STUCK = "a follower, and a follower whose snapshot does not fit"
FILE_SYSTEMS = ("ext4", "xfs", "btrfs")
CUT, HELD = "closes its connections", "loses its packets"
SHARED, DATA, WAL, BOTH = "the shared disk", "the data disk", "the WAL disk", "both disks"
STOP, KILL, DOWNLOAD, DEFRAG = "SIGTERM", "SIGKILL", "a paused download", "a defragmentation"
KEPT, JUNK = b"/kept/", b"/junk/"
KEYS_BYTES = 12 * MIB
TXN_BYTES = 200_000
WRITERS = 2
# A member gets through this many writes only if it reuses its space, or has none to lose.
WAL_WRITES_BYTES, MINORITY_WRITES_BYTES = 40 * MIB, 420 * MIB
# A leader may keep 64 MiB of its log for a follower, plus twice the size of the data.
MEMORY_GROWTH_BYTES_MAX = 220 * MIB
TIMEOUT_S = 10.0
COMPACTION_TIMEOUT_S = 50.0  # After a minute, a member aborts a paused download in any case.
# Without a free block, btrfs tries to reclaim space before each write call, even an overwrite.
# A compaction makes thousands of such calls, which take about 10 ms each.
BTRFS_COMPACTION_TIMEOUT_S = 300.0
FLAGS = (
    *("--auto-compaction-retention=0", "--election-timeout=3000", "--max-txn-ops=1000"),
    *("--snapshot-count=100", "--log-level=info"),
)
# A member on a full disk has no room for a snapshot, so the log must outlast a majority's restarts.
CATCH_UP_ENTRIES, MINORITY_CATCH_UP_ENTRIES = 1000, 20


class Case(NamedTuple):
    """`cause` fills the `disks` of the `victims`. `events` happen while the disks are full.

    Attributes:
        has_delete: Whether keys are deleted and compacted while the disks are full.
        has_laggard: Whether a member is down while the disks fill, and then needs a snapshot.
        link: How the link between a victim and one other member is broken, if at all.
        key_padding_bytes: Long keys have tombstones that are as large as their rows.
    """

    seed: int
    file_system: str
    members: int
    victims: str
    disks: str
    cause: str
    is_slow: bool
    value_bytes: int
    events: tuple[str, ...]
    has_delete: bool
    has_laggard: bool = False
    has_quota: bool = True
    has_backup: bool = False
    link: str = ""
    key_padding_bytes: int = 0

    @property
    def is_minority(self) -> bool:
        return self.victims in (FOLLOWER, LEADER)

    @property
    def needs_space(self) -> bool:
        """Deleting returns no space that a program has taken from the reserve of the WAL."""
        has_lost_reserve = self.cause == GREEDY and self.disks != DATA
        return self.is_minority or has_lost_reserve or not self.has_delete


def draw(seed: int) -> Case:
    """Return a case. Nine consecutive seeds have each cause on each file system."""
    random, cause = Random(seed), (OWN_DATA, PROGRAM, GREEDY)[(seed + seed // 3) % 3]
    members = random.choice((1, 3, 3, 3))
    victims = random.choice((FOLLOWER, LEADER, MAJORITY, STUCK, ALL)) if members > 1 else ALL
    disks = random.choice((SHARED, SHARED, DATA, BOTH, DATA if cause == OWN_DATA else WAL))
    value_bytes = random.choice((600, 1500, 4100, 30_000))
    return Case(
        seed=seed,
        file_system=FILE_SYSTEMS[seed % 3],
        members=members,
        victims=victims,
        disks=DATA if (victims, disks) == (STUCK, WAL) else disks,
        cause=cause,
        is_slow=random.random() < 0.4,
        value_bytes=value_bytes,
        events=tuple(random.sample((STOP, KILL, DOWNLOAD, DEFRAG), random.randint(1, 3))),
        has_delete=random.random() < 0.7,
        has_laggard=victims in (FOLLOWER, MAJORITY) and random.random() < 0.4,
        has_quota=seed % 4 != 0,
        has_backup=random.random() < 0.3,
        link=random.choice(("", CUT, HELD)) if members > 1 else "",
        key_padding_bytes=random.choice((0, 0, 4000)) if value_bytes == 4100 else 0,
    )


class Model:
    """The checksums of the values that each key may have. None stands for a missing key."""

    def __init__(self) -> None:
        self.acknowledged: dict[bytes, int | None] = {}
        self.unknown: dict[bytes, set[int]] = defaultdict(set)  # A failed put may still be applied.

    def wrong_keys(self, found: dict[bytes, int]) -> list[bytes]:
        return [
            key
            for key in {*self.acknowledged, *found}
            if found.get(key) not in (self.acknowledged.get(key), *self.unknown[key])
        ]


class Trial:
    """One case on one cluster."""

    def __init__(self, case: Case, folder: Path, stack: ExitStack) -> None:
        self._case, self._stack = case, stack
        self._random, self._model = Random(case.seed), Model()
        self._disks: dict[Server, list[Path]] = {}  # those that the case may fill
        self._members = [self._new_member(folder / f"m{n}") for n in range(case.members)]
        ports = free_ports(case.members)
        self.cluster = ProxiedCluster(self._members, ports, uses_proxies=bool(case.link))
        self._victims: list[Server] = []
        self._unserving: list[Server] = []  # those that need not serve until the cure
        self._link_ends: list[Server] = []
        self._key_count = KEYS_BYTES // case.value_bytes
        self._prefixes = [KEPT, JUNK, JUNK, JUNK]
        self._value_bytes, self._txn_bytes, self._pause_s = case.value_bytes, TXN_BYTES, 0.0
        self._written_bytes = self._rejections = self._revision = 0
        self._is_growing = self._is_filling = False
        self._writers: list[asyncio.Task[None]] = []
        self._is_writing = False
        self._first_memory: dict[int, int] = {}  # by process ID

    def _new_member(self, folder: Path) -> Server:
        def mount(name: str) -> Path:
            # A data disk that the case does not fill must hold the writes of a paused download.
            is_large = self._case.is_minority or (name, self._case.disks) == ("disk", WAL)
            size_bytes = XFS_BYTES_MIN + 2 * MINORITY_WRITES_BYTES * is_large
            disk = small_disk(folder / name, size_bytes, self._case.file_system)
            return self._stack.enter_context(disk)

        folder.mkdir()
        data = mount("disk")
        wal = data if self._case.disks == SHARED else mount("wal-disk")
        flags = [f"--data-dir={data}/data", *[f"--wal-dir={wal}/wal"] * (wal != data)]
        entries = MINORITY_CATCH_UP_ENTRIES if self._case.is_minority else CATCH_UP_ENTRIES
        flags.append(f"--snapshot-catchup-entries={entries}")
        flags += ["--quota-backend-bytes=-1"] * (not self._case.has_quota)
        flags += [f"--backup-dir={data}/backup"] * self._case.has_backup
        member = Server("petcd", *FLAGS, *flags, name=folder.name, folder=folder)
        self._stack.callback(member.kill)
        self._disks[member] = {WAL: [wal], BOTH: [data, wal]}.get(self._case.disks, [data])
        return member

    async def run(self) -> None:
        await self.cluster.start()
        await self._age()
        leader = await self.cluster.leader()
        followers = [member for member in self._members if member is not leader]
        chosen = {FOLLOWER: followers[-1:], LEADER: [leader], MAJORITY: [leader, *followers[:1]]}
        self._victims = {**chosen, STUCK: followers}.get(self._case.victims, self._members)
        self._unserving = self._victims if self._case.is_minority else []
        if self._case.has_laggard or self._case.victims == STUCK:
            await self._leave_behind(followers[-1])
        if self._case.victims == STUCK:
            await self._deny_snapshot(followers[-1])
        if self._case.link:
            self._break_link(followers)
        self._is_filling = True
        filler = asyncio.create_task(self._fill())
        try:
            await (self._outlast_minority() if self._case.is_minority else self._reach_alarm())
            for event in self._case.events:
                await self._disturb(event)
            if self._case.has_delete:
                await self._delete_and_compact()
            if self._case.needs_space:
                await self._free_space(filler)
            await self._write_more(self._txn_bytes * 20, "the cluster does not heal")
            await self._stop_writers()
            await self._free_space(filler)  # The first member to fill up may have no reserve left.
            self._mend_link()
            await self._compare()
        finally:
            self._is_filling = False
            await filler

    # -- clients ---------------------------------------------------------------------------------

    def _start_writers(self) -> None:
        self._is_writing = True
        self._writers = [asyncio.create_task(self._write(n)) for n in range(WRITERS)]

    async def _stop_writers(self) -> None:
        self._is_writing = False
        await asyncio.gather(*self._writers)

    async def _write(self, writer: int) -> None:
        """Keep updating random keys, which no other writer has."""
        random, model = self._random, self._model
        while self._is_writing:
            count = max(1, self._txn_bytes // self._value_bytes)
            self._key_count += count * self._is_growing
            numbers = random.sample(range(writer, self._key_count, WRITERS), count)
            prefixes, padding = self._prefixes, b"k" * self._case.key_padding_bytes
            keys = [b"%s%d%s" % (prefixes[n // 2 % len(prefixes)], n, padding) for n in numbers]
            values = {key: random.randbytes(self._value_bytes - len(padding)) for key in keys}
            puts = [kv.PutRequest(key=key, value=value) for key, value in values.items()]
            request = kv.TxnRequest(success=[kv.RequestOp(request_put=put) for put in puts])
            try:
                reply = await call(self._any_member(), TXN, request.encode(), TIMEOUT_S)
            except UNREACHABLE as error:
                self._rejections += "database space exceeded" in str(error)
                for key, value in values.items():
                    model.unknown[key].add(crc32(value))
                await asyncio.sleep(0.03)
            else:
                model.acknowledged.update({key: crc32(value) for key, value in values.items()})
                self._revision = max(self._revision, kv.TxnResponse.decode(reply).header.revision)
                self._written_bytes += count * self._value_bytes
                await asyncio.sleep(self._pause_s)

    def _any_member(self) -> Server:
        """A client that has failed over avoids a member without room or without a leader."""
        avoided = self._unserving + self._link_ends
        members = [member for member in self.cluster.running() if member not in avoided]
        return self._random.choice(members or self._members)

    async def _request(
        self, path: str, request, member: Server | None = None, timeout_s: float = 90
    ) -> bytes:
        """Repeat a request until it succeeds, because an election can interrupt it."""
        errors = []

        async def attempt() -> list[bytes]:
            try:
                return [await call(member or self._any_member(), path, request.encode(), TIMEOUT_S)]
            except UNREACHABLE as error:
                errors.append(error)
                return [b""] if path == COMPACT and "has been compacted" in str(error) else []

        return (await self._wait(attempt, lambda: f"{path} fails: {errors[-1]!r}", timeout_s))[0]

    async def _write_more(self, size_bytes: int, failure: str) -> None:
        goal_bytes = self._written_bytes + size_bytes
        await self._wait(lambda: self._written_bytes >= goal_bytes, lambda: failure)

    async def _compact(self, timeout_s: float = 90) -> None:
        request = kv.CompactionRequest(revision=self._revision, physical=True)
        await self._request(COMPACT, request, timeout_s=timeout_s)

    # -- the steps of a case ---------------------------------------------------------------------

    async def _age(self) -> None:
        self._start_writers()
        await self._write_more(KEYS_BYTES // 2, "the cluster accepts no writes")
        for _ in range(2):
            await self._compact()
            await self._write_more(KEYS_BYTES // 2, "the cluster accepts no writes")

    async def _leave_behind(self, member: Server) -> None:
        await self._stop_writers()
        await asyncio.to_thread(member.stop)
        for _ in range(CATCH_UP_ENTRIES // 40):
            request = kv.DeleteRangeRequest(key=b"absent")
            await asyncio.gather(*(self._request(DELETE_RANGE, request) for _ in range(50)))
        self._start_writers()

    async def _deny_snapshot(self, member: Server) -> None:
        await self._stop_writers()
        fill(self._disks[member][0], KEYS_BYTES // 4)
        self._unserving = [member]
        member.spawn()
        log = member.folder / "log"
        await self._wait(lambda: "STALLED" in log.read_text(), lambda: "the snapshot has fitted")
        self._start_writers()

    def _break_link(self, followers: list[Server]) -> None:
        """Any link of a minority may break. Otherwise, the leader keeps its links."""
        self._link_ends = followers
        if self._case.is_minority:
            others = [each for each in self._members if each not in self._victims]
            self._link_ends = [*self._victims, self._random.choice(others)]
        for link in self.cluster.network.both(*(each.name for each in self._link_ends)):
            link.cut, link.held = self._case.link == CUT, self._case.link == HELD
        self.cluster.network.changed()

    def _mend_link(self) -> None:
        self._link_ends = []
        self.cluster.network.restore()

    def _full_disks(self) -> list[Path]:
        return [disk for member in self._victims for disk in self._disks[member]]

    async def _fill(self) -> None:
        """For OWN_DATA, the other files only make the disks small enough to fill soon."""
        case = self._case
        left_bytes = 12 * MIB if case.cause == OWN_DATA or case.is_slow else 0
        while self._is_filling:
            for disk in self._full_disks():
                await asyncio.to_thread(fill, disk, left_bytes)
            if case.cause == OWN_DATA or (case.cause == PROGRAM and not left_bytes):
                return
            await asyncio.sleep(0.3 if left_bytes else 0.02)
            left_bytes = max(0, left_bytes - MIB)

    async def _free_space(self, filler: asyncio.Task[None]) -> None:
        self._is_filling = False
        await filler
        for disk in self._full_disks():
            release(disk)

    async def _reach_alarm(self) -> None:
        """A WAL that has its own full disk can also continue without an alarm."""
        case, start_bytes = self._case, self._written_bytes
        self._is_growing, self._pause_s = True, 0.1 * case.is_slow

        def is_reached() -> bool:
            is_enough = case.disks == WAL and self._written_bytes > start_bytes + WAL_WRITES_BYTES
            return self._rejections > 20 or is_enough

        await self._wait(is_reached, lambda: "no NOSPACE alarm", 240)
        self._mend_link()  # After the next election, it could separate a member from its leader.
        await self._calm_down()

    async def _outlast_minority(self) -> None:
        self._is_growing = True
        await self._write_more(KEYS_BYTES, "a minority stops the writes")
        self._is_growing = False
        for member in set(self._members) - set(self.cluster.running()):
            member.spawn()
        await self._stop_writers()
        self._key_count, self._value_bytes = 100, TXN_BYTES // 2  # Large values are fast.
        self._start_writers()
        for _ in range(MINORITY_WRITES_BYTES // KEYS_BYTES):
            await self._write_more(KEYS_BYTES, "a minority stops the writes")
            await self._compact()
        await self._calm_down()

    async def _calm_down(self) -> None:
        """Continue with a load that does not fill the disks again, and start a laggard."""
        await self._stop_writers()
        self._prefixes, self._is_growing, self._pause_s = [KEPT], False, 0.05
        self._txn_bytes = self._value_bytes = min(self._case.value_bytes, 4100)
        self._start_writers()
        for member in set(self._members) - set(self.cluster.running()):
            member.spawn()
        await self._check_reads()

    async def _disturb(self, event: str) -> None:
        member = self._random.choice(self._victims)
        if event == KILL:
            member.kill()
            member.spawn()
        elif event == STOP:
            code = await asyncio.to_thread(member.stop)
            assert code in (0, -15) or self._case.is_minority, (code, member.log())
            member.spawn()
        elif event == DEFRAG:
            with suppress(*UNREACHABLE):  # The copy need not fit.
                await call(member, DEFRAGMENT, b"", TIMEOUT_S)
        elif member not in self._unserving:
            await self._pause_download(member)
        await self._check_reads()

    async def _pause_download(self, member: Server) -> None:
        connection, events = await member.connect(), []
        self._stack.callback(connection.close)
        stream = connection.open_stream(SNAPSHOT, events.append, lambda *end: events.append(end))
        stream.send(b"", last=True)
        connection.flush()
        await self._wait(lambda: events, lambda: "the download does not start")
        connection.transport.pause_reading()

    async def _delete_and_compact(self) -> None:
        request = kv.DeleteRangeRequest(key=JUNK, range_end=prefix_end(JUNK))
        reply = kv.DeleteRangeResponse.decode(await self._request(DELETE_RANGE, request))
        self._revision = max(self._revision, reply.header.revision)
        for key in [key for key in self._model.acknowledged if key.startswith(JUNK)]:
            self._model.acknowledged[key] = None
        is_slow = (self._case.file_system, self._case.cause) == ("btrfs", GREEDY)
        timeout_s = BTRFS_COMPACTION_TIMEOUT_S if is_slow else COMPACTION_TIMEOUT_S
        async with asyncio.timeout(timeout_s):
            await self._compact(timeout_s)
        await self._check_reads()

    # -- checks ----------------------------------------------------------------------------------

    async def _wait(self, condition: Callable, describe: Callable[[], str], timeout_s: float = 90):
        """Wait for `condition`, and meanwhile check the promises that must always hold."""

        async def holds():
            self._supervise()
            result = condition()
            return await result if isinstance(result, Awaitable) else result

        return await async_wait_until(holds, describe, timeout_s=timeout_s)

    def _supervise(self) -> None:
        is_minority = self._case.is_minority
        assert not (is_minority and self._rejections), "a minority has raised NOSPACE"
        for member in self.cluster.running():
            may_exit = is_minority and member in self._victims
            if member.process.poll() is not None:
                assert may_exit, f"{member.name} exits with {member.process.poll()}: {member.log()}"
                member.spawn()
            elif self._victims and not may_exit:
                with suppress(KeyError):  # The process is exiting.
                    self._check_memory(member)

    def _check_memory(self, member: Server) -> None:
        """Any member may be the leader. The first size of a process is taken once it has loaded."""
        size_bytes = member.usage().anonymous_bytes
        first_bytes = self._first_memory.setdefault(member.process.pid, max(size_bytes, 64 * MIB))
        assert size_bytes < first_bytes + MEMORY_GROWTH_BYTES_MAX, f"{member.name} keeps growing"

    async def _check_reads(self) -> None:
        for member in self._members:
            if member not in self._unserving:
                await self._wait(lambda m=member: serves(m), lambda: "reads have stopped")

    async def _compare(self) -> None:
        for member in self._members:
            found, start = {}, b"/"
            while start:
                request = kv.RangeRequest(key=start, range_end=b"0", limit=2000)
                page = kv.RangeResponse.decode(await self._request(RANGE, request, member))
                found.update({each.key: crc32(each.value) for each in page.kvs})
                start = page.kvs[-1].key + b"\0" if page.more else b""
            assert not self._model.wrong_keys(found), member.name
        hashes = await self.cluster.hashes(self._revision)
        assert len({each.hash for each in hashes.values()}) == 1, hashes
        for member in self._members if self._case.has_backup else ():
            await self._wait(lambda m=member: self._is_backed_up(m), lambda: "the backup is stuck")

    def _is_backed_up(self, member: Server) -> bool:
        timelines = read_catalog(str(member.folder / "disk/backup"))
        return any(last.revision >= self._revision for one in timelines for _, last in one.ranges())

    def report(self) -> str:
        """Return the state of the disks and the end of each log."""
        lines = [f"{self._written_bytes // MIB} MiB written, {self._rejections} writes rejected"]
        for member in self._members:
            for disk in sorted(member.folder.glob("*disk")):
                files = (path for path in disk.rglob("*") if path.is_file())
                sizes = " ".join(f"{path.name}={path.stat().st_size}" for path in files)
                lines.append(f"{member.name} {disk.name}: {shutil.disk_usage(disk).free} {sizes}")
            lines += (member.folder / "log").read_text(errors="replace").splitlines()[-8:]
        return "\n".join(lines)


async def _run(case: Case, folder: Path) -> None:
    with ExitStack() as stack:
        trial = Trial(case, folder, stack)
        try:
            await trial.run()
        finally:
            with suppress(OSError):
                print(trial.report())
            await trial.cluster.network.close()


def check(case: Case, folder: Path) -> None:
    """Run a case in the empty directory `folder`, or skip the test if it cannot mount disks."""
    print(case)
    try:
        asyncio.run(_run(case, folder))
    except CannotMount as error:
        pytest.skip(str(error))
