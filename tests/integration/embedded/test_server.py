"""`petcd.Server`: starting, stopping, settings, and its effect on the host process."""

import asyncio
import gc
import logging
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

import petcd
from petcd.client.errors import ClientError
from petcd.embedded.errors import ServerError


def test_any_client_can_connect_to_the_server(server, connect):
    client = connect(server)
    client.put(b"/greeting", b"hello")
    assert client.get(b"/greeting") == b"hello"
    assert server.endpoint == server.endpoints[0] == f"http://127.0.0.1:{server.port}"


USE_AND_LOOK = """
import os, sys, threading
from tests.support.harness.open_files import open_files
import petcd

with petcd.Server():  # what is imported and made once
    pass
threads, files = threading.enumerate(), open_files()
options = {"members": int(sys.argv[1]), "tls": True, "users": {"root": "secret"}}
with petcd.Server(data_dir=sys.argv[2], unsafe_no_fsync=True, **options) as server:
    with server.client() as client:
        client.get("a")
    folder = os.path.dirname(server.ca)
assert threading.enumerate() == threads
assert open_files() == files, open_files().items() ^ files.items()
assert not os.path.exists(folder)
"""


@pytest.mark.parametrize("members", [1, 3])
def test_a_closed_server_leaks_no_resources(members, tmp_path):
    """Runs in a separate process, because other tests' servers may open sockets at any time."""
    command = [sys.executable, "-W", "error", "-c", USE_AND_LOOK, str(members), str(tmp_path)]
    root = Path(__file__).resolve().parents[3]
    ended = subprocess.run(command, capture_output=True, text=True, cwd=root)
    assert ended.returncode == 0, ended.stderr
    assert "ResourceWarning" not in ended.stderr


def test_stopping_all_members_transfers_no_leadership(caplog, tmp_path):
    with petcd.Server(members=3, data_dir=tmp_path, unsafe_no_fsync=True) as server:
        server.leader()
        caplog.set_level(logging.INFO, "petcd")
    assert any("closed etcd server" in message for message in caplog.messages)
    assert not [message for message in caplog.messages if "leadership transfer" in message]


def test_the_server_changes_no_process_wide_settings():
    def settings():
        handlers = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)]
        return handlers, gc.get_threshold(), sys.getswitchinterval()

    before, root = settings(), list(logging.getLogger().handlers)
    frozen = gc.get_freeze_count()
    with petcd.Server():
        assert settings() == before
        assert gc.get_freeze_count() <= frozen  # Objects frozen by other tests may have been freed.
    assert logging.getLogger().handlers == root


def test_the_server_logs_through_the_petcd_logger(caplog):
    with caplog.at_level(logging.INFO, "petcd"), petcd.Server():
        pass
    assert "default: ready to serve client requests" in caplog.messages


def test_two_servers_in_one_process_are_independent(connect):
    with petcd.Server() as one, petcd.Server() as other:
        connect(one).put(b"a")
        assert connect(other).get(b"a") is None


