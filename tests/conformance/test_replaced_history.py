"""Watches, mirrors and locks notice a restore of petcd or etcd, and are not upset by a restart.

A blocking watch reconnects only when it is read, and the commands are paused. The restored cluster
can therefore pass the old revision before they return.
"""

import asyncio
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

import petcd
from petcd.cli.ctl2.watch import events
from petcd.client.v2.cluster import Cluster, Settings
from petcd.client.v2.errors import Refused
from petcd.client.v2.keys import Keys
from petcd.errors import Compacted, FailedPrecondition
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import StartServer, program

pytestmark = pytest.mark.real_etcd
TIMEOUT_S = 60
SAME_TOKEN = "etcd-cluster"


@pytest.fixture(params=["petcd", "etcd"])
def server(request: pytest.FixtureRequest, start_server: StartServer) -> Server:
    return start_server(request.param)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def client(server: Server, stack: ExitStack) -> petcd.Client[str]:
    return stack.enter_context(petcd.Client(f"127.0.0.1:{server.port}", timeout=TIMEOUT_S))


def restore(server: Server, file: Path, token: str) -> None:
    server.kill()
    shutil.rmtree(server.folder / "data")
    flags = {
        "data-dir": server.folder / "data",
        "name": server.name,
        "initial-cluster": server.initial_cluster,
        "initial-advertise-peer-urls": server.peer_url,
        "initial-cluster-token": token,
    }
    words = ["snapshot", "restore", file, *(f"--{name}={value}" for name, value in flags.items())]
    subprocess.run([*program(server.kind), *words], check=True, capture_output=True)
    asyncio.run(server.start())


def start(stack: ExitStack, client: petcd.Client[str], log: Path, *words: str) -> subprocess.Popen:
    command = [*program("petcd"), f"--endpoints={client.endpoints[0]}", *words]
    with log.open("wb") as out:
        process = stack.enter_context(subprocess.Popen(command, stdout=out, stderr=out))
    stack.callback(process.kill)
    return process


@pytest.mark.parametrize("token", [SAME_TOKEN, "restored"])
def test_a_restore_is_noticed(server, client, stack, petcd_client, tmp_path, token) -> None:
    client["/deleted"] = client["/range/b"] = client["/untouched"] = "saved"
    client.maintenance.snapshot(tmp_path / "db")
    client["/one"] = client["/range/a"] = "lost"
    idle = [client.watch("/one"), client.watch(prefix="/range/"), client.watch(prefix="/new/")]
    busy = [client.watch(prefix="/put/"), client.watch("/deleted", only="delete")]
    relisting, untouched = client.watch("/one", compacted="relist"), client.watch("/untouched")
    topic = client.topic("news")
    messages = topic.subscribe(after=0)
    topic.publish("lost")
    assert next(messages).value == "lost"
    client["leader/1"] = "lost"
    leaders = client.election("leader").observe()
    assert next(leaders).value == "lost"
    client["/put/a"] = "lost"
    del client["/deleted"]
    assert all(watch.next(TIMEOUT_S) for watch in busy)
    mirror = ("make-mirror", "--prefix=/put/", petcd_client.endpoints[0])
    commands = {
        tmp_path / "watch": start(stack, client, tmp_path / "watch", "watch", "/put/a", "--rev=1"),
        tmp_path / "mirror": start(stack, client, tmp_path / "mirror", *mirror),
    }
    wait_until(lambda: "lost" in (tmp_path / "watch").read_text(), timeout_s=TIMEOUT_S)
    wait_until(lambda: "/put/a" in petcd_client, timeout_s=TIMEOUT_S)
    with client.lock("job") as lock:
        old_token = lock.token
    for process in commands.values():
        process.send_signal(signal.SIGSTOP)

    restore(server, tmp_path / "db", token)
    assert "/one" not in client
    client["/one"] = client["/new/a"] = "other"  # The first write repeats all but the value.
    client["leader/1"] = "other"
    topic.publish("other")
    with client.lock("job") as lock:
        assert client.transaction(when=[lock.guard], then=[]).succeeded
        with pytest.raises(FailedPrecondition, match=f"the earlier token {old_token}"):
            _ = lock.token
    while client.put("/padding", "").revision < 2 * old_token:
        pass
    with client.lock("job") as lock:
        assert lock.token > old_token

    for watch in (*idle, *busy):
        with pytest.raises(Compacted, match="history was replaced"):
            watch.next(TIMEOUT_S)
    assert [relisting.next(TIMEOUT_S).kind, relisting.next(TIMEOUT_S).value] == ["reset", "other"]
    topic.publish("next")
    client["leader/1"] = "next"
    assert next(messages).value == "other"
    client["leader/1"] = "last"
    assert next(leaders).value == "last"
    client["/untouched"] = "next"
    if token == SAME_TOKEN:  # Both histories agree on this key.
        assert untouched.next(TIMEOUT_S).value == "next"
    for log, process in commands.items():
        process.send_signal(signal.SIGCONT)
        assert process.wait(TIMEOUT_S) and "a restore" in log.read_text()


