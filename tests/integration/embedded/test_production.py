"""`petcd.Server` as a production member: its settings, its supervision and its errors."""

import asyncio
import errno
import logging
import os
import signal
import socket
import sys
import threading
from pathlib import Path

import pytest

import petcd
from petcd.embedded import exits, in_process, supervisor
from petcd.errors import ClientError, MemberRemoved, ServerError
from petcd.server.config.settings import load_config
from testkit.polling import wait_until
from testkit.ports import free_port, free_ports
from tests.support.docs.examples import Shell

BOTH_MODES = pytest.mark.parametrize("process", [True, False])
slow = pytest.mark.slow


def settings(folder: Path, name: str = "m1", scheme: str = "http", **more):
    client, peer = free_ports(2)
    return {
        "name": name,
        "data_dir": folder / name,
        "listen_client_urls": f"{scheme}://127.0.0.1:{client}",
        "listen_peer_urls": [f"http://127.0.0.1:{peer}"],
        **more,
    }


def count(caplog, text: str) -> int:
    return sum(text in message for message in caplog.messages)


# -- settings ---------------------------------------------------------------------------------


def test_the_defaults_are_those_of_the_etcd_command(monkeypatch):
    monkeypatch.setenv("ETCD_UNSAFE_NO_FSYNC", "true")
    config = petcd.Server(process=True, data_dir="d")._options.config
    assert config == load_config(["--data-dir=d"], {})


def test_advertised_urls_default_to_the_listen_urls_and_values_need_not_be_strings():
    config = petcd.Server(
        name="a",
        data_dir="d",
        wal_dir=Path("w"),
        listen_client_urls=["http://10.0.0.1:1", "http://10.0.0.1:2"],
        listen_peer_urls="http://10.0.0.1:3",
        initial_cluster={"a": "http://10.0.0.1:3", "b": "http://10.0.0.2:3"},
    )._options.config
    assert config.advertise_client_urls == ("http://10.0.0.1:1", "http://10.0.0.1:2")
    assert config.initial_advertise_peer_urls == ("http://10.0.0.1:3",)
    assert config.initial_cluster == "a=http://10.0.0.1:3,b=http://10.0.0.2:3"
    assert config.wal_dir == "w"


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"data_dir": None}, "needs data_dir="),
        ({"data_dir": ""}, "needs data_dir="),
        ({"members": 3}, "members cannot be set .* join="),
        ({"port": 2379}, "port cannot be set .* listen_client_urls="),
        ({"tls": True}, "tls cannot be set .* cert_file="),
        ({"users": {"root": "a"}}, "users cannot be set .* client.users"),
        ({"listen_client_urls": "http://0.0.0.0:1"}, "advertise_client_urls is required"),
        ({"listen_peer_urls": "http://[::]:1"}, "initial_advertise_peer_urls is required"),
        ({"listen_client_urls": "http://127.0.0.1:0"}, "use a fixed port"),
        ({"listen_client_urls": "127.0.0.1:1"}, "for flag -listen-client-urls"),
        ({"join": None}, "join cannot be of type NoneType"),
        ({"force_new_cluster": True}, "run `petcd recover`"),
        ({"proxy": "on"}, "proxy cannot be set"),
        ({"bootstrap_only": True}, "bootstrap_only cannot be set"),
        ({"config_file": "etcd.yaml"}, "name cannot be set together with config_file"),
        ({"start_timeout": 0}, "must be positive"),
    ],
)
def test_unusable_settings_are_rejected_before_anything_starts(options, why):
    with pytest.raises(ServerError, match=why):
        petcd.Server(**{"name": "m1", "data_dir": "d", **options})


def test_a_test_server_has_nothing_to_wait_for(server):
    assert server.pid is None
    with pytest.raises(ServerError, match="needs a production member"):
        server.wait()


# -- starting and stopping --------------------------------------------------------------------


@BOTH_MODES
def test_data_is_durable_and_the_methods_for_tests_are_rejected(process, tmp_path, caplog):
    options = settings(tmp_path, scheme="https", auto_tls=True)
    caplog.set_level(logging.INFO, "petcd")
    with petcd.Server(process=process, **options) as server, server.client() as client:
        client["a"] = "1"
        assert server.endpoints == [options["listen_client_urls"]]
        assert (server.pid is not None) == process
        assert not server.wait(0)
        for use in (server.clear, server.kill, server.heal, server.compact, server.leader):
            with pytest.raises(ServerError, match="only a test server"):
                use()
        with pytest.raises(ServerError, match="only a test server"):
            server.clock.advance(1)
    assert server.wait() and server.pid is None
    assert {"m1: ready to serve client requests", "m1: closed etcd server"} <= {*caplog.messages}

    async def reopen():
        async with petcd.Server(process=not process, **options) as again, again.client() as client:
            assert not await again.wait(0.01)
            return (await client.get("a")).value

    assert asyncio.run(reopen()) == "1"


