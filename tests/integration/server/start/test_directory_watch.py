"""Members whose directories are deleted, replaced or covered by a mount while they run or wait."""

import asyncio
import os
import shutil
import subprocess
import sys
import threading
import time
import urllib.request
from contextlib import closing
from functools import cache
from unittest.mock import Mock

import pytest

import petcd
from petcd.client.errors import ClientError
from petcd.server.config.settings import load_config
from petcd.server.observability.member_state import MemberState
from petcd.server.process.certificates import peer_tls_for
from petcd.server.start import directory_watch
from petcd.server.start.data_on_disk import DataOnDisk
from petcd.server.start.directory_watch import DirectoryWatch
from petcd.storage.errors import DirectoryLost
from testkit.clusters import Cluster, fresh_members
from testkit.polling import wait_until
from testkit.ports import free_port
from testkit.servers import Server, command_of
from tests.support.tools.petcd_commands import run_petcd

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]

FLAGS = ("--heartbeat-interval=30", "--election-timeout=300")
LOST = "the data in use is no longer at its path"
TIMEOUT_S = 60
NEEDS_ROOT = "a private mount namespace needs root, unshare and nsenter"


@cache
def can_mount():
    if not (shutil.which("unshare") and shutil.which("nsenter")):
        return False
    probe = ["unshare", "-m", "mount", "-t", "tmpfs", "tmpfs", os.path.dirname(__file__)]
    return subprocess.run(probe, capture_output=True, check=False).returncode == 0


class Host(Server):
    """A member with a private mount namespace, and a volume that has the key `real`."""

    def __init__(self, folder):
        super().__init__("petcd", *FLAGS, folder=folder)
        self.data, self.volume, self.url = (
            folder / "data",
            folder / "volume",
            self.url_of(self.port),
        )

    @staticmethod
    def url_of(port):
        return f"http://127.0.0.1:{port}"

    def run(self, *command):
        subprocess.run(["nsenter", f"--target={self.process.pid}", "-m", *command], check=True)

    def put(self, key):
        with petcd.Client(self.url, timeout=TIMEOUT_S) as client:
            client.put(key, "")

    def has(self, key):
        with petcd.Client(self.url, timeout=TIMEOUT_S) as client:
            return client.get(key) is not None

    def wait_in(self, phase):
        def is_in_phase():
            try:
                with urllib.request.urlopen(f"{self.url}/petcd/state", timeout=5) as response:
                    return f'"{phase}"' in response.read().decode()
            except OSError:
                return False

        wait_until(is_in_phase, self.log, timeout_s=TIMEOUT_S)

    def exit_message(self):
        assert self.process.wait(TIMEOUT_S) == 1
        return (self.folder / "log").read_text()


@pytest.fixture
def host(tmp_path):
    if not can_mount():
        pytest.skip(NEEDS_ROOT)
    member = Host(tmp_path)
    server = petcd.Server(data_dir=member.volume, name=member.name, **urls_of(member))
    with server, server.client() as client:
        client.put("real", "")
    member.data.mkdir()
    member.program = ["unshare", "-m", *command_of("petcd")]
    yield member
    member.kill()


def urls_of(member):
    return {
        "listen_client_urls": member.url,
        "advertise_client_urls": member.url,
        "listen_peer_urls": member.peer_url,
        "initial_advertise_peer_urls": member.peer_url,
        "process": False,
        "heartbeat_interval": 30,
        "election_timeout": 300,
    }


