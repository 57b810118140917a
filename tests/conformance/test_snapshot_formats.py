"""A leader sends a copy of its pages only to a member that can install it."""

import asyncio
import re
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


@pytest.mark.parametrize("kind", ["petcd", "0.5.0", "etcd"])
def test_a_new_member_gets_one_snapshot_and_has_the_leaders_hash(kind: str) -> None:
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
        asyncio.run(scenario())
        log = (leader.folder / "log").read_text()
    formats = re.findall(r'"sending a snapshot".*"format":"(\w+)"', log)
    assert formats[0] == ("lmdb" if kind == "petcd" and page_copy._CAN_COPY else "bbolt")
    assert len(set(formats)) == 1