@BOTH_MODES
def test_a_failed_start_raises_the_reason_and_is_not_retried(process, tmp_path, caplog):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        url = f"http://127.0.0.1:{taken.getsockname()[1]}"
        server = petcd.Server(process=process, **settings(tmp_path, listen_client_urls=url))
        with pytest.raises(ServerError, match=r"m1 cannot start: .* address already in use"):
            server.start()
    assert not count(caplog, "restarting")


@slow
@BOTH_MODES
def test_a_start_without_a_quorum_times_out_or_ends_with_close(process, tmp_path, caplog):
    options = settings(tmp_path, process=process)
    peers = {"m1": options["listen_peer_urls"][0], "m2": f"http://127.0.0.1:{free_ports(1)[0]}"}
    with pytest.raises(ServerError, match=r"did not start within 0\.05 s"):
        petcd.Server(initial_cluster=peers, start_timeout=0.05, **options).start()
    caplog.clear()
    caplog.set_level(logging.INFO, "petcd")
    server = petcd.Server(initial_cluster=peers, **options)
    closing = threading.Thread(
        target=lambda: (
            wait_until(lambda: count(caplog, "starting an etcd server")),
            server.close(),
        )
    )
    closing.start()
    with pytest.raises(ServerError, match="is closed"):
        server.start()
    closing.join()


def test_output_of_a_child_that_cannot_run_is_in_the_error(tmp_path, monkeypatch):
    program = tmp_path / "python"
    program.write_text("#!/bin/sh\necho 'unknown option -P' >&2\nexit 3\n")
    program.chmod(0o700)
    monkeypatch.setattr(sys, "executable", str(program))
    with pytest.raises(ServerError, match="exited with code 3: unknown option -P"):
        petcd.Server(**settings(tmp_path)).start()
    monkeypatch.setattr(sys, "executable", "")
    with pytest.raises(ServerError, match="use process=False"):
        petcd.Server(**settings(tmp_path)).start()


def test_a_data_directory_in_use_is_awaited_and_then_named(tmp_path, monkeypatch, caplog):
    with petcd.Server(process=False, **settings(tmp_path)) as first:
        with monkeypatch.context() as patch, pytest.raises(ServerError, match=str(tmp_path)):
            patch.setattr(supervisor, "LOCK_WAIT_S", 0.0)
            petcd.Server(process=False, **settings(tmp_path)).start()
        closing = threading.Thread(
            target=lambda: (
                wait_until(lambda: count(caplog, "waiting for another") == 2),
                first.close(),
            )
        )
        closing.start()
        with petcd.Server(process=False, **settings(tmp_path)):
            closing.join()


@slow
def test_a_configuration_file_with_mutual_tls_works(tmp_path):
    port = free_port(row=2)
    with Shell(tmp_path) as shell:
        code, output = shell.run(f"petcd init --member m1=127.0.0.1:{port} --client alice")
    assert code == 0, output
    folder = tmp_path / "petcd-tls"
    alice = folder / "clients" / "alice.pem"
    with petcd.Server(config_file=folder / "members" / "m1" / "etcd.yaml") as server:
        with server.client(tls=petcd.Tls(ca=server.ca, cert=alice, key=alice)) as client:
            client["a"] = "1"
        with server.client() as anonymous, pytest.raises(ClientError):
            anonymous.get("a", timeout=0.5)


# -- supervision ------------------------------------------------------------------------------


def test_the_backoff_doubles_to_a_limit_and_resets_after_a_stable_run():
    delays_s = [0.0]
    for _ in range(11):
        delays_s.append(supervisor.next_backoff_s(delays_s[-1], 1.0))
    assert delays_s[1:4] == [0.1, 0.2, 0.4] and delays_s[-2:] == [30.0, 30.0]
    assert supervisor.next_backoff_s(30.0, supervisor.STABLE_S) == 0.1


def test_only_a_shortage_makes_a_failed_start_temporary():
    assert exits.failed_start(OSError(errno.ENOSPC, "full")).kind is exits.Kind.TEMPORARY
    assert exits.failed_start(MemoryError()).kind is exits.Kind.TEMPORARY
    assert exits.failed_start(OSError(errno.EACCES, "denied")).kind is exits.Kind.PERMANENT