def test_the_server_serves_a_client_on_the_event_loop_of_the_main_thread(server):
    async def ask():
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        writer.write(b"GET /health HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        answer = await reader.read()
        writer.close()
        await writer.wait_closed()
        return answer

    assert b'"health":"true"' in asyncio.run(ask())


def test_the_async_server_runs_on_the_running_loop_without_a_thread():
    async def run():
        threads = set(threading.enumerate())
        async with petcd.Server() as server:
            reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
            writer.write(b"PUT /v2/keys/a?value=b HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
            assert b" 201 Created" in await reader.read()
            writer.close()
            await writer.wait_closed()
            await server.clock.advance(1)
            await server.clear()
            assert set(threading.enumerate()) <= threads

    asyncio.run(run())


def test_a_data_directory_persists_across_restarts(connect, tmp_path):
    with petcd.Server(data_dir=tmp_path, unsafe_no_fsync=True) as server:
        connect(server).put(b"a", b"1")
        server.kill()
        server.restart()
        connect(server).put(b"b", b"2")
    with petcd.Server(data_dir=tmp_path, unsafe_no_fsync=True) as server:
        assert connect(server).keys() == [b"a", b"b"]


def test_the_data_of_several_members_persists_across_restarts(connect, tmp_path):
    with petcd.Server(members=3, data_dir=tmp_path, unsafe_no_fsync=True) as server:
        connect(server).put(b"a", b"1")
    with petcd.Server(members=3, data_dir=tmp_path, unsafe_no_fsync=True) as server:
        assert connect(server).get(b"a") == b"1"
    with pytest.raises(ServerError, match="data of 3 members: use members=3"):
        petcd.Server(members=5, data_dir=tmp_path).start()


def test_the_server_can_require_tls(connect):
    with petcd.Server(tls=True) as server:
        assert server.endpoint.startswith("https://")
        client = connect(server, ca=server.ca)
        client.put(b"a", b"1")
        assert client.get(b"a") == b"1"


def test_the_server_can_require_authentication(connect):
    with petcd.Server(users={"root": "secret", "ann": "pw"}) as server:
        for _ in range(2):
            with pytest.raises(ClientError, match="user name is empty"):
                connect(server).put(b"a")
            with pytest.raises(ClientError, match="permission denied"):
                connect(server, user="ann", password="pw").put(b"a")
            connect(server, user="root", password="secret").put(b"a")
            server.clear()


def test_etcd_flags_are_accepted_as_keyword_arguments(connect):
    with petcd.Server(max_request_bytes=1000, enable_v2=False) as server:
        client = connect(server)
        with pytest.raises(ClientError, match="request is too large"):
            client.put(b"a", bytes(2000))


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({"port": 70000}, "port 70000 is invalid"),
        ({"colour": "red"}, "flag provided but not defined: -colour"),
        ({"quota_backend_bytes": "much"}, 'invalid value "much" for flag -quota-backend-bytes'),
        ({"auto_tls": True}, "cannot be set .* use tls="),
        ({"members": 0}, "at least 1, got 0"),
        ({"users": {"ann": "pw"}}, "must include 'root'"),
    ],
)
def test_invalid_settings_are_rejected(options, why):
    with pytest.raises(ServerError, match=why):
        petcd.Server(**options)


def test_a_port_that_is_taken_is_named(server):
    with pytest.raises(ServerError, match=f"port {server.port} .*in use"):
        petcd.Server(port=server.port).start()


def test_a_directory_that_is_in_use_is_named(tmp_path):
    with petcd.Server(data_dir=tmp_path), pytest.raises(ServerError, match=str(tmp_path)):
        petcd.Server(data_dir=tmp_path).start()


def test_starting_under_gevent_raises_instead_of_hanging(monkeypatch):
    patched = SimpleNamespace(is_module_patched=lambda name: name == "threading")
    monkeypatch.setitem(sys.modules, "gevent.monkey", patched)
    with pytest.raises(ServerError, match="--petcd-server=etcd"):
        petcd.Server().start()


def test_a_server_that_is_not_running_raises_an_explanatory_error():
    server = petcd.Server()
    with pytest.raises(ServerError, match="has not started: use a `with` block"):
        server.endpoint  # noqa: B018
    with pytest.raises(ServerError, match="has not started"):
        server.clear()
    with server:
        pass
    for use in (server.clear, server.kill, server.leader, lambda: server.clock.advance(1)):
        with pytest.raises(ServerError, match="is closed: create a new server"):
            use()
    with pytest.raises(ServerError, match="can start only once: create a new server"):
        server.start()
    server.close()


def test_a_server_can_start_only_once():
    with petcd.Server() as server:
        with pytest.raises(ServerError, match="can start only once"):
            server.start()
        assert server.leader() == "default"


# The warning about forking with threads.
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_does_not_affect_the_server(server, connect):
    connect(server).put(b"a")
    child = os.fork()
    if not child:
        try:
            server.clear()
        except ServerError as error:
            server.close()
            os._exit("belongs to the parent process" in str(error))
        os._exit(0)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 1
    assert connect(server).get(b"a") == b"x"


def test_importing_petcd_loads_no_server():
    code = (
        "import petcd, sys; print([m for m in sys.modules if m.startswith('petcd.')], petcd.Server)"
    )
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert ended.stdout == "['petcd.version'] <class 'petcd.embedded.server.Server'>\n"


def test_clients_of_the_server_accept_client_options():
    options = {"codec": petcd.JSON, "namespace": "app/", "timeout": 60}
    secure = petcd.Server(tls=True, users={"root": "secret"})
    with secure, secure.client(**options) as client, secure.client() as plain:
        client["a"] = [1]
        assert plain["app/a"] == "[1]"

    async def main():
        async with petcd.Server() as server, server.client(**options) as client:
            await client.put("a", [1])
            assert (await client.get("a")).value == [1]

    asyncio.run(main())
