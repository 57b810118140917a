"""Members on real sockets: early responses, --bootstrap-expect, and the identity check."""

import asyncio
import http.client
import json
import shutil
import socket
import ssl
import sys
import threading
from contextlib import closing, suppress

import pytest

from petcd.core.cluster.identity import Survey
from petcd.core.cluster.startup import Report
from petcd.doctor.pages import facts_in_state, state_target
from petcd.embedded import in_process
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger
from petcd.server.start import data_on_disk, identity, repair, restarting
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import StorageError
from petcd.storage.name_swap import exchange
from petcd.transport.event_loop import new_event_loop
from petcd.transport.http2.frame_format import PREFACE
from testkit.polling import wait_until
from testkit.ports import free_port

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

TIMEOUT_S = 90
FLAGS = ("--heartbeat-interval=30", "--election-timeout=300", "--strict-reconfig-check=false")
PAIR = '{"key":"aw==","value":"dg=="}'


def unverified():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2", "http/1.1"])
    return context


async def no_reports(*arguments):
    return Survey()


class Machine:
    def __init__(self, loop, directory, scheme):
        self.loop, self.directory, self.port, self.run = loop, directory, free_port(), None
        self.url, self.peer = (f"{scheme}://127.0.0.1:{port}" for port in (self.port, free_port()))
        self.flags = [*FLAGS, f"--name={directory.name}", f"--data-dir={directory}/data"]
        self.flags += [f"--{way}-client-urls={self.url}" for way in ("listen", "advertise")]
        self.flags += [f"--{way}-peer-urls={self.peer}" for way in ("listen", "initial-advertise")]

    def start(self, *flags, has_volume=True):
        if has_volume:
            (self.directory / "data/lost+found").mkdir(parents=True, exist_ok=True)
        self.is_ready, self._stop = threading.Event(), asyncio.Event()
        work = in_process.run(load_config([*self.flags, *flags], {}), self.is_ready.set, self._stop)
        self.run = asyncio.run_coroutine_threadsafe(work, self.loop)
        return self

    def ready(self):
        wait_until(lambda: self.is_ready.is_set() or self.run.done(), self.state)
        assert self.is_ready.is_set(), self.run.result()
        return self

    def stop(self):
        if self.run is not None:
            self.loop.call_soon_threadsafe(self._stop.set)
            self.run.exception(TIMEOUT_S)
        return self

    def send(self, target, body=None, port=0):
        connection = http.client.HTTPConnection("127.0.0.1", port or self.port, timeout=TIMEOUT_S)
        connection.request("GET" if body is None else "POST", target, body)
        return connection

    def http(self, target, body=None, port=0):
        with closing(self.send(target, body, port)) as connection:
            response = connection.getresponse()
            return response.status, response.read().decode()

    def state(self):
        with suppress(OSError):
            return json.loads(self.http("/petcd/state")[1])
        return {}

    def facts(self, *known):
        addresses = [each.url.removeprefix("http://") for each in known]
        return facts_in_state(self.http(state_target(addresses))[1]).state

    def waits(self, text):
        wait_until(lambda: text in self.state().get("reason", ""), self.state)

    def put(self):
        wait_until(lambda: self.http("/v3/kv/put", PAIR)[0] == 200)

    def is_leader(self):
        return "\netcd_server_is_leader 1" in self.http("/metrics")[1]

    def member_ids(self):
        listed = json.loads(self.http("/v3/cluster/member/list", "{}")[1])
        return [member["ID"] for member in listed["members"]]

    def has_old_data(self):
        return (self.directory / "data/member.old-1").exists()

    def has_value(self):
        return "dg==" in self.http("/v3/kv/range", '{"key":"aw==","serializable":true}')[1]


@pytest.fixture
def machines(tmp_path, monkeypatch):
    # On a busy machine, a report may take long.
    monkeypatch.setattr("petcd.server.config.settings.ServerConfig.peer_dial_timeout_s", TIMEOUT_S)
    loop, made = new_event_loop(), []
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()

    def make(names, scheme="http"):
        made.extend(Machine(loop, tmp_path / name, scheme) for name in names)
        return made[-len(names) :]

    yield make
    for machine in made:
        machine.stop()
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


def expecting(members):
    return f"--join={','.join(m.url for m in members)}", f"--bootstrap-expect={len(members)}"


