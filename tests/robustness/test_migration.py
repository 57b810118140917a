"""Clusters move between etcd and petcd, and between versions, under load with TLS and users.

After every step, all members must have the same HashKV, enforce permissions and report the expected
cluster version. At the end, the checkers verify that no acknowledged write was lost.
`docs/operating/migration.md` describes the procedures.
"""

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from faults.cycles import Run, under_load
from petcd.client.methods import DOWNGRADE
from petcd.wire.kv import PutRequest, RangeResponse
from petcd.wire.maintenance import DowngradeAction, DowngradeRequest, HashKVRequest, HashKVResponse
from testkit.clusters import UNREACHABLE, call, status
from testkit.connection import GrpcError
from testkit.etcd_releases import SERIES
from testkit.polling import async_wait_until
from testkit.releases import RELEASES
from testkit.requests import HASH_KV, PUT, RANGE, one_range
from testkit.servers import ServerFailed, binaries_of
from tests.support.harness.external_tools import etcd_kind
from tests.support.harness.released import extract_release
from tests.support.tls.certificates import Authority
from tests.support.tls.secure_members import (
    PASSWORD_CLIENTS,
    SecureMember,
    enable_authentication,
    log_in,
)

SEED = 351
TIMEOUT_S = 90.0
PER_SECOND = 125  # clients reconnect after a timeout, and TLS handshakes slow a busy machine more
OPERATIONS_PER_STEP = 60
ENTRIES_UNTIL_TRUNCATION = 250  # members snapshot after 200 entries and retain 100
SNAPSHOT_RECEIVED = "received and saved database snapshot"

pytestmark = pytest.mark.timeout(600)


async def until(what: str, holds: Callable[[], Awaitable[bool]]) -> None:
    async def attempt() -> bool:
        with contextlib.suppress(*UNREACHABLE):
            return await holds()
        return False

    await async_wait_until(attempt, f"waiting until {what}", interval_s=0.1)


class Migration:
    """The steps of a migration. `series` is the cluster version that all members must report."""

    def __init__(self, run: Run, series: str) -> None:
        self.run = run
        self.cluster = run.cluster
        self.members: list[SecureMember] = run.cluster.members
        self.series = series

    async def wait_for_version(self) -> None:
        async def is_reported() -> bool:
            return await self.cluster_versions() == {f"{self.series}.0"}

        await until(f"the cluster version is {self.series}", is_reported)

    async def cluster_versions(self) -> set[str]:
        return {(await member.versions())["etcdcluster"] for member in self.members}

    async def verify(self) -> None:
        for member in self.members:
            await until(f"{member.name} serves", lambda at=member: serves(at))
        goal = self.run.recorder.answered + OPERATIONS_PER_STEP

        async def has_served() -> bool:
            self.run.load.check_clients()
            return self.run.recorder.answered >= goal

        await until("the clients make progress", has_served)
        for member in self.members:
            await until(f"{member.name} denies a write", lambda at=member: denies_a_write(at))
        try:
            await self.run.same_hashes()
        except ServerFailed:  # On an overloaded machine, Status times out unless the load pauses.
            self.run.load.going.clear()
            await self.run.same_hashes()
            self.run.load.going.set()
        latest = self.run.recorder.history.hashes[-len(self.members) :]
        assert len({sample.hash for sample in latest}) == 1, latest
        assert await self.cluster_versions() == {f"{self.series}.0"}

    async def lead(self, member: SecureMember) -> None:
        async def leads() -> bool:
            await self.cluster.move_leader(member)
            return await self.cluster.current_leader() is member

        await until(f"{member.name} leads", leads)

    async def replace(self, member: SecureMember, kind: str, *, leader: SecureMember) -> None:
        """Replaces `member` with an empty member of `kind`, which needs a snapshot to catch up."""

        async def has_truncated() -> bool:
            found = await status(leader)
            return found is not None and found.raftAppliedIndex > ENTRIES_UNTIL_TRUNCATION

        await until("the leader has truncated its Raft log", has_truncated)
        await self.lead(leader)
        log = member.folder / "log"
        received = log.read_text().count(SNAPSHOT_RECEIVED)
        await self.cluster.replace(member, kind)
        await self.verify()
        assert log.read_text().count(SNAPSHOT_RECEIVED) > received

    async def crash_as_leader(self, member: SecureMember, *, take_over: bool = False) -> None:
        await self.lead(member)
        await self.verify()
        await self.crash(member, take_over=take_over)

    async def crash(self, member: SecureMember, *, take_over: bool = False) -> None:
        """Kills `member` and restarts it. With `take_over`, petcd starts on etcd's directory."""
        self.cluster.kill(member)
        if take_over:
            member.kind, member.flags = "petcd", (*member.flags, "--take-over")
        self.cluster.spawn(member)
        await self.verify()


