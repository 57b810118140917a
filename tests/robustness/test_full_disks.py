"""Members, backups and commands on real small disks. `test_disk_shortages.py` generates more."""

import asyncio
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

import petcd
from petcd.errors import ResourceExhausted
from petcd.storage.backup.catalog import read_catalog
from testkit.clusters import Cluster, fresh_members
from testkit.polling import wait_until
from testkit.servers import Server
from testkit.small_disks import CannotMount, fill, release, small_disk
from tests.support.harness.external_tools import etcd_kind
from tests.support.tools.backup_histories import Backup, random_history

pytestmark = pytest.mark.timeout(400)
MIB = 1 << 20
PETCD = (sys.executable, "-m", "petcd.cli.petcd")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


@pytest.fixture
def disk(tmp_path: Path, stack: ExitStack) -> Callable[[int], Path]:
    def mount(size_bytes: int) -> Path:
        return stack.enter_context(small_disk(tmp_path / os.urandom(8).hex(), size_bytes))

    try:
        mount(MIB)
    except CannotMount as error:
        pytest.skip(str(error))
    return mount


def place(member: Server, disk: Path) -> Server:
    member.flags += (f"--data-dir={disk}/data", f"--wal-dir={member.folder}/wal")
    return member


def start(stack: ExitStack, *members: Server) -> petcd.Client:
    asyncio.run(stack.enter_context(closing(Cluster(list(members)))).start())
    endpoint = f"127.0.0.1:{members[0].port}"
    return stack.enter_context(petcd.Client(endpoint, codec=petcd.BYTES, timeout=60))


def command(*words: object, **variables: str) -> subprocess.CompletedProcess:
    line, env = [*PETCD, *map(str, words)], {**os.environ, **variables}
    return subprocess.run(line, env=env, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize("others", ["petcd", "etcd"])
def test_a_catch_up_needs_room_for_only_one_copy(disk, stack, others: str) -> None:
    flags = ("--snapshot-count=20", "--election-timeout=3000")
    kind = etcd_kind("3.7") if others == "etcd" else others
    members = fresh_members([kind, kind, "petcd"], *flags, "--snapshot-catchup-entries=2")
    small = disk(20 * MIB)  # The database takes 7 MiB.
    client = start(stack, *members[:2], place(members[2], small))
    for first in range(0, 880, 40):
        client.transaction(then=[petcd.Put(f"/{first + n}", bytes(4100)) for n in range(40)])
    with petcd.Client(f"127.0.0.1:{members[2].port}", timeout=60) as own:
        own.get("absent")
    members[2].stop()
    for _ in range(250):
        client.put("last", b"")
    members[2].flags += ("--log-level=info",)
    asyncio.run(members[2].start())
    assert "installed a snapshot" in (members[2].folder / "log").read_text()
    with petcd.Client(f"127.0.0.1:{members[2].port}", codec=petcd.BYTES, timeout=60) as own:
        assert [each.value for each in own.range(prefix="/")] == [bytes(4100)] * 880


def test_a_disk_below_the_quota_is_reported_at_once_and_ends_in_an_alarm(disk, stack) -> None:
    member = place(Server("petcd", "--quota-backend-bytes=0"), small := disk(16 * MIB))
    client = start(stack, member)
    report = ("doctor", "-wjson", f"--endpoints=127.0.0.1:{member.port}")
    wait_until(lambda: "has 17 MB, but needs 16 GB" in command(*report).stdout, timeout_s=90)
    with pytest.raises(ResourceExhausted):
        for n in range(9000):
            client.transaction(then=[petcd.Put(f"/{n}/{m}", bytes(4100)) for m in range(5)])
    wait_until(lambda: shutil.disk_usage(small).free < 2 * MIB, timeout_s=30)  # the last commit
    client.delete(prefix="/1")
    client.compact(client.maintenance.status().revision, physical=True)
    wait_until(lambda: not client.maintenance.status().errors, member.log, timeout_s=90)
    client.put("after", bytes(100_000))


@pytest.mark.parametrize("flags", [(), ("--retention=3s",)], ids=["default", "set"])
def test_backup_run_outlasts_a_busy_period(disk, stack, tmp_path, flags) -> None:
    client, directory = start(stack, member := Server("petcd")), disk(6 * MIB) / "backup"
    log = stack.enter_context((tmp_path / "log").open("w"))
    line = [*PETCD, "backup", "run", f"--endpoints=127.0.0.1:{member.port}", *flags, directory]
    agent = stack.enter_context(subprocess.Popen(line, stderr=log))
    stack.callback(agent.kill)

    def has(revision: int) -> bool:
        assert agent.poll() is None, Path(log.name).read_text()
        timelines = read_catalog(str(directory)) if directory.exists() else []
        return any(last.revision >= revision for one in timelines for _, last in one.ranges())

    wait_until(lambda: has(1), timeout_s=90)
    for _ in range(9):
        for _ in range(4):
            revision = client.put("status", os.urandom(200_000)).revision
            client.compact(revision - 1, physical=True)
        wait_until(lambda r=revision: has(r), Path(log.name).read_text, timeout_s=90)
    agent.terminate()
    agent.wait(60)
    assert (verified := command("backup", "verify", directory)).returncode == 0, verified


@pytest.mark.parametrize("writer", ["member", "command"])
def test_a_briefly_full_disk_costs_no_history(disk, stack, writer: str) -> None:
    directory = (small := disk(200 * MIB)) / "backup"
    member = Server("petcd")
    if writer == "member":
        member.flags += (f"--backup-dir={directory}", "--backup-snapshot-interval=1s")
    client = start(stack, place(member, small) if writer == "member" else member)
    if writer == "command":
        flags = (f"--endpoints=127.0.0.1:{member.port}", "--snapshot-interval=1s")
        agent = subprocess.Popen([*PETCD, "backup", "run", *flags, directory])
        stack.callback(stack.enter_context(agent).kill)

    def write() -> set[str]:
        with suppress(ResourceExhausted):
            client.put("status", os.urandom(20_000))
        timelines = read_catalog(str(directory)) if directory.exists() else []
        return {file.name for one in timelines for file in one.snapshots}

    wait_until(lambda: len(write()) >= 5, member.log, timeout_s=90)
    before, until_s = write(), time.monotonic() + 4
    fill(small, 0 if writer == "command" else 5 * MIB)
    wait_until(lambda: write() and time.monotonic() > until_s, timeout_s=90)
    release(small)
    during = write()
    wait_until(lambda: write() - during, member.log, timeout_s=90)
    assert before <= write()


def test_prune_needs_no_free_space(disk) -> None:
    (directory := disk(2 * MIB) / "backup").mkdir()
    backup = Backup(directory, random_history(1, 40))
    first = backup.snapshot(0)
    backup.segments(0, 40)
    backup.snapshot(40)
    fill(directory.parent)
    flags = ("--retention=0s", "--retention-count=1", f"--scratch-dir={directory.parent}")
    pruned = command("backup", "prune", directory, *flags)
    assert pruned.returncode == 0 and not first.exists(), pruned