def form(members):
    for member in members:
        member.start(*expecting(members))
    for member in members:
        member.ready()
    members[0].put()
    return expecting(members)


def assert_alive_but_not_ready(machine, port=0):
    paths = ("/livez", "/health?serializable=true", "/health", "/readyz")
    assert [machine.http(path, port=port)[0] for path in paths] == [200, 200, 503, 503]
    assert "\netcd_server_has_leader 0" in machine.http("/metrics", port=port)[1]


def test_without_a_quorum_probes_are_served_and_other_requests_wait(machines):
    (a, b), metrics = machines("ab"), free_port()
    members = f"--initial-cluster=a={a.peer},b={b.peer}"
    a.start(members, f"--listen-metrics-urls=http://127.0.0.1:{metrics}")
    a.waits(f"no leader; not connected to b ({b.peer})")
    with (
        closing(a.send("/v3/maintenance/status", "{}")) as waiting,
        socket.create_connection(("127.0.0.1", a.port)) as grpc,
        socket.create_connection(("127.0.0.1", a.port), TIMEOUT_S) as abandoned,
    ):
        grpc.sendall(PREFACE), abandoned.sendall(PREFACE)
        abandoned.shutdown(socket.SHUT_WR)
        assert abandoned.recv(9) == b""
        assert_alive_but_not_ready(a)
        assert_alive_but_not_ready(a, metrics)
        assert (a.state()["state"], a.state()["last_index"]) == ("waiting", 2)
        assert a.http("/petcd/state?member=x")[0] == 400
        with pytest.raises(BlockingIOError):
            grpc.recv(9, socket.MSG_DONTWAIT)
        b.start(members)
        assert waiting.getresponse().status == 200
        assert grpc.recv(9)[3] == 4  # SETTINGS


def test_a_member_responds_while_it_loads(machines, monkeypatch):
    (a,), proceed, restart = machines("a"), threading.Event(), restarting.restart
    a.start().ready().stop()
    monkeypatch.setattr(
        restarting, "restart", lambda *args, **more: proceed.wait() and restart(*args, **more)
    )
    try:
        assert wait_until(a.start().state)["state"] == "loading"
        assert_alive_but_not_ready(a)
    finally:
        proceed.set()
    assert a.ready().state()["state"] == "ready"


def test_self_signed_members_with_grpc_only_ports_bootstrap_and_join(machines):
    a, b, c = machines("abc", "https")
    for each in (a, b, c):
        http_url = f"https://127.0.0.1:{free_port()}"
        each.flags += ["--auto-tls", "--peer-auto-tls", f"--listen-client-http-urls={http_url}"]

    def protocol():
        with (
            suppress(OSError),
            socket.create_connection(("127.0.0.1", a.port)) as plain,
            unverified().wrap_socket(plain) as secure,
        ):
            return secure.selected_alpn_protocol()

    a.start(*expecting([a, b]))
    assert wait_until(protocol) == "http/1.1"  # curl and the kubelet must not wait with gRPC
    b.start(*expecting([a, b]))
    c.start(*expecting([a, b])).ready(), a.ready()
    assert protocol() == "h2"


def test_a_cluster_needs_all_members_and_never_forms_while_a_survivor_runs(machines):
    a, b, c = members = machines("abc")
    a.start(*expecting(members)), b.start(*expecting(members))
    a.waits(f"{c.url} does not respond")
    assert c.url in a.facts(c).silent_urls
    assert_alive_but_not_ready(a)
    a.stop(), b.stop()
    flags = form(members)
    (cluster_id,) = {member.state()["cluster_id"] for member in members}

    c.stop()
    shutil.rmtree(a.stop().directory), shutil.rmtree(b.stop().directory)
    c.start(*flags).waits("no leader")
    log = Logger(level="fatal", style="json", outputs=())
    command = data_on_disk.DataOnDisk(load_config([*a.flags, flags[0]], {}), log)
    with pytest.raises(ConfigError, match="a cluster already exists"):
        asyncio.run(command.bootstrap_only())
    a.start(*flags), b.start(*flags)
    a.waits(f"{c.url} has data of the cluster {cluster_id}")

    shutil.rmtree(c.stop().directory)
    assert c.start(*flags).ready().state()["cluster_id"] != cluster_id


