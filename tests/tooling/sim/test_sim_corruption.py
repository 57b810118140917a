"""Corruption of synced data is detected, and the affected member is replaced."""

from collections import Counter
from collections.abc import Callable
from random import Random

import pytest

from petcd.core.raft.types import Entry, HardState
from petcd.storage.backend import KEY
from petcd.storage.errors import StorageError, WalCorrupt
from petcd.storage.wal.log import Wal
from petcd.storage.wal.reader import Replay, read_wal
from sim.cluster import Slot
from sim.cluster_suite import run_seed
from sim.corruption import (
    ENTRY,
    STATE,
    flipped_bits,
    flipped_row,
    is_proved,
    misplaced_write,
    records_of,
)
from sim.disk import Corruption, Disk
from sim.faults import FAULTS, draw_kinds
from sim.options import Options
from sim.simulation import Simulation

pytestmark = pytest.mark.slow

DIRECTORY = "/wal"
VOTE = 0x8E9E05C52164694D
Choose = Callable[[Disk, str, Random], list[Corruption]]


def disk_with_a_log(seed: int) -> Disk:
    """Some segments of entries, each batch synced; not every batch ends in a hard state."""
    random = Random(seed)
    disk = Disk(random)
    wal = Wal.create(DIRECTORY, b"member", files=disk, segment_bytes=4096, background=False)
    index = 0
    for _ in range(random.randint(1, 60)):
        entries = [
            Entry(0, 2, index + n, b"value-%d" % n * random.randint(1, 20)) for n in (1, 2, 3)
        ]
        index += 3
        state = HardState(2, VOTE, index) if random.random() < 0.8 else None
        wal.save(state, entries)
        wal.sync()
        while wal.prepare():
            pass
    return disk


def what(replay: Replay) -> tuple[object, ...]:
    return replay.metadata, replay.hard_state, replay.entries, replay.snapshots


@pytest.mark.parametrize("choose", [flipped_bits, misplaced_write])
def test_injected_corruption_is_detected_or_has_no_effect(choose: Choose) -> None:
    found = harmless = 0
    for seed in range(300):
        disk = disk_with_a_log(seed)
        whole = what(read_wal(DIRECTORY, files=disk))
        corruptions = choose(disk, DIRECTORY, Random(seed))
        disk.corrupt(corruptions)
        try:
            assert what(read_wal(DIRECTORY, files=disk)) == whole, (seed, corruptions)
            harmless += bool(corruptions)
        except StorageError as error:
            assert isinstance(error, WalCorrupt), (seed, error)
            assert "\n" not in str(error) and str(error).startswith(f"WAL is corrupt: {DIRECTORY}/")
            found += 1
        disk.undo_corruption()
        assert what(read_wal(DIRECTORY, files=disk)) == whole
    assert found > 150
    assert harmless < 60


def test_records_are_parsed_in_write_order() -> None:
    disk = disk_with_a_log(3)
    name = disk.names(DIRECTORY)[0]
    records = records_of(disk.read(f"{DIRECTORY}/{name}"))
    assert [record.kind for record in records[:6]] == [4, 1, 5, ENTRY, ENTRY, ENTRY]
    assert all(record.start % 8 == 0 for record in records)


def test_only_an_entry_its_state_and_one_more_record_prove_a_sync() -> None:
    disk = disk_with_a_log(3)
    name = disk.names(DIRECTORY)[0]
    records = records_of(disk.read(f"{DIRECTORY}/{name}"))
    kinds = [record.kind for record in records]
    state = kinds.index(STATE)
    assert is_proved(records[: state + 2], records[state - 1].start)
    assert not is_proved(records[: state + 1], records[state - 1].start)
    assert not is_proved(records[: state + 2], records[state].start)


def test_overwritten_corruption_is_not_undone() -> None:
    disk = disk_with_a_log(1)
    path = f"{DIRECTORY}/{disk.names(DIRECTORY)[-1]}"
    before = disk.read(path)
    disk.corrupt([Corruption(path, 0, before[:8], b"12345678")])
    assert disk.read(path)[:8] == b"12345678"
    disk.open(path).write(0, b"news")
    disk.undo_corruption()
    assert disk.read(path)[:8] == b"news5678"
    assert not disk.corruptions


def test_a_corrupt_row_is_restored_unless_overwritten() -> None:
    disk = Disk(Random(1))
    disk.corrupt_row(flipped_row(disk.store, Random(1)))
    assert not disk.is_corrupt
    rows = disk.store.buckets[KEY]
    for is_there in (True, False):
        rows[b"row"] = b"value"
        flipped = flipped_row(disk.store, Random(1))
        assert flipped is not None
        disk.corrupt_row(flipped)
        assert disk.is_corrupt
        assert rows[b"row"] == flipped.after != b"value"
        if not is_there:
            rows[b"row"] = b"other"
        disk.restore_row(flipped)
        assert rows[b"row"] == (b"value" if is_there else b"other")


def slot_of(sim: Simulation) -> Slot:
    return sim.slots[0]


def test_a_wal_corruption_error_is_accepted_only_after_injected_corruption() -> None:
    slot = slot_of(Simulation(Options(members=3)))
    slot.record_fatal_error(WalCorrupt("/wal/x", 0, "crc"))
    assert slot.deaths and not slot.is_lost
    slot = slot_of(Simulation(Options(members=3)))
    slot.disk.corruptions = [Corruption("/wal/x", 0, b"a", b"b")]
    slot.record_fatal_error(AssertionError("something else"))
    assert slot.deaths and not slot.is_lost


@pytest.mark.parametrize("kind", ["bit-rot", "misplaced-write", "rotten-row", "corrupt-row"])
def test_a_member_with_a_corrupt_disk_is_replaced(kind: str) -> None:
    sim = Simulation(
        Options(seed=1, members=3, features="none", duration_s=20.0, kinds=kind, interval_s=1.0)
    )
    sim.run()
    assert max(slot.number for slot in sim.slots) > 3
    assert len(sim.slots) == 3


def test_no_corruption_is_injected_in_a_single_member_cluster() -> None:
    options = Options(
        seed=1, members=1, features="none", duration_s=10.0, kinds="bit-rot", interval_s=1.0
    )
    outcome = run_seed(options)
    assert (outcome.failure, outcome.faults) == ("", {})


def test_each_fault_kind_is_enabled_in_some_runs_and_not_in_most() -> None:
    drawn = Counter(kind for seed in range(1, 101) for kind in draw_kinds(seed))
    assert all(10 <= drawn[kind] <= 40 for kind in FAULTS)