async def serves(member: SecureMember) -> bool:
    assert member.process.poll() is None, f"{member.name} exited: {member.log()}"
    return bool(await call(member, RANGE, one_range(), 10))


async def denies_a_write(member: SecureMember) -> bool:
    connection = await member.connect()
    try:
        async with asyncio.timeout(10):
            await log_in(connection)
            await connection.call(PUT, PutRequest(key=b"forbidden").encode())
    except GrpcError as error:
        return error.message == "etcdserver: permission denied"
    finally:
        connection.close()
    pytest.fail(f"{member.name} ({member.kind}) accepted a write without permission")


def cluster_of(kind: str, folder: Path, *flags: str) -> list[SecureMember]:
    authority = Authority(folder)
    return [SecureMember(kind, authority, f"m{number}", *flags) for number in (1, 2, 3)]


@contextlib.asynccontextmanager
async def migrating(
    members: list[SecureMember], series: str, *, is_aged: bool = False
) -> AsyncIterator[Migration]:
    """Runs the members under load with authentication, and checks the history on exit."""
    async with under_load(members, SEED, PER_SECOND, uses_proxies=False, is_aged=is_aged) as run:
        try:
            migration = Migration(run, series)
            await migration.wait_for_version()
            await enable_authentication(run, members[0])
            await migration.verify()
            yield migration
            outcome = await run.finish()
        except Exception:
            for member in members:
                lines = (member.folder / "log").read_text().splitlines()[-20:]
                print(f"log of {member.name} ({member.kind}):", *lines, sep="\n")
            raise
    assert not outcome.verdict.violations, "\n".join(map(str, outcome.verdict.violations))
    acknowledged = {each.client for each in outcome.history.operations if each.response is not None}
    assert acknowledged >= set(PASSWORD_CLIENTS)


@pytest.mark.parametrize("series", SERIES)
def test_a_cluster_moves_to_petcd_and_back_member_by_member(series: str, tmp_path: Path) -> None:
    etcd = etcd_kind(series)

    async def move() -> None:
        async with migrating(cluster_of(etcd, tmp_path), series) as migration:
            m1, m2, m3 = migration.members
            for kind in ("petcd", etcd):
                await migration.replace(m1, kind, leader=m3)
                await migration.crash_as_leader(m1)
                await migration.replace(m2, kind, leader=m1)
                await migration.replace(m3, kind, leader=m2)

    asyncio.run(move())


async def hash_at(member: SecureMember, revision: int) -> tuple[int, int]:
    request = HashKVRequest(revision=revision).encode()
    response = HashKVResponse.decode(await call(member, HASH_KV, request, TIMEOUT_S))
    return response.hash, response.compact_revision