def test_a_clone_never_takes_the_id_of_the_original(machines):
    *members, clone = machines("abcd")
    flags, original = form(members), members[2]
    old_id = original.state()["member_id"]
    shutil.copytree(original.stop().directory, clone.directory)
    original.start(*flags).ready()
    with pytest.raises(DataUnusable, match=f"the member {old_id} is already running"):
        clone.start().run.result(TIMEOUT_S)
    assert clone.start(*flags).ready().state()["member_id"] != old_id
    assert clone.has_value() and original.state()["member_id"] == old_id


def test_a_member_rejoins_after_one_boot_without_its_volume(machines, tmp_path):
    *_, c = members = machines("abc")
    c.flags.append(f"--wal-dir={c.directory}/wal")
    flags = form(members)
    wait_until(c.has_value)
    ids = [c.state()["member_id"]]
    c.stop().directory.rename(tmp_path / "volume")
    ids.append(c.start(*flags).ready().state()["member_id"])
    shutil.rmtree(c.stop().directory)
    (tmp_path / "volume").rename(c.directory)
    assert c.start(*flags).ready().state()["member_id"] not in ids
    assert c.has_value()

    (reader,) = machines("r")
    reader.start(f"--data-dir={c.directory}/data/member.old-1", "--force-new-cluster")
    assert reader.ready().has_value() and reader.state()["member_id"] == ids[0]


@pytest.mark.skipif(sys.platform != "linux", reason="swaps two directories atomically")
def test_a_member_keeps_its_vote_while_its_volume_is_late(machines, tmp_path):
    a, _, c = members = machines("abc")
    flags, data, volume = form(members), c.directory / "data", tmp_path / "volume"
    (data / "lost+found").rmdir()
    shutil.copytree(c.stop().directory / "data", tmp_path / "outdated")
    ids = c.start(*flags, has_volume=False).ready().member_ids()
    a.put(), c.put()
    # At the third boot, the mount point still has the copy that the second boot has set aside.
    for in_mount_point in (None, tmp_path / "outdated", tmp_path / "covered"):
        c.stop(), data.rename(volume)
        if in_mount_point:
            in_mount_point.rename(data)
        c.start(*flags, has_volume=False).waits("waits 60s for its volume")
        assert c.facts().fault == "awaits_volume"
        assert exchange(str(data), str(volume))
        assert c.ready().member_ids() == ids and not c.has_old_data()
        shutil.rmtree(tmp_path / "covered", ignore_errors=True)
        volume.rename(tmp_path / "covered")


def test_a_wiped_member_exits_when_a_peer_with_data_starts_after_it(machines):
    a, b, c = members = machines("abc")
    static = f"--initial-cluster=a={a.peer},b={b.peer},c={c.peer}"
    for each in members:
        each.start(static)
    for each in members:
        each.ready()
    c.put()
    for each in members:
        each.stop()
    shutil.rmtree(a.directory)
    a.start(static).waits("no leader")
    c.start(static)
    assert "has already been bootstrapped" in a.run.result(TIMEOUT_S).why


def test_a_second_bootstrap_with_the_same_ids_never_becomes_a_voter(machines):
    a, b, c = members = machines("abc")
    join = expecting(members)[0]
    a.start().ready(), b.start(join).ready(), c.start(join).ready()
    for member in (c, b, a):
        member.stop()
    shutil.rmtree(a.directory)
    a.start().ready().put()
    b.start(join), c.start(join)
    assert "another history" in a.run.result(TIMEOUT_S).why
    assert not b.ready().has_value()


def test_join_suffices_after_a_disk_rollback_and_for_a_repair(machines, tmp_path, monkeypatch):
    a, _, c = members = machines("abc")
    flags = form(members)
    shutil.copytree(c.stop().directory, tmp_path / "earlier")
    c.start(*flags).ready(), a.put()
    shutil.rmtree(c.stop().directory)
    (tmp_path / "earlier").rename(c.directory)
    assert c.start(*flags).ready().has_value()

    monkeypatch.setattr(repair, "known_urls", lambda config, wal: [])  # as after a WAL truncation
    monkeypatch.setattr("petcd.server.start.join_steps.LIST_TIMEOUT_S", TIMEOUT_S)
    (c.stop().directory / "data/member/snap/db").write_bytes(b"corrupt" * 10_000)
    assert c.start(*flags).ready().has_value()


