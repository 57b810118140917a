"""A member reports bit rot on its disk at startup, and is repaired or replaced."""

import asyncio
import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from petcd.storage.lmdb.backend import LmdbBackend
from petcd.wire.kv import PutRequest, PutResponse
from petcd.wire.maintenance import (
    AlarmMember,
    AlarmRequest,
    AlarmResponse,
    HashKVRequest,
    HashKVResponse,
)
from testkit.clusters import Cluster, call, member_id, running_cluster, status
from testkit.requests import COMPACT, HASH_KV, PUT, compact
from testkit.servers import Server

ALARM = "/etcdserverpb.Maintenance/Alarm"
WAIT_S = 60.0
KEYS = 40
PAGE_BYTES = 4096


def in_the_log(data: Path) -> None:
    """A byte of an entry in the middle."""
    (segment,) = (data / "member" / "wal").glob("*.wal")
    flip(segment, segment.read_bytes().index(b"key-20"))


def in_a_page_of_the_database(data: Path) -> None:
    """The number of rows of a page that holds some."""
    path = data / "member" / "snap" / "db"
    for offset in pages_with(path, b"key-20"):
        flip(path, offset + 13)


def in_a_row_of_the_database(data: Path) -> None:
    """The size of a value."""
    path = data / "member" / "snap" / "db"
    for offset in pages_with(path, b"key-20"):
        first = path.read_bytes()[offset + 16 : offset + 18]
        flip(path, offset + int.from_bytes(first, "little") + 2)


def in_a_value_of_the_database(data: Path) -> None:
    """The length in front of the key in it."""
    path = data / "member" / "snap" / "db"
    for offset in pages_with(path, b"key-20"):
        flip(path, path.read_bytes().index(b"key-20", offset) - 1)


def in_the_head_of_the_database(data: Path) -> None:
    """The roots of both of its states."""
    for meta in (0, PAGE_BYTES):
        flip(data / "member" / "snap" / "db", meta + 16 + 24 + 48 + 41)


def flip(path: Path, offset: int) -> None:
    data = bytearray(path.read_bytes())
    data[offset] ^= 0x10
    path.write_bytes(data)


def pages_with(path: Path, text: bytes) -> list[int]:
    """Where they begin; one of them is in use, and others may be of earlier commits."""
    data = path.read_bytes()
    starts = range(0, len(data), PAGE_BYTES)
    return [start for start in starts if text in data[start : start + PAGE_BYTES]]


async def put_some(server: Server, key: bytes = b"key") -> int:
    """Returns the last revision."""
    connection = await server.connect()
    for number in range(KEYS):
        request = PutRequest(key=b"%b-%02d" % (key, number), value=b"v" * 100)
        answer = PutResponse.decode(await connection.call(PUT, request.encode()))
    connection.close()
    assert answer.header is not None
    return answer.header.revision


def complaint(server: Server) -> dict[str, str]:
    """The one line of a start that must fail, and leave everything as it was."""
    db = server.folder / "data" / "member" / "snap" / "db"
    before = db.read_bytes()
    (server.folder / "log").unlink()
    assert server.spawn().wait(WAIT_S) == 1
    server.process = None
    (line,) = (server.folder / "log").read_text().splitlines()
    assert db.read_bytes() == before
    found: dict[str, str] = json.loads(line)
    assert found["level"] == "fatal"
    return found


@pytest.mark.parametrize(
    ("rot", "words"),
    [
        (in_the_log, ("WAL is corrupt", ".wal at offset ")),
        (in_a_page_of_the_database, ("/snap/db: page ", " is corrupt: ")),
        (in_a_row_of_the_database, ("/snap/db: page ", " is corrupt: ")),
        (in_a_value_of_the_database, ("has a wrong checksum", "at revision 22")),
        (in_the_head_of_the_database, ("/snap/db: page ", " is corrupt: ")),
    ],
)
def test_corruption_is_reported_in_one_line_and_no_file_is_modified(
    rot: Callable[[Path], None], words: tuple[str, ...]
) -> None:
    server = Server("petcd")
    try:
        asyncio.run(server.start())
        asyncio.run(put_some(server))
        server.stop()
        rot(server.folder / "data")
        said = complaint(server)
        assert all(word in said["error"] for word in words), said
        assert "member replace" in said["advice"] and "snapshot restore" in said["advice"]
    finally:
        server.close()