def files_in(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_a_member_exits_and_leaves_a_volume_intact_that_was_mounted_late(host):
    asyncio.run(host.start())
    before = files_in(host.volume)
    with petcd.Client(host.url) as client:
        client.put("foreign", "")
        host.run("mount", "--bind", host.volume, host.data)
        wait_until(lambda: not defragments(client), timeout_s=TIMEOUT_S)
    assert f"{LOST}: {host.data} was replaced, or covered by a mount" in host.exit_message()
    assert files_in(host.volume) == before and "/proc/" not in host.exit_message()


def defragments(client):
    try:
        client.maintenance.defragment(timeout=3)
    except ClientError:
        return False
    return True


def test_a_member_without_a_quorum_exits_when_its_wal_volume_is_unmounted(host):
    wal = host.folder / "wal"
    wal.mkdir()
    script = f'mount -t tmpfs tmpfs {wal} && exec "$@"'
    host.program = ["unshare", "-m", "sh", "-c", script, "sh", *command_of("petcd")]
    host.initial_cluster += f",absent={host.url_of(free_port())}"
    host.flags += (f"--wal-dir={wal}",)
    host.spawn()
    host.wait_in("waiting")
    host.run("umount", "--lazy", wal)
    assert f"{LOST}: {wal} was " in host.exit_message()
    assert not os.listdir(wal)


@pytest.mark.parametrize(
    ("phase", "flags"),
    [
        ("joining", ["--join={absent}"]),
        ("bootstrapping", ["--join={own},{absent}", "--bootstrap-expect=2"]),
        ("bootstrapping", ["--discovery={absent}/v2/keys/token", "--initial-cluster="]),
    ],
)
def test_a_waiting_member_starts_from_a_volume_that_is_mounted_late(host, phase, flags):
    host.flags += tuple(f.format(own=host.url, absent=host.url_of(free_port())) for f in flags)
    host.spawn()
    host.wait_in(phase)
    host.run("mount", "--bind", host.volume, host.data)
    host.wait_in("ready")
    assert host.has("real")
    assert "identity" not in os.listdir(host.volume / "member")


@pytest.mark.parametrize(
    ("setup", "is_mounted"),
    [
        ("mkdir -p top/data", False),
        ("mkdir -p top/data && mount --bind top/data top/data", False),
        ("mkdir -p top/data && mount -t tmpfs tmpfs top/data", True),
        ("mkdir top && mount -t tmpfs tmpfs top && mkdir top/data", True),
        ("mkdir top && mount -t tmpfs tmpfs top && mkdir top/data top/log", False),
    ],
)
def test_only_a_volume_of_its_own_shows_that_no_mount_is_missing(tmp_path, setup, is_mounted):
    if not can_mount():
        pytest.skip(NEEDS_ROOT)
    code = "from petcd.server.start.late_volume import *; print(is_on_own_volume('top/data'))"
    command = [
        "unshare",
        "-m",
        "sh",
        "-c",
        f'{setup} && exec "$@"',
        "sh",
        sys.executable,
        "-c",
        code,
    ]
    assert subprocess.check_output(command, cwd=tmp_path, text=True).strip() == str(is_mounted)


def test_a_waiting_member_does_not_recreate_a_directory_that_was_moved_away(tmp_path):
    member = Host(tmp_path)
    member.flags += (f"--join={member.url_of(free_port())}",)
    try:
        member.spawn()
        member.wait_in("joining")
        member.data.rename(member.volume)
        assert f"{LOST}: {member.data} was deleted, renamed" in member.exit_message()
        assert not member.data.exists()
    finally:
        member.kill()


def test_doctor_learns_from_the_peers_why_a_member_has_exited(capsys):
    with closing(Cluster(fresh_members(["petcd"] * 3, *FLAGS))) as cluster:
        asyncio.run(cluster.start())
        survivor, _, victim = cluster.members
        (victim.folder / "data/member/snap/db").unlink()
        assert victim.process.wait(TIMEOUT_S) == 1 and "snap/db was deleted" in victim.log()

        def is_reported():
            run_petcd(["doctor", f"--endpoints=127.0.0.1:{survivor.port}"])
            return "m3 has exited because its data was deleted" in capsys.readouterr().out

        wait_until(is_reported, timeout_s=TIMEOUT_S)


def test_a_loss_interrupts_the_loading_of_the_database(tmp_path, monkeypatch):
    monkeypatch.setattr(directory_watch, "CHECK_S", 0.01)
    with petcd.Server(data_dir=tmp_path / "data") as server, server.client() as client:
        client.put("key", "")
    (member,) = (tmp_path / "data").rglob("member")
    config, log = load_config([f"--data-dir={member.parent}"], {}), Mock()

    def load_forever():
        member.rename(tmp_path / "moved")
        deadline_s = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline_s:
            time.sleep(0.01)
            yield 1
        log.finished_loading()

    monkeypatch.setattr("petcd.server.start.opening.Store", lambda *_: Mock(load=load_forever))
    with closing(DataOnDisk(config, log)) as data, pytest.raises(DirectoryLost):
        asyncio.run(data.open(peer_tls_for(config, log), Mock(), MemberState(), pytest.fail))
    assert not log.finished_loading.called


def test_an_embedded_member_stops_when_its_directory_is_deleted(tmp_path, caplog):
    with petcd.Server(data_dir=tmp_path / "data") as server, server.client() as client:
        client.put("before", "")
        shutil.rmtree(tmp_path / "data")
        wait_until(lambda: LOST in caplog.text, timeout_s=TIMEOUT_S)
        with pytest.raises(ClientError):
            client.put("after", "", timeout=0.5)
    assert not (tmp_path / "data").exists()


def test_a_production_member_does_not_restart_empty_after_its_directory_was_moved(tmp_path):
    urls = {f"listen_{kind}_urls": f"http://127.0.0.1:{free_port()}" for kind in ("client", "peer")}
    with petcd.Server(data_dir=tmp_path / "data", process=False, **urls) as server:
        (tmp_path / "data").rename(tmp_path / "moved")
        with pytest.raises(petcd.errors.ServerError, match="its data is missing"):
            server.wait(TIMEOUT_S)
    assert not (tmp_path / "data").exists()


def test_a_check_that_hangs_delays_neither_the_event_loop_nor_the_shutdown(monkeypatch):
    monkeypatch.setattr(directory_watch, "CHECK_S", 0.01)
    is_hanging, may_return = threading.Event(), threading.Event()

    def held():
        is_hanging.set()
        assert may_return.wait(TIMEOUT_S)
        return []

    async def scenario():
        watch = DirectoryWatch(held, pytest.fail)
        await asyncio.to_thread(is_hanging.wait)
        watch.close()

    asyncio.run(scenario())
    may_return.set()
