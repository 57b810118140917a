"""`petcd usage` and `petcd top` against petcd clusters, etcd and release 0.1.0."""

import asyncio
import base64
import contextlib
import io
import json
import os
import re
import socket
import subprocess
import sys
import termios
import threading
import urllib.error
import urllib.request

import pytest

import petcd
from petcd.cli import petcd_runner
from petcd.cli.ctl.console import Console
from testkit.polling import wait_until
from testkit.servers import Server as Process

WAIT_S = 60
PETCD = (sys.executable, "-m", "petcd.cli.petcd")
QUICK_TOP = ("top", "--interval=200ms")
PATIENT = ("--command-timeout=60s", "--dial-timeout=60s")


def run(endpoint, *words):
    """Returns the command's exit code, stdout and stderr."""
    out, err = io.BytesIO(), io.BytesIO()
    words = [*words, f"--endpoints={endpoint}", *PATIENT]
    code = petcd_runner.run(words, {}, Console(io.BytesIO(), out, err))
    return code, out.getvalue().decode(), err.getvalue().decode()


def text(endpoint, *words):
    code, out, err = run(endpoint, *words)
    assert (code, err) == (0, "")
    return out


def usage(endpoint, *words):
    return json.loads(text(endpoint, "usage", "--exact", "-w", "json", *words))


def top(endpoint, *words):
    return json.loads(text(endpoint, "top", "-w", "json", "--max=100", *words))


