"""Maintenance.Snapshot of a running member."""

import asyncio
import hashlib
import os
import socket
from pathlib import Path
from typing import Any

import pytest

from petcd.client.blocking.connection import Connection
from petcd.client.errors import ClientError
from petcd.server.durability import downloads
from petcd.server.durability.maintenance import DOWNLOADS_MAX
from petcd.storage import disk_space
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.snapshots.file import ETCD_BUCKETS, read_status
from petcd.wire.kv import PutRequest, PutResponse
from petcd.wire.maintenance import (
    DefragmentRequest,
    DefragmentResponse,
    SnapshotRequest,
    SnapshotResponse,
)
from tests.support.harness.open_files import lists_open_files, open_files

PUT = b"/etcdserverpb.KV/Put"
SNAPSHOT = b"/etcdserverpb.Maintenance/Snapshot"
DEFRAGMENT = b"/etcdserverpb.Maintenance/Defragment"


def put(member: Any, key: bytes, value: bytes) -> None:
    member.call(PUT, PutRequest(key=key, value=value), PutResponse)


def open_stream(member: Any) -> Any:
    stream = member.connection.stream(SNAPSHOT)
    stream.send(SnapshotRequest().encode(), last=True)
    return stream


def pieces_of(stream: Any) -> list[SnapshotResponse]:
    found = []
    while (message := stream.receive(10.0)) is not None:
        found.append(SnapshotResponse.decode(message))
    return found


def test_the_chunks_form_a_database_and_the_last_chunk_is_its_digest(
    start: Any, tmp_path: Path
) -> None:
    member = start()
    for number in range(40):
        put(member, b"key%d" % number, b"v" * 9000)
    *pieces, last = pieces_of(open_stream(member))
    data = b"".join(piece.blob for piece in pieces)
    left = len(data)
    for piece in pieces:
        left -= len(piece.blob)
        assert piece.remaining_bytes == left
        assert len(piece.blob) == 32 * 1024 or not left
    assert last.blob == hashlib.sha256(data).digest() and last.remaining_bytes == 0
    path = tmp_path / "saved"
    path.write_bytes(data)
    assert read_status(str(path)).revision == 41
    with BoltFile(str(path)) as file:
        assert set(file.names) == ETCD_BUCKETS
        meta = dict(row for rows in file.scan_chunks(b"meta") for row in rows)
        assert meta.keys() >= {b"consistent_index", b"term", b"confState"}
        assert list(file.scan_chunks(b"members"))


def test_a_snapshot_holds_everything_acknowledged_before_it(start: Any, tmp_path: Path) -> None:
    member = start(backend_batch_interval_s=60.0)
    for number in range(3):
        put(member, b"k", b"%d" % number)
        path = tmp_path / "saved"
        path.write_bytes(b"".join(piece.blob for piece in pieces_of(open_stream(member))))
        assert read_status(str(path)).revision == number + 2


def test_concurrent_snapshots_are_limited(start: Any) -> None:
    """Stalled clients keep files on the disk, so the next client is asked to retry later."""
    member = start()
    operations = member.server.engine.storage.maintenance
    held: list[Any] = []

    async def hold() -> None:
        done = asyncio.Event()

        def finish(context: None, outcome: object) -> None:
            held.append(outcome)
            if len(held) == DOWNLOADS_MAX:
                done.set()

        for _ in range(DOWNLOADS_MAX):
            operations.export(finish, None)
        await done.wait()

    async def let_go() -> None:
        for export in held:
            operations.end_export(export)

    member.on_loop(hold())
    with pytest.raises(ClientError, match="too many requests"):
        open_stream(member).receive(10.0)
    member.on_loop(let_go())
    assert pieces_of(open_stream(member))[-1].remaining_bytes == 0


def deleted_and_open(directory: str) -> list[str]:
    targets = open_files().values()
    return [target for target in targets if target.startswith(directory) and "deleted" in target]


