"""A leader sends a copy of its pages only to a member that can install it."""

import asyncio
import re
import sys
from contextlib import closing

import pytest

from bench.failover.joining import add_by_hand
from bench.scale.keys import write_keys
from petcd.storage.snapshots import page_copy
from testkit.servers import Server, command_of
from tests.support.released import extract_release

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
    ("kind", "is_misinformed"), [("petcd", False), ("etcd", False), ("etcd", True), ("0.5.0", True)]
)
def test_a_new_member_gets_a_snapshot_that_it_can_install(kind: str, is_misinformed: bool) -> None:
    async def scenario() -> None:
        await leader.start()
        await write_keys(leader, range(KEYS), VALUE_BYTES, lambda keys: None)
        await add_by_hand(added, [leader, added], leader)  # The promotion compares the hashes.
        added.kill()
        await added.start()

    with closing(Server("petcd", *FLAGS, name="a")) as leader, closing(Server(kind)) as added:
        if kind == "0.5.0":
            source = extract_release("src", version=kind) / "src"
            added.program = ["env", f"PYTHONPATH={source}", *command_of("petcd")]
        if is_misinformed:
            leader.program = [sys.executable, "-c", MISINFORMED]
        asyncio.run(scenario())
        log = (leader.folder / "log").read_text()
    formats = re.findall(r'"sending a snapshot".*"format":"(\w+)"', log)
    sends_pages = page_copy._CAN_COPY and (kind == "petcd" or is_misinformed)
    assert ("lmdb" in formats) == sends_pages
    assert ("bbolt" in formats) == (kind != "petcd" or not sends_pages)