async def run_tool(kind: str, name: str, *arguments: object) -> None:
    """Runs the `etcdctl` or `etcdutl` that belongs to servers of `kind`."""
    tool = [sys.executable, "-m", f"petcd.cli.{name}"]
    if kind != "petcd":
        tool = [binaries_of(kind) / name]
    command = [*tool, *map(str, arguments)]
    done = await asyncio.to_thread(subprocess.run, command, capture_output=True, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stderr


async def restore_elsewhere(run: Run, source: SecureMember, kind: str, folder: Path) -> None:
    """Saves a snapshot of `source`, and verifies a new member of `kind` that restores the file."""
    folder.mkdir()
    file = folder / "snapshot.db"
    while True:
        latest = RangeResponse.decode(await call(source, RANGE, one_range(), TIMEOUT_S))
        revision = latest.header.revision
        expected = await hash_at(source, revision)
        await run_tool(source.kind, "etcdctl", *source.etcdctl_flags(), "snapshot", "save", file)
        if await hash_at(source, revision) == expected:
            break
        run.load.going.clear()  # A compaction changed the hash. Retry without load.
    run.load.going.set()
    with contextlib.closing(SecureMember(kind, Authority(folder), "restored")) as target:
        target.initial_cluster = f"{target.name}={target.peer_url}"
        await run_tool(
            *(kind, "etcdutl", "snapshot", "restore", file, "--data-dir", target.folder / "data"),
            *("--name", target.name, "--initial-cluster", target.initial_cluster),
            *("--initial-advertise-peer-urls", target.peer_url),
        )
        target.spawn()
        await until("the restored member serves", lambda: serves(target))
        await until("the restored member denies a write", lambda: denies_a_write(target))
        assert await hash_at(target, revision) == expected


@pytest.mark.parametrize("series", SERIES)
def test_petcd_takes_over_killed_members_and_exchanges_snapshot_files(
    series: str, tmp_path: Path
) -> None:
    etcd = etcd_kind(series)

    async def take_over() -> None:
        members = cluster_of(etcd, tmp_path)
        async with migrating(members, series, is_aged=series == "3.7") as migration:
            m1, m2, m3 = migration.members
            await migration.crash_as_leader(m1, take_over=True)
            await restore_elsewhere(migration.run, m2, "petcd", tmp_path / "to-petcd")
            await migration.crash(m2, take_over=True)
            await migration.crash(m3, take_over=True)
            await restore_elsewhere(migration.run, m3, etcd, tmp_path / "to-etcd")

    asyncio.run(take_over())


def test_a_downgrade_from_3_7_to_3_6_completes_while_petcd_leads(tmp_path: Path) -> None:
    newer, older = etcd_kind("3.7"), etcd_kind("3.6")
    members = cluster_of(newer, tmp_path, "--election-timeout=3000")  # petcd must stay the leader
    ours, *theirs = members

    async def downgrading() -> set[bool]:
        found = [await status(member) for member in members]
        return {each and bool(each.downgradeInfo and each.downgradeInfo.enabled) for each in found}

    async def storage_is_lowered() -> bool:
        return {(await member.versions())["storage"] for member in theirs} == {"3.6.0"}

    async def is_complete() -> bool:
        return await downgrading() == {False}

    async def downgrade() -> None:
        async with migrating(members, "3.7") as migration:
            await migration.replace(ours, "petcd", leader=theirs[0])
            await migration.lead(ours)
            request = DowngradeRequest(action=DowngradeAction.ENABLE, version="3.6")
            await call(ours, DOWNGRADE.decode(), request.encode(), TIMEOUT_S)
            migration.series = "3.6"
            await migration.wait_for_version()
            await until("the storage version is 3.6", storage_is_lowered)
            for member in theirs:
                assert await downgrading() - {None} == {True}
                member.kind = older
                await migration.cluster.restart(member)
                await migration.verify()
            await until("the downgrade is complete", is_complete)
            assert await migration.cluster.current_leader() is ours
            await migration.replace(theirs[0], older, leader=ours)

    asyncio.run(downgrade())


@pytest.mark.parametrize("version", RELEASES)
def test_a_release_is_upgraded_member_by_member(version: str, tmp_path: Path) -> None:
    members = m1, m2, m3 = cluster_of("petcd", tmp_path)
    source = extract_release("src", version=version) / "src"
    for member in members:
        member.source = source

    async def upgrade() -> None:
        async with migrating(members, "3.5", is_aged=True) as migration:
            for member in members:
                member.source = None
                await migration.cluster.restart(member)
                await migration.verify()
                if member is m1:  # Each version leads, and sends a snapshot to the other.
                    await migration.replace(m2, "petcd", leader=m1)
                    await migration.replace(m1, "petcd", leader=m3)

    asyncio.run(upgrade())
