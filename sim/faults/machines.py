"""Faults of one machine: its process, its disk and its clock. Each returns whether it applied."""

from collections.abc import Callable
from functools import partial

from sim.cluster import Slot, running
from sim.corruption import corrupt_row, flipped_bits, flipped_row, misplaced_write
from sim.disk import Disk
from sim.faults.injector import Injector
from sim.member_files import WAL_DIR

# -- processes -------------------------------------------------------------------------------------


def kill(faults: Injector, slot: Slot) -> bool:
    """Send SIGKILL. Everything that the process wrote reaches the disk."""
    faults.crash(slot, power_lost=False)
    return True


def cut_power(faults: Injector, slot: Slot) -> bool:
    """Lose a part of the writes that were not synced."""
    faults.crash(slot, power_lost=True)
    return True


def cut_power_of_all(faults: Injector) -> bool:
    """Cut the power of all members at the same time."""
    for slot in running(faults.sim.slots):
        faults.crash(slot, power_lost=True)
    return True


def crash_in_a_disk_call(faults: Injector, slot: Slot) -> bool:
    """Kill the process in the middle of one of its next disk operations."""
    slot.disk.crash_in = faults.random.randint(1, 12)
    return True


def crash_while_applying(faults: Injector, slot: Slot) -> bool:
    """Kill the process during its next entry of several steps, or shortly after that entry."""
    if not faults.sim.features.has("small-steps"):
        return False
    run, delay_s = slot.run, faults.random.choice((0.0, 0.05)) * faults.random.random()

    def crash() -> None:
        if slot.run is run:
            faults.crash(slot, power_lost=slot.power_lost)

    faults.sim.small_steps.when_paused[slot.number] = lambda: faults.after(delay_s, crash)
    return True


def stop_cleanly(faults: Injector, slot: Slot) -> bool:
    """Send SIGTERM."""
    assert slot.run is not None
    slot.run.process.call_soon(slot.run.stop)
    return True


def pause(faults: Injector, slot: Slot) -> bool:
    """Send SIGSTOP, and later SIGCONT."""
    assert slot.run is not None
    slot.run.process.pause(faults.duration_s())
    return True


def slow_down_applying(faults: Injector, slot: Slot) -> bool:
    """Let the apply queue grow for up to four seconds, while Raft continues."""
    slot.applies_from_s = faults.sim.schedule.now_s + faults.random.uniform(0.2, 4.0)
    return True


# -- disks -----------------------------------------------------------------------------------------


def fail_a_sync(faults: Injector, slot: Slot) -> bool:
    """Make the next sync return an error."""
    slot.disk.sync_fails = True
    return True


def fill_the_disk(faults: Injector, slot: Slot) -> bool:
    """Let no file grow for a while."""
    return faults.set_for_a_while(slot.disk, "full", True, False)


def slow_down_the_disk(faults: Injector, slot: Slot) -> bool:
    """Make syncs take between a few milliseconds and three seconds."""
    most_s = faults.random.choice((0.02, 0.2, 3.0))
    sync_s = partial(faults.random.uniform, 0, most_s)
    return faults.set_for_a_while(slot.disk, "sync_s", sync_s, lambda: 0.0)


def flip_wal_bits(faults: Injector, slot: Slot) -> bool:
    """Flip bits in the synced WAL."""
    return _corrupt(faults, slot, lambda d: d.corrupt(flipped_bits(d, WAL_DIR, faults.random)))


def misplace_a_write(faults: Injector, slot: Slot) -> bool:
    """Lose a sector of the WAL, or write it to a wrong place."""
    return _corrupt(faults, slot, lambda d: d.corrupt(misplaced_write(d, WAL_DIR, faults.random)))


def flip_a_row_bit(faults: Injector, slot: Slot) -> bool:
    """Change a row and its checksum, which only a comparison with the peers reveals."""
    return _corrupt(
        faults, slot, lambda disk: disk.corrupt_row(flipped_row(disk.store, faults.random))
    )


def corrupt_a_row(faults: Injector, slot: Slot) -> bool:
    """Corrupt a row of a running or a stopped member, which must notice it by itself."""
    if faults.admin is None or not faults.admin.can_spare_a_disk():
        return False
    if faults.random.random() < 0.3:
        faults.crash(slot, power_lost=False)
    slot.disk.had_corrupt_row = corrupt_row(slot.disk.store, faults.random)
    return slot.disk.had_corrupt_row


def _corrupt(faults: Injector, slot: Slot, corrupt: Callable[[Disk], object]) -> bool:
    """Kill a member and corrupt its synced data, if the cluster can do without the member."""
    if faults.admin is None or not faults.admin.can_spare_a_disk():
        return False
    faults.crash(slot, power_lost=False)
    corrupt(slot.disk)
    return True


# -- clocks ----------------------------------------------------------------------------------------


def step_the_clock(faults: Injector, slot: Slot) -> bool:
    """Step the wall clock in either direction, by up to a second or by up to a day."""
    faults.set_clock(slot, faults.random.uniform(-1, 1) * faults.random.choice((1, 86_400)))
    return True


def reset_the_clock(faults: Injector, slot: Slot) -> bool:
    """Reboot a machine without a real-time clock twice. Each process starts at the same time."""
    assert slot.run is not None
    started_s = slot.run.started_wall_s

    def reboot(count: int) -> None:
        if slot.run is not None:
            slot.end(power_lost=True)
            faults.sim.clients_process.call_later(faults.random.uniform(0.1, 1.0), boot, count)

    def boot(count: int) -> None:
        if not faults.is_stopped:
            faults.set_clock(slot, started_s - faults.sim.schedule.now_s)
        slot.start()
        if count > 1:
            faults.after(faults.random.uniform(0.5, 2.5), reboot, count - 1)

    reboot(2)
    return True
