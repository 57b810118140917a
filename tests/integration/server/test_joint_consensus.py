"""Every program that replays a WAL with a joint membership change fails with a clear message."""

import subprocess
import sys
from contextlib import closing

import pytest

from petcd.cli import etcdutl, petcd_runner
from petcd.core.raft.types import Entry, EntryType, HardState
from petcd.server.start.opening import wal_start
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.wal.log import Wal
from petcd.wire import raftpb
from tests.support.members.server_cluster import ServerCluster
from tests.support.tools.commands import run

pytestmark = pytest.mark.slow


class StoppedMember:
    """A sole voter whose WAL ends with a committed ConfChangeV2."""

    def __init__(self, directory):
        with closing(ServerCluster(str(directory), "a")) as cluster:
            cluster.start("a")
            cluster.stop("a")
            self.peer_url = cluster.peer_urls["a"]
        self.data_dir = directory / "a"
        self.database = self.data_dir / "member/snap/db"
        wal_dir = str(self.data_dir / "member/wal")
        with closing(LmdbBackend(str(self.database))) as backend:
            start = wal_start(backend, wal_dir)
        wal, replay = Wal.open(wal_dir, start, background=False)
        with closing(wal):
            held, index = replay.hard_state, wal.last_index + 1
            entry = Entry(
                EntryType.CONF_CHANGE_V2, held.term, index, raftpb.ConfChangeV2().encode()
            )
            wal.save(HardState(held.term, held.vote, index), [entry])
            wal.sync()
        self.message = f"Raft entry {index} uses joint consensus, which neither petcd nor etcd"


@pytest.fixture
def member(tmp_path):
    return StoppedMember(tmp_path)


@pytest.mark.parametrize(
    ("program", "command"),
    [
        (petcd_runner, "recover --data-dir {data_dir}"),
        (etcdutl, "snapshot save {data_dir}.db --data-dir {data_dir}"),
        (etcdutl, "hashkv {database}"),
    ],
    ids=["recover", "snapshot save", "hashkv"],
)
def test_an_offline_command_reports_a_joint_change(member, program, command):
    ran = run(program, *(word.format_map(vars(member)) for word in command.split()))
    assert ran.code == 1 and member.message in ran.err


@pytest.mark.parametrize("flags", [[], ["--force-new-cluster"]], ids=["start", "forced start"])
def test_a_member_exits_at_a_joint_change(member, flags):
    command = [
        *(sys.executable, "-m", "petcd.cli.etcd", "--name=a", f"--data-dir={member.data_dir}"),
        *("--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:0"),
        f"--listen-peer-urls={member.peer_url}",
        f"--initial-advertise-peer-urls={member.peer_url}",
    ]
    ran = subprocess.run(
        [*command, *flags], capture_output=True, text=True, timeout=30, check=False
    )
    assert ran.returncode == 1 and member.message in ran.stderr
    assert "Traceback" not in ran.stderr