def http(endpoint, method, path, body=b"", **headers):
    url = "http://" + endpoint.removeprefix("http://") + path
    request = urllib.request.Request(url, body, headers, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
        return json.load(response)


def rows(found, name, *fields):
    return [tuple(row[field] for field in fields) for row in found[name]]


def stored(found):
    return rows(found, "prefixes", "name", "keys", "live_bytes", "history_bytes")


def fill(client):
    for number in range(20):
        client.put("/app/state", "x" * 50_000)
        client.put(f"/users/{number}/name", "y" * 1000)
    client.put("\x1b[2Jplain", "z")


@pytest.fixture(scope="module")
def cluster():
    with petcd.Server(members=3, enable_v2=True) as server:
        yield server


def test_usage_explains_the_history_of_one_key_until_it_is_compacted(tmp_path):
    with petcd.Server(data_dir=tmp_path / "a") as server, server.client() as client:
        fill(client)
        found = usage(server.endpoint)
        assert rows(found, "prefixes", "name", "keys") == [("/app/", 1), ("/users/", 20), ("", 1)]
        assert rows(found, "history_keys", "name", "old_revisions") == [("/app/state", 19)]
        total = found["total"]["live_bytes"] + found["total"]["history_bytes"]
        assert 1_020_000 < total < 1_025_000 and found["notes"] == []
        assert wait_until(lambda: 0.7 < total / usage(server.endpoint)["db_in_use_bytes"] <= 1)
        shown = text(server.endpoint, "usage", "--exact", "--max=30")
        assert "951 kB history" in shown and "\x1b" not in shown and r"\x1b[2Jplain" in shown
        assert len(usage(server.endpoint, "/users/", "--max=7")["prefixes"]) == 7

        def rate():
            client.put("/busy/k", "v")
            found = usage(server.endpoint, "/busy/")
            return found["window_ms"] and found["total"]["writes"]

        assert wait_until(rate)
        client.delete(prefix="/busy/")
        client.put("/leased/k", "v", ttl=100)
        server.clock.advance(200)
        assert rows(usage(server.endpoint), "prefixes", "name", "keys").count(("/leased/", 0)) == 1
        before = stored(usage(server.endpoint))
        client.maintenance.snapshot(tmp_path / "snapshot")
        server.kill()
        server.restart()
        assert stored(usage(server.endpoint)) == before
        client.put("/app/state", "")
        server.compact()
        wait_until(lambda: not usage(server.endpoint)["is_compacting"])
        assert usage(server.endpoint)["total"]["history_bytes"] == 0
    with process("petcd") as restored:
        words = ["snapshot", "restore", tmp_path / "snapshot", "--bump-revision=1000000"]
        words += ["--mark-compacted", f"--data-dir={restored.folder / 'data'}", "--name=bench"]
        words += [f"--initial-cluster={restored.initial_cluster}"]
        words += [f"--initial-advertise-peer-urls={restored.peer_url}"]
        subprocess.run([*PETCD, "utl", *words], check=True, capture_output=True)
        asyncio.run(restored.start())
        live = [(*row[:3], 0) for row in before if row[1]]
        wait_until(lambda: stored(usage(f"127.0.0.1:{restored.port}")) == live)


def test_top_shows_every_protocol_on_every_member(cluster):
    first, second, third = cluster.endpoints
    encoded = base64.b64encode(b"/json/b/k").decode()

    def seen():
        with petcd.Client(first, timeout=WAIT_S) as client:
            client.put("/grpc/a/k", "v" * 5000)
            client.get("/grpc/a/k")
        http(second, "POST", "/v3/kv/put", json.dumps({"key": encoded}).encode())
        http(second, "PUT", "/v3/keys/%2Fplain%2Fc%2Fk", b"v")
        http(third, "PUT", "/v2/keys/old/d%20e/k?value=1")
        found = top(first)
        return found if sum(row["writes"] > 0 for row in found["prefixes"]) == 4 else None

    found = wait_until(seen)
    prefixes = {row["prefix"]: row for row in found["prefixes"]}
    assert set(prefixes) == {"/grpc/a/", "/json/b/", "/plain/c/", "/old/d e/"}
    assert all(row["writes"] and row["client"] == "127.0.0.1" for row in prefixes.values())
    assert min(prefixes["/grpc/a/"][name] for name in ("received_bytes", "sent_bytes")) > 5000
    assert prefixes["/old/d e/"]["method"] == "v2 PUT" and prefixes["/old/d e/"]["sent_bytes"]
    assert rows(found, "members", "name", "missing") == [("m1", ""), ("m2", ""), ("m3", "")]
    assert wait_until(lambda: seen() and "/json/b/" in text(second, "top", "/json/"))
    assert "/grpc/" not in text(second, "top", "/json/")
    assert "members" in http(third, "POST", "/console/api/top", b"{}")
    assert http(third, "POST", "/console/api/usage", b'{"exact":true}')["scanned_percent"] == "100"
    with console(first) as (address, key):
        assert len(http(address, "POST", "/console/api/top", b"{}", **key)["members"]) == 3
        assert "is_live_only" not in http(address, "POST", "/console/api/usage", b"{}", **key)


def test_top_names_a_watcher_that_does_not_read(cluster):
    host, port = cluster.endpoints[1].removeprefix("http://").split(":")
    with socket.socket() as stuck, petcd.Client(cluster.endpoints[1], timeout=WAIT_S) as client:
        stuck.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        stuck.settimeout(WAIT_S)
        stuck.connect((host, int(port)))
        body = json.dumps({"create_request": {"key": base64.b64encode(b"/lag").decode()}})
        head = f"POST /v3/watch HTTP/1.1\r\nHost: {host}\r\nContent-Length: {len(body)}\r\n\r\n"
        stuck.sendall((head + body).encode())
        assert stuck.recv(1)

        def lagging():
            client.put("/lag", "x" * 1_000_000)
            found = top(cluster.endpoints[0])
            return any(row["revisions_behind"] for row in found["lagging_watchers"]) and found

        named = rows(wait_until(lagging), "lagging_watchers", "client", "key", "member")
        assert named == [(f"{host}:{stuck.getsockname()[1]}", "/lag", "m2")]
        wait_until(lambda: "LAGGING WATCHER" in text(cluster.endpoints[0], "top"))


def test_a_dead_member_is_reported_and_has_the_same_usage_after_a_snapshot():
    settings = {"snapshot_count": 10, "snapshot_catchup_entries": 2}
    with petcd.Server(members=3, **settings) as server:
        first, _, third = server.endpoints
        assert usage(third)["prefixes"] == []
        server.kill("m3")
        with petcd.Client(first, timeout=WAIT_S) as client:
            wait_until(lambda: server.leader() != "m3")
            fill(client)
        assert "Member m3 did not respond" in text(first, "top")
        server.restart("m3")
        wait_until(lambda: stored(usage(third)) == stored(usage(first)))


def test_a_restricted_user_sees_only_readable_keys_and_own_requests():
    users = {"root": "r", "ann": "a"}
    settings = {"warning_unary_request_duration": "1ns", "enable_v2": True}
    with petcd.Server(members=2, users=users, **settings) as server:
        first, second = server.endpoints
        root = petcd.Client(second, user="root", password="r", timeout=WAIT_S)
        ann = petcd.Client(second, user="ann", password="a", timeout=WAIT_S)
        root.roles.add("app")
        root.roles.grant("app", "readwrite", prefix="/app/open")
        root.users.grant("ann", "app")

        def seen(user):
            root.put("/app/secret", "s")
            ann.put("/app/open", "o")
            with pytest.raises(urllib.error.HTTPError) as denied:
                http(second, "GET", "/v2/keys/forged/k", Authorization="Basic YW5uOng=")  # ann:x
            denied.value.close()
            http(second, "GET", "/v2/members", Authorization="Basic cm9vdDpy")
            found = top(first, f"--user={user}:{users[user]}")
            return found if {"ann", user} <= {row["user"] for row in found["users"]} else None

        own = wait_until(lambda: seen("ann"))
        assert own["is_restricted"] and rows(own, "users", "user") == [("ann",)]
        assert set(rows(own, "slow_requests", "user", "key")) == {("ann", "/app/open")}
        assert not any(word in json.dumps(own) for word in ("secret", "root", "forged"))
        assert "/app/secret" in json.dumps(wait_until(lambda: seen("root"))["slow_requests"])
        found = usage(second, "--user=ann:a")
        assert found["total"]["keys"] == 1 and "secret" not in json.dumps(found)
        assert "may read" in found["notes"][0]
        assert usage(second, "--user=root:r")["total"]["keys"] == 2
        assert [run(first, command)[0] for command in ("usage", "top")] == [1, 1]
        root.close()
        ann.close()


def test_accounting_can_be_turned_off():
    with petcd.Server(request_accounting=False) as server, server.client() as client:
        client.put("/a/b", "v")
        found = top(server.endpoint)
        assert found["clients"] == [] and "--request-accounting=false" in found["notes"][0]
        assert usage(server.endpoint)["total"]["keys"] == 1


@pytest.mark.parametrize(
    "words",
    ["usage a b", "usage --depth=0", "top --max=101", "top -w xml", "top --interval=0s"],
)
def test_bad_options_are_rejected_before_connecting(words):
    code, out, err = run("127.0.0.1:0", *words.split())
    assert code and not out and "--help" in err


@contextlib.contextmanager
def process(kind):
    server = Process(kind)
    try:
        yield server
    finally:
        server.close()


@pytest.mark.real_etcd
def test_etcd_shows_what_its_api_allows():
    with process("etcd") as other, petcd.Server() as own:
        asyncio.run(other.start())
        endpoint = f"127.0.0.1:{other.port}"
        with petcd.Client(endpoint, timeout=WAIT_S) as client, own.client() as own_client:
            fill(client)
            fill(own_client)
            found, live = usage(endpoint), ("prefixes", "name", "keys", "live_bytes")
            assert rows(found, *live) == rows(usage(own.endpoint), *live)
            assert rows(found, "rewritten_keys", "name", "old_revisions") == [("/app/state", 19)]
            assert "does not report history" in text(endpoint, "usage")
            with writing(client):
                shown = wait_until(lambda: "/hot/x/" in (out := text(endpoint, *QUICK_TOP)) and out)
            assert "clients, users, slow requests and lagging watchers are missing" in shown
        with console(endpoint) as (address, key):
            found = http(address, "POST", "/console/api/usage", b"{}", **key)
            assert found["is_live_only"] and int(found["total"]["keys"]) == 23
            with pytest.raises(urllib.error.HTTPError, match="501") as failed:
                http(address, "POST", "/console/api/top", b"{}", **key)
            failed.value.close()


@contextlib.contextmanager
def console(endpoint):
    """Yields the address of a `petcd console` in front of `endpoint`, and its access header."""
    words = ["console", f"--endpoints={endpoint}", "--listen-addr=127.0.0.1:0"]
    with subprocess.Popen([*PETCD, *words], stdout=subprocess.PIPE, text=True) as served:
        try:
            url = re.compile(r"(http://[^/]+)/console/\S*#key=(\S+)")
            address, key = next(filter(None, map(url.search, served.stdout))).groups()
            yield address, {"x-console-key": key}
        finally:
            served.terminate()


@contextlib.contextmanager
def writing(client):
    stop = threading.Event()

    def write():
        client.put("/hot/x/k", "v")
        while not stop.wait(0.02):
            client.put("/hot/x/k", "v")

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@pytest.mark.parametrize("flags", [[], ["-w", "json", "--count=0"]], ids=["live", "json"])
def test_top_outlasts_an_outage(flags):
    ours, theirs = os.openpty()
    termios.tcsetwinsize(theirs, (24, 80))
    with petcd.Server(tls=True, users={"root": "secret"}) as server, open(ours, "rb") as screen:
        access = [f"--endpoints={server.endpoint}", f"--cacert={server.ca}", "--user=root:secret"]
        command = [*PETCD, *QUICK_TOP, *access, "--dial-timeout=60s", *flags]
        report = b"window_ms" if flags else b"\x1b[2JLast"
        with subprocess.Popen(command, stdout=theirs, stderr=theirs) as view:
            os.close(theirs)
            try:
                assert any(report in line for line in screen)
                server.kill()
                assert any(b"retrying" in line and b"%d" % server.port in line for line in screen)
                server.restart()
                assert any(report in line for line in screen)
            finally:
                view.kill()