@pytest.mark.parametrize("is_database_corrupt", [False, True])
def test_a_member_with_a_corrupt_wal_rejoins_only_while_the_others_are_a_quorum(
    machines, monkeypatch, is_database_corrupt
):
    a, b, c = members = machines("abc")
    flags, data = form(members), c.directory / "data"
    old_id = c.state()["member_id"]
    c.http("/v3/kv/put", '{"key":"cm90","value":"cm90dGVu"}')
    c.put()  # A corrupt last entry would be a torn write.
    c.stop(), b.stop()
    for path in [*data.glob("member/wal/*.wal"), data / "member/snap/db"][
        : 1 + is_database_corrupt
    ]:
        path.write_bytes(path.read_bytes().replace(b"rotten", b"Rotten"))
    with monkeypatch.context() as patch, pytest.raises(StorageError, match="WAL is corrupt"):
        patch.setattr("petcd.server.start.join_steps.LIST_TIMEOUT_S", 0.5)
        c.start(*flags).ready()
    assert not list(data.glob("member.old-*"))
    monkeypatch.setattr("petcd.server.start.join_steps.LIST_TIMEOUT_S", TIMEOUT_S)
    b.start(*flags).ready(), a.put()
    assert c.start(*flags).ready().has_value() and c.state()["member_id"] != old_id
    assert list(data.glob("member.old-*"))


def test_a_member_that_knows_no_peers_notices_its_automatic_removal(machines):
    a, b = machines("ab")
    a.start("--snapshot-count=2", "--snapshot-catchup-entries=1").ready()
    never_truncated = "snap_save_total_duration_seconds_count 0"
    wait_until(lambda: a.put() or never_truncated not in a.http("/metrics")[1])
    # The leader cannot send its snapshot to the wrong URL, so the new member's log stays empty.
    b.flags += [f"--join={a.url}", f"--initial-advertise-peer-urls=http://127.0.0.1:{free_port()}"]
    for _ in range(2):  # The second run has forgotten the members that the join returned.
        b.stop().start()
        wait_until(lambda: b.state().get("raft_running"), b.state)
    assert b.state()["last_index"] == 0
    a.stop().start("--remove-dead-members-after=2s")
    assert "automatically removed" in b.run.result(TIMEOUT_S).why


def test_a_renamed_member_keeps_the_data_that_the_quorum_needs(machines):
    members = machines("abc")
    for each in members:  # The leader must outlive its quorum until the second member has asked.
        each.flags += ["--heartbeat-interval=100", "--election-timeout=1500"]
    flags = form(members)
    leader, first, second = sorted(members, key=lambda each: not each.is_leader())

    def rename(member):
        url = member.peer.replace("127.0.0.1", "localhost")
        name = f"--name=new-{member.directory.name}"
        member.stop().start(*flags, name, f"--initial-advertise-peer-urls={url}")

    rename(first)
    wait_until(first.has_old_data, first.state)
    rename(second)
    second.waits("waiting for a quorum without this member")
    assert not second.has_old_data()
    second.stop().start(*flags).ready(), leader.put()


def test_a_rolled_back_member_keeps_waiting_when_the_leader_is_gone(machines, monkeypatch):
    a, b, c = members = machines("abc")
    flags, ask, rounds = form(members), identity.survey, []
    cluster_id = int(a.state()["cluster_id"], 16)
    witness = Report(cluster_id=cluster_id, has_leader=True, acknowledged=999, last_term=999)
    c.stop(), b.stop(), a.stop()

    async def ask_after_witness(*arguments):
        rounds.append(arguments)
        return Survey({a.peer: witness}) if len(rounds) == 1 else await ask(*arguments)

    monkeypatch.setattr(identity, "survey", ask_after_witness)
    c.start(*flags)
    wait_until(lambda: len(rounds) > 2)
    assert "outdated copy" in c.state()["reason"] and not c.has_old_data()
    a.start(), b.start()
    assert c.ready().has_old_data()