def until_none_is_open(member: Any) -> None:
    """A worker closes the file; the loop continues meanwhile."""
    for _ in range(2000):
        put(member, b"a", b"b")
        if not deleted_and_open(member.server.config.data_dir):
            return
    raise AssertionError("a file stays open")


@lists_open_files
def test_the_temporary_file_is_released_when_the_call_ends(start: Any) -> None:
    member = start()
    directory = member.server.config.data_dir
    for number in range(300):
        put(member, b"key%d" % number, b"v" * 20_000)
    stream = open_stream(member)
    assert stream.receive(10.0)
    assert len(deleted_and_open(directory)) == 1
    stream.cancel()
    until_none_is_open(member)
    assert pieces_of(open_stream(member))[-1].remaining_bytes == 0
    until_none_is_open(member)
    assert set(os.listdir(f"{directory}/member/snap")) == {"db", "db-lock", "reserve.tmp"}


@pytest.fixture
def little_room(monkeypatch: pytest.MonkeyPatch) -> None:
    """All of the disk is to be left to the log and the database."""
    monkeypatch.setattr(disk_space, "MARGIN_BYTES_MAX", 1 << 60)
    monkeypatch.setattr(disk_space, "MARGIN_PART", 1)


@lists_open_files
def test_a_snapshot_succeeds_without_disk_space_for_a_temporary_file(
    start: Any, tmp_path: Path, little_room: None
) -> None:
    """A full disk is exactly when an operator wants a backup."""
    member = start()
    directory = member.server.config.data_dir
    for number in range(300):
        put(member, b"key%d" % number, b"v" * 20_000)
    stream = open_stream(member)
    first = SnapshotResponse.decode(stream.receive(10.0))
    assert not deleted_and_open(directory)
    for number in range(300):
        put(member, b"key%d" % number, b"later")
    *pieces, last = pieces_of(stream)
    data = b"".join(piece.blob for piece in (first, *pieces))
    assert len(data) == first.remaining_bytes + len(first.blob)
    assert last.blob == hashlib.sha256(data).digest()
    path = tmp_path / "saved"
    path.write_bytes(data)
    assert read_status(str(path)).revision == 301


def test_a_defragmentation_does_not_wait_for_a_snapshot_download(
    start: Any, tmp_path: Path, little_room: None
) -> None:
    """Commits would wait, too."""
    member = start()
    for number in range(300):
        put(member, b"key%d" % number, b"v" * 20_000)
    with socket.create_connection(member.address) as sock:
        sock.setblocking(False)
        stream = Connection(sock=sock, authority="test").stream(SNAPSHOT)
        stream.send(SnapshotRequest().encode(), last=True)
        first = SnapshotResponse.decode(stream.receive(10.0))
        assert first.remaining_bytes
        member.call(DEFRAGMENT, DefragmentRequest(), DefragmentResponse)
        put(member, b"a", b"b")
        path = tmp_path / "saved"
        path.write_bytes(b"".join(piece.blob for piece in (first, *pieces_of(stream))))
    assert read_status(str(path)).revision == 301


def test_a_stalled_download_is_aborted_when_disk_space_is_short(
    start: Any, little_room: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The database would grow with every write."""
    monkeypatch.setattr(downloads, "CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(downloads, "STALL_MAX_S", 0.05)
    member = start()
    for number in range(300):
        put(member, b"key%d" % number, b"v" * 20_000)
    backend = member.server.engine.opened.backend
    with socket.create_connection(member.address) as sock:
        sock.setblocking(False)
        stream = Connection(sock=sock, authority="test").stream(SNAPSHOT)
        stream.send(SnapshotRequest().encode(), last=True)
        assert stream.receive(10.0)
        for _ in range(2000):  # over the other connection
            put(member, b"a", b"b")
            if not backend._views.open:
                break
        with pytest.raises(ClientError, match="download aborted: the client read nothing"):
            pieces_of(stream)
