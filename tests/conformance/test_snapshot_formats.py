"""A leader sends a copy of its pages only to a member that can install it."""

import asyncio
import re
import sys
from contextlib import closing
from pathlib import Path

import pytest

from bench.failover.joining import add_by_hand, request
from bench.scale.keys import write_keys
from petcd.storage.snapshots import page_copy
from petcd.wire.maintenance import DefragmentRequest
from testkit.polling import wait_until
from testkit.servers import Server

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(300)]

VALUE_BYTES = 200_000
KEYS = page_copy.DATA_BYTES_MIN // VALUE_BYTES + 30
FLAGS = ("--log-level=info", "--snapshot-count=10", "--snapshot-catchup-entries=5")
# A leader that believes in page support, as it does just after a peer has been replaced.
MISINFORMED = """
import runpy
from petcd.server.peers.rafthttp import port_handler
port_handler.has_same_page_format = lambda request: True
runpy.run_module("petcd.cli.etcd", run_name="__main__")
"""


@pytest.mark.parametrize(
    ("kind", "is_misinformed"), [("petcd", False), ("etcd", False), ("etcd", True)]
)
def test_a_new_member_gets_a_snapshot_that_it_can_install(kind: str, is_misinformed: bool) -> None:
    async def scenario() -> None:
        await leader.start()
        await write_keys(leader, range(KEYS), VALUE_BYTES, lambda keys: None)
        await add_by_hand(added, [leader, added], leader)  # The promotion compares the hashes.
        added.kill()
        await added.start()

    with closing(Server("petcd", *FLAGS, name="a")) as leader, closing(Server(kind)) as added:
        if is_misinformed:
            leader.program = [sys.executable, "-c", MISINFORMED]
        asyncio.run(scenario())
        log = (leader.folder / "log").read_text()
    formats = re.findall(r'"sending a snapshot".*"format":"(\w+)"', log)
    sends_pages = page_copy._CAN_COPY and (kind == "petcd" or is_misinformed)
    assert ("lmdb" in formats) == sends_pages
    assert ("bbolt" in formats) == (kind != "petcd" or not sends_pages)


# A leader whose upload waits until the file of its first argument exists.
PAUSED_UPLOAD = """
import os, runpy, sys, time
from petcd.storage.snapshots.page_stream import PageStream
resume, read = sys.argv.pop(1), PageStream.read
def paused_read(stream, size):
    while not os.path.exists(resume):
        time.sleep(0.01)
    return read(stream, size)
PageStream.read = paused_read
runpy.run_module("petcd.cli.etcd", run_name="__main__")
"""


def test_a_slow_transfer_succeeds_during_writes_and_a_defragmentation(tmp_path: Path) -> None:
    async def scenario() -> None:
        await leader.start()
        await write_keys(leader, range(KEYS), VALUE_BYTES, lambda keys: None)
        joined = asyncio.create_task(add_by_hand(added, [leader, added], leader))
        await asyncio.to_thread(wait_until, lambda: "sending a snap" in log.read_text(), leader.log)
        await write_keys(leader, range(20), VALUE_BYTES, lambda keys: None)
        await request(leader, "/etcdserverpb.Maintenance/Defragment", DefragmentRequest())
        if page_copy._CAN_COPY:
            await asyncio.to_thread(wait_until, has_spool, leader.log)
        (tmp_path / "resume").touch()
        await joined

    def has_spool() -> bool:
        return any(leader.folder.rglob("outgoing-*"))

    with closing(Server("petcd", *FLAGS, name="a")) as leader, closing(Server("petcd")) as added:
        leader.program = [sys.executable, "-c", PAUSED_UPLOAD, str(tmp_path / "resume")]
        log = leader.folder / "log"
        asyncio.run(scenario())
        wait_until(lambda: not has_spool(), leader.log)
        assert log.read_text().count("sending a snapshot") == 1