def test_a_rollback_that_shows_only_after_the_start_leads_to_a_rejoin(
    machines, tmp_path, monkeypatch
):
    members = machines("abc")
    for each in members:  # A new leader would not know what the member has acknowledged.
        each.flags += ["--election-timeout=1500"]
    flags = form(members)
    leader, _, c = sorted(members, key=lambda each: not each.is_leader())
    shutil.copytree(c.stop().directory, tmp_path / "earlier")
    c.start(*flags).ready(), leader.put()
    shutil.rmtree(c.stop().directory)
    (tmp_path / "earlier").rename(c.directory)

    with monkeypatch.context() as patch:
        patch.setattr(identity, "survey", no_reports)
        assert "a restart rejoins" in c.start(*flags).run.result(TIMEOUT_S).why
    c.start(*flags)
    wait_until(c.has_old_data, c.state)


def test_a_copy_and_another_history_exit_once_the_evidence_arrives(machines):
    a, b, c, copy, stray = machines("abcde")
    flags = form([a, b, c])
    for each in (a, b, c):
        each.stop()
    shutil.copytree(a.directory, copy.directory)
    copy.start("--name=a").waits("no leader")
    stray.flags += [f"--initial-advertise-peer-urls={c.peer}"]
    stray.start().ready().stop().start(flags[0]).ready()
    a.start()
    assert "is already running" in copy.run.result(TIMEOUT_S).why
    b.start()
    assert "another history" in stray.run.result(TIMEOUT_S).why


def test_force_new_cluster_is_rejected_while_the_cluster_is_running(machines):
    a, b, c, elsewhere = machines("abcd")
    flags = form([a, b, c])
    elsewhere.start().ready().stop()
    with pytest.raises(ConfigError, match="a quorum serves the --join URL"):
        elsewhere.start(flags[0], "--force-new-cluster").run.result(TIMEOUT_S)
    c.stop(), b.stop()
    with pytest.raises(ConfigError, match=f"members of its cluster are running at {a.peer},"):
        c.start("--force-new-cluster").run.result(TIMEOUT_S)
    c.start("--force-new-cluster").ready().put()
    assert len(a.member_ids()) == 3


def recovered(members):
    """Lose all members but the first, and recover it with the flag."""
    flags = form(members)
    for each in members:
        each.stop()
    members[0].start(*flags, "--force-new-cluster").ready()
    return flags


@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize("joins", [False, True])
def test_the_lost_members_stop_when_they_return_after_a_recovery(machines, joins, is_written):
    a, b, c = members = machines("abc")
    flags = recovered(members)
    if is_written:
        a.put()
    for each in (b, c):
        each.start(*flags * joins)
    for each in (b, c):
        assert isinstance(each.run.exception(TIMEOUT_S), identity.MemberRemoved)
        assert not each.is_ready.is_set() and (each.directory / "data/member/snap/db").exists()
    a.put()


@pytest.mark.parametrize("joins", [False, True])
def test_an_unused_recovery_yields_to_returning_members_that_have_later_writes(machines, joins):
    a, b, c = members = machines("abc")
    flags = form(members) * joins
    a.stop(), b.put(), b.stop(), c.stop()
    a.start(*flags, "--force-new-cluster").ready()
    b.start(*flags), c.start(*flags).ready(), b.ready()
    assert "split this member from a cluster" in a.run.result(TIMEOUT_S).why
    assert b.has_value()


def test_a_recovered_member_stops_the_lost_members_although_they_started_first(
    machines, monkeypatch
):
    a, b, c = members = machines("abc")
    flags = recovered(members)
    a.put(), a.stop()
    b.start(*flags), c.start(*flags).ready(), b.ready()
    monkeypatch.setattr(in_process, "LAST_MESSAGES_S", 3600)  # They must accept no more writes.
    a.start(*flags).ready()
    wait_until(lambda: b.run.done() and c.run.done())
    assert a.has_value() and not a.run.done()


def test_a_forgotten_flag_does_nothing_until_its_record_is_deleted(machines, caplog):
    a, b, c = members = machines("abc")
    flags = (recovered(members)[0], "--force-new-cluster")
    for each in (b, c):
        shutil.rmtree(each.directory / "data")
        each.start(*flags).ready()
    for each in members:
        each.stop()
    for first in (a, b):
        first.start(*flags).waits("no leader")
        first.stop()
    record = a.directory / "data/member/identity"
    assert f"To recover again, delete {record}" in caplog.text
    record.unlink()
    assert len(a.start(*flags).ready().member_ids()) == 1
    a.stop(), b.start().waits("no leader")  # A start without the flag deletes the record too.
    assert len(b.stop().start("--force-new-cluster").ready().member_ids()) == 1