@slow
def test_a_killed_member_restarts_with_its_data_once_its_port_is_free(
    tmp_path, caplog, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    options = settings(Path(), join_password="secret")
    with petcd.Server(**options) as server, server.client() as client:
        client["a"] = "1"
        monkeypatch.chdir("/")  # The relative data directory must not move.
        first = server.pid
        if sys.platform == "linux":
            assert b"secret" not in Path(f"/proc/{first}/cmdline").read_bytes()
            assert Path(f"/proc/{first}/cmdline").read_bytes().startswith(b"etcd\0")
        taken = []

        def take_port(record):
            if "killed by signal 9" in record.getMessage():
                taken.append(socket.create_server(("127.0.0.1", server.port)))
            return True

        caplog.handler.addFilter(take_port)
        os.kill(first, signal.SIGKILL)
        wait_until(lambda: count(caplog, "address already in use delay_s=0.2"))
        caplog.handler.removeFilter(take_port)
        taken[0].close()
        assert client.get("a", timeout=60).value == "1"
        assert server.pid not in (first, None) and not server.wait(0)


def test_a_member_in_the_process_restarts_after_a_fatal_error(tmp_path, caplog, monkeypatch):
    hosts = []
    monkeypatch.setattr(in_process.SharedProcess, "loaded", lambda host: hosts.append(host))

    async def run():
        options = settings(tmp_path, process=False)
        async with petcd.Server(**options) as server, server.client() as client:
            await client.put("a", "1")
            hosts[0].die(OSError("the disk failed"))
            while len(hosts) < 2:
                await asyncio.sleep(0.01)
            return (await client.get("a", timeout=60)).value

    assert asyncio.run(run()) == "1"
    assert count(caplog, "restarting the member why=the disk failed") == 1


@slow
def test_a_restart_with_unusable_data_ends_the_supervision(tmp_path, caplog):
    with (
        pytest.raises(ServerError, match=r"m1 cannot start: .*format"),
        petcd.Server(**settings(tmp_path)) as server,
    ):
        (tmp_path / "m1" / "member" / "format").write_text("9999\n")
        os.kill(server.pid, signal.SIGKILL)
        wait_until(lambda: count(caplog, "stopped permanently"))
    assert count(caplog, "restarting") == 1


@slow
@BOTH_MODES
def test_a_removed_member_is_not_restarted(process, tmp_path, caplog):
    first = settings(tmp_path, process=False)
    second = settings(tmp_path, "m2", process=process, initial_cluster_state="existing")
    peers = {each["name"]: each["listen_peer_urls"][0] for each in (first, second)}
    with petcd.Server(strict_reconfig_check=False, **first) as one, one.client() as client:
        added = client.members.add([peers["m2"]], learner=True)
        with petcd.Server(initial_cluster=peers, **second) as two:
            client.members.remove(added.id)
            with pytest.raises(MemberRemoved, match="m2 was removed from its cluster"):
                two.wait(60)
            with pytest.raises(MemberRemoved):
                two.client()
        with pytest.raises(MemberRemoved):
            petcd.Server(initial_cluster=peers, **second).start()
    assert not count(caplog, "restarting")


@slow
@pytest.mark.skipif(sys.platform != "linux", reason="fills the pipe through /proc")
def test_the_member_keeps_serving_while_its_log_pipe_is_full(tmp_path, caplog):
    is_blocked, may_continue = threading.Event(), threading.Event()

    def block(record):
        if "filler" not in record.getMessage():
            return True
        is_blocked.set()
        return not may_continue.wait(100)

    caplog.handler.addFilter(block)
    options = settings(tmp_path, warning_unary_request_duration="1ns")
    with petcd.Server(**options) as server, server.client() as client:
        pipe = os.open(f"/proc/{server.pid}/fd/2", os.O_WRONLY | os.O_NONBLOCK)
        try:
            os.write(pipe, b"filler\n")
            assert is_blocked.wait(60)
            with pytest.raises(BlockingIOError):
                while True:
                    os.write(pipe, b"\n")
            caplog.clear()
            client.put("a", "1", timeout=30)
        finally:
            may_continue.set()
            os.close(pipe)
    caplog.handler.removeFilter(block)
    assert count(caplog, "request stats"), "the member must have logged meanwhile"


def test_failures_are_printed_if_the_application_has_no_log_handler(capsys, monkeypatch):
    monkeypatch.setattr(logging.root, "handlers", [])
    supervisor.HostLog("m1").alert("error", "restarting the member", why="100%")
    assert capsys.readouterr().err == "petcd: m1: restarting the member why=100%\n"