def test_the_token_of_a_job_does_not_fall(server, client, tmp_path) -> None:
    client.queue("jobs").push("job")
    client.maintenance.snapshot(tmp_path / "db")
    for _ in range(10):
        client["/padding"] = ""
    with closing(client.queue("jobs")) as queue, queue.pull(TIMEOUT_S) as job:
        old_token = job.token
    restore(server, tmp_path / "db", SAME_TOKEN)
    assert "/padding" not in client
    job = client.queue("jobs").pull(TIMEOUT_S)
    with pytest.raises(FailedPrecondition, match=f"the earlier token {old_token}"):
        _ = job.token
    assert job.done()


def test_a_v2_watch_stops_at_a_restore(start_server, stack, tmp_path) -> None:
    server = start_server("petcd")
    client = stack.enter_context(petcd.Client(f"127.0.0.1:{server.port}", timeout=TIMEOUT_S))
    client.maintenance.snapshot(tmp_path / "db")
    keys = [Keys(Cluster([f"http://127.0.0.1:{server.port}"], Settings())) for _ in range(2)]
    for each in keys:
        stack.callback(each._cluster.close)
    behind, renamed = watches = [events(each, "/a", 1, False) for each in keys]
    client["/a"] = "lost"
    assert [next(watch).node.value for watch in watches] == ["lost", "lost"]
    restore(server, tmp_path / "db", SAME_TOKEN)
    with pytest.raises(Refused, match="history was replaced"):
        next(behind)
    restore(server, tmp_path / "db", "restored")
    assert "/a" not in client
    client["/a"], client["/a"] = "skipped", "other"
    with pytest.raises(Refused, match="history was replaced"):
        next(renamed)


def test_a_mirror_stops_at_a_restored_destination(
    server, client, stack, petcd_client, tmp_path
) -> None:
    client.maintenance.snapshot(tmp_path / "db")
    petcd_client["a"] = "1"
    mirror = start(stack, petcd_client, tmp_path / "log", "make-mirror", client.endpoints[0])
    wait_until(lambda: "a" in client, timeout_s=TIMEOUT_S)
    petcd_client["b"] = "1"  # The mirror has had the first response once this key arrives.
    wait_until(lambda: "b" in client, timeout_s=TIMEOUT_S)
    restore(server, tmp_path / "db", SAME_TOKEN)
    petcd_client["c"] = "1"
    assert mirror.wait(TIMEOUT_S) == 1
    assert "the destination has lost revisions" in (tmp_path / "log").read_text()


def test_a_restart_and_a_compaction_are_no_restore(server, client) -> None:
    client.transaction(when=[], then=[petcd.Put(f"/a/{number}", "") for number in range(20)])
    busy, puts = client.watch(prefix="/a/"), client.watch(prefix="/a/", only="put")
    client["/a/1"] = "1"
    del client["/a/1"]
    assert [busy.next(TIMEOUT_S).kind, busy.next(TIMEOUT_S).kind] == ["put", "delete"]
    assert puts.next(TIMEOUT_S).value == "1"
    watches = [busy, puts, client.watch(prefix="/a/"), client.watch("/a/2")]
    for value in ("restarted", "compacted"):
        server.kill()
        asyncio.run(server.start())
        assert "/a/2" in client
        revision = client.put("/a/2", value).revision
        if value == "compacted":
            client.compact(revision)
        assert [watch.next(TIMEOUT_S).value for watch in watches] == [value] * len(watches)


def test_the_check_needs_only_the_permission_of_the_watch(server, client, stack) -> None:
    client["/a"] = "first"
    for words in (
        "user add root:secret",
        "user grant-role root root",
        "role add reader",
        "role grant-permission reader read /a",
        "user add ann:secret",
        "user grant-role ann reader",
        "auth enable",
    ):
        command = [*program("etcd"), f"--endpoints={client.endpoints[0]}", *words.split()]
        subprocess.run(command, check=True, capture_output=True)
    root, ann = (
        stack.enter_context(petcd.Client(client.endpoints, user=user, password="secret"))
        for user in ("root", "ann")
    )
    watch = ann.watch("/a")
    for value in ("second", "third"):
        watch._feed.watcher.close()
        root["/a"] = value
        assert watch.next(TIMEOUT_S).value == value