def test_a_rebuilt_host_remembers_its_removal_also_with_bootstrap_only(machines):
    a, b = machines("ab")
    members = f"--initial-cluster=a={a.peer},b={b.peer}"
    a.start(members), b.start(members).ready(), a.ready().stop()
    shutil.rmtree(b.stop().directory / "data")
    a.start("--force-new-cluster").ready()
    assert "must not bootstrap again" in str(b.start(members).run.exception(TIMEOUT_S))
    a.stop()
    log = Logger(level="fatal", style="json", outputs=())
    data = data_on_disk.DataOnDisk(load_config([*b.flags, members], {}), log)
    with pytest.raises(ConfigError, match="must not bootstrap again"):
        asyncio.run(data.bootstrap_only())


def test_a_removed_member_stops_although_it_reaches_only_one_peer(machines):
    a, b, c = members = machines("abc")
    form(members)
    removal = json.dumps({"ID": str(int(c.state()["member_id"], 16))})
    c.stop()
    wait_until(lambda: a.http("/v3/cluster/member/remove", removal) and len(a.member_ids()) == 2)
    b.stop()
    with pytest.raises(identity.MemberRemoved):
        c.start().run.result(TIMEOUT_S)


def test_a_removed_member_stays_out_without_its_data_until_an_operator_adds_it(machines):
    a, _, c = members = machines("abc")
    flags = form(members)
    removal = json.dumps({"ID": str(int(c.state()["member_id"], 16))})
    wait_until(lambda: a.http("/v3/cluster/member/remove", removal) and len(a.member_ids()) == 2)
    shutil.rmtree(c.stop().directory / "data")
    for _ in range(2):
        with pytest.raises(ConfigError, match=f"`etcdctl member add c --peer-urls={c.peer}`"):
            c.start(*flags).run.result(TIMEOUT_S)
    assert len(a.member_ids()) == 2
    assert a.http("/v3/cluster/member/add", json.dumps({"peerURLs": [c.peer]}))[0] == 200
    assert c.start(*flags).ready().has_value()
    assert "isLearner" not in c.http("/v3/cluster/member/list", "{}")[1]
    shutil.rmtree(c.stop().directory / "data")  # It replaces itself again after a disk loss.
    assert c.start(*flags).ready().has_value()


def test_a_member_that_missed_a_running_majority_stops_for_good(machines, monkeypatch):
    a, b, c = members = machines("abc")
    form(members)

    monkeypatch.setattr(identity, "survey", no_reports)
    c.stop(), a.put()
    for flags in (["--force-new-cluster"], ["--force-new-cluster"], []):
        ended = c.start(*flags).run
        error = ended.exception(TIMEOUT_S) or ended.result()
        assert "split this member from a cluster" in str(getattr(error, "why", error))
    a.put()
    assert b.has_value() and not a.run.done() and not b.run.done()


@pytest.mark.parametrize("is_written", [False, True])
def test_a_restart_of_a_split_member_does_not_stop_the_majority(machines, is_written):
    a, b, c = members = machines("abc")
    flags = recovered(members)
    if is_written:  # as after 0.4.0, which keeps no record, and loses this write
        a.put(), (a.directory / "data/member/identity").unlink()
    a.stop(), b.start(), c.start().ready(), b.ready()
    for _ in range(2):
        ended = a.start(*(*flags, "--force-new-cluster") * is_written).run
        error = ended.exception(TIMEOUT_S) or ended.result()
        assert "split this member from a cluster" in str(getattr(error, "why", error))
    b.put()
    assert not b.run.done() and not c.run.done()


def test_a_renamed_member_rejoins_after_its_removal(machines):
    a, _, c = members = machines("abc")
    flags = form(members)
    removal = json.dumps({"ID": str(int(c.state()["member_id"], 16))})
    c.stop()
    wait_until(lambda: a.http("/v3/cluster/member/remove", removal) and len(a.member_ids()) == 2)
    url = c.peer.replace("127.0.0.1", "localhost")
    c.start(*flags, "--name=new", f"--initial-advertise-peer-urls={url}")
    wait_until(c.has_old_data, c.state)