async def hashes(cluster: Cluster) -> set[tuple[int, int]]:
    """The members' hashes, once they are at the same revision."""
    while True:
        request = HashKVRequest().encode()
        answers = [await call(one, HASH_KV, request, 10) for one in cluster.members]
        found = [HashKVResponse.decode(answer) for answer in answers]
        if len({one.header.revision for one in found if one.header is not None}) == 1:
            return {(one.hash, one.compact_revision) for one in found}
        await asyncio.sleep(0.05)


async def alarms(server: Server) -> list[AlarmMember]:
    return AlarmResponse.decode(await call(server, ALARM, AlarmRequest().encode(), 10)).alarms


def repaired(server: Server) -> list[str]:
    """The paths of the corrupt databases that repairs have set aside."""
    lines = (server.folder / "log").read_text().splitlines()
    return [json.loads(line)["damaged-database"] for line in lines if "damaged-database" in line]


@pytest.mark.timeout(300)
def test_members_repair_a_corrupt_database_but_not_a_corrupt_wal() -> None:
    async def scenario() -> None:
        comparing = "--compact-hash-check-enabled", "--compact-hash-check-time=300ms"
        async with running_cluster(["petcd"] * 3, *comparing, "--log-level=warn") as cluster:
            victim, leader = await cluster.follower(), await cluster.leader()
            await put_some(leader)
            victim.stop()
            in_a_page_of_the_database(victim.folder / "data")
            await victim.start()
            (aside,) = repaired(victim)
            assert Path(aside).exists() and len(await hashes(cluster)) == 1

            await end_of_a_member_with_other_data(victim, leader)
            await victim.start()
            assert len(repaired(victim)) == 2 and len(await hashes(cluster)) == 1
            while await alarms(leader):
                await asyncio.sleep(0.05)
            await put_some(leader)

            answer = await status(victim)
            assert answer is not None
            victim.stop()
            in_the_log(victim.folder / "data")
            assert "WAL is corrupt" in complaint(victim)["error"]
            replace(victim, f"{member_id(answer):x}", leader)
            await victim.start()
            assert len(await hashes(cluster)) == 1

    asyncio.run(scenario())


async def end_of_a_member_with_other_data(victim: Server, leader: Server) -> None:
    """The member has lost a revision, which the hashes of a compaction reveal."""
    victim.stop()
    lose_a_revision(victim)
    newest = await put_some(leader, b"more")  # its log ends before the state that it will get
    await victim.start()
    await call(leader, COMPACT, compact(newest, physical=False), 10)
    assert victim.process is not None
    assert await asyncio.to_thread(victim.process.wait, WAIT_S) == 1
    victim.process = None


def lose_a_revision(member: Server) -> None:
    backend = LmdbBackend(str(member.folder / "data" / "member" / "snap" / "db"))
    rows = list(backend.scan(b"key", b"", None))
    backend.delete(b"key", rows[KEYS // 2][0])
    backend.commit()
    backend.close()


def replace(victim: Server, old_id: str, leader: Server) -> None:
    """By the command, whose variables are flags of the next start."""
    data = victim.folder / "data"
    command = [sys.executable, "-m", "petcd.cli.etcdctl", f"--endpoints=127.0.0.1:{leader.port}"]
    command += ["member", "replace", old_id, f"--data-dir={data}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    assert 'ETCD_INITIAL_CLUSTER_STATE="existing"' in done.stdout
    assert not (data / "member").exists() and list(data.glob(".member.replaced-*/wal"))
    victim.initial_cluster_state = "existing"
