"""`petcd console` serves the page and proxies to a remote cluster, given the access key."""

import asyncio
import io
import json
import socket
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import petcd
from petcd.api.console import forwarding
from petcd.cli import console
from petcd.cli.ctl.console import Console
from petcd.cli.framework.flags import FlagSet
from petcd.cli.petcd_commands import ROOT
from petcd.cli.petcd_runner import PetcdSession
from tests.support.tls.certificate_users import secured_member
from tests.support.tools.petcd_commands import run_petcd

MEMBER_LIST = "/v3/cluster/member/list"
WHOLE = {"range_end": "AA==", "separator": "Lw==", "text": "YQ=="}


def console_of(*words: str):
    flags = FlagSet([*ROOT.flags, *console.CONSOLE.flags])
    flags.parse(words)
    streams = Console(io.BytesIO(), io.BytesIO(), io.BytesIO())
    return console.console_of(PetcdSession(flags, ROOT.flags, {}, streams))


def ask(address: str, path: str, body: object = None, **headers: str) -> tuple[int, dict]:
    connection = HTTPConnection(urlsplit(address).netloc, timeout=60)
    text = None if body is None else json.dumps(body)
    connection.request("GET" if text is None else "POST", path, text, headers)
    answer = connection.getresponse()
    line = answer.readline()
    connection.close()
    return answer.status, json.loads(line) if line.startswith(b"{") else {}


def test_the_cluster_is_accessible_only_with_the_access_key(
    petcd_server: petcd.Server, petcd_client: petcd.Client[str], monkeypatch
) -> None:
    petcd_client["a/1"] = petcd_client["a/2"] = "1"
    look_up = socket.getaddrinfo

    def look_up_here(host: object, *more: object, **options: object) -> object:
        return look_up("127.0.0.1" if host == "console.example" else host, *more, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up_here)

    async def use() -> None:
        served = console_of(
            "--endpoints", petcd_server.endpoint, "--listen-addr", "console.example:0"
        )
        await served.start()
        address = served.address
        key = {"x-console-key": address.partition("#key=")[2]}

        async def asked(*what: object, **headers: str) -> tuple[int, dict]:
            return await asyncio.to_thread(ask, address, *what, **headers)

        try:
            assert (await asked("/console/"))[0] == 200
            status, answer = await asked("/console/api/children", WHOLE, **key)
            assert (status, answer["children"]) == (
                200,
                [{"key": "YS8=", "count": "2", "is_branch": True}],
            )
            _, answer = await asked("/console/api/search", WHOLE, **key)
            assert [one["key"] for one in answer["found"]] == ["YS8x", "YS8y"]
            _, answer = await asked("/v3/kv/range", {"key": "YS8x"}, **key)
            assert answer["kvs"][0]["value"] == "MQ=="
            assert (await asked("/v3/keys/a/1", **key))[0] == 200
            watch = {"create_request": {"key": "YQ==", "range_end": "Yg=="}}
            assert (await asked("/v3/watch", watch, **key))[1]["result"]["created"]
            for path in ("/v3/kv/range", "/console/api/search"):
                assert (await asked(path, WHOLE))[0] == 403
                assert (await asked(path, WHOLE, origin="http://evil.example", **key))[0] == 403
                for host in ("evil.example", "["):
                    assert (await asked(path, WHOLE, host=host, **key))[0] == 421
        finally:
            await served.stop()

    asyncio.run(use())


def test_all_members_are_shown_and_each_can_be_defragmented(petcd_cluster: petcd.Server) -> None:
    here, *others = petcd_cluster.endpoints

    def asked(address: str, path: str, body: object, **headers: str) -> tuple[int, list[str]]:
        status, answer = ask(address, f"/console/api/{path}", body, **headers)
        return status, sorted(one["header"]["member_id"] for one in answer.get("statuses", ()))

    status, known = asked(here, "members", {})
    assert (status, len(known)) == (200, 3)
    assert asked(here, "defragment", {"ID": known[0]})[0] == 404

    async def use() -> None:
        served = console_of("--endpoints", ",".join(others), "--listen-addr=:0")
        await served.start()
        key = {"x-console-key": served.address.partition("#key=")[2]}
        try:
            status, two = await asyncio.to_thread(asked, served.address, "members", {}, **key)
            assert (status, len(two)) == (200, 2)
            for member_id in known:
                wanted = {"ID": member_id}
                done = await asyncio.to_thread(asked, served.address, "defragment", wanted, **key)
                assert done[0] == (200 if member_id in two else 503)
        finally:
            await served.stop()

    asyncio.run(use())
    petcd_cluster.kill(next(name for name in petcd_cluster.members[1:]))
    assert len(asked(here, "members", {})[1]) == 2


@pytest.mark.petcd(election_timeout=2000)  # Raft aborts a transfer after one election timeout
def test_leadership_is_moved_through_a_follower(petcd_cluster: petcd.Server) -> None:
    path, endpoints = "/console/api/move-leader", petcd_cluster.endpoints
    ids = {one["name"]: one["ID"] for one in ask(endpoints[0], MEMBER_LIST, {})[1]["members"]}
    leader = petcd_cluster.leader()
    here, other = (name for name in petcd_cluster.members if name != leader)
    endpoint = endpoints[petcd_cluster.members.index(here)]
    assert ask(endpoint, path, {"targetID": ids[other]}) == (200, {})
    assert petcd_cluster.leader() == other

    async def move(*endpoints: str) -> tuple[int, dict]:
        served = console_of("--endpoints", ",".join(endpoints), "--listen-addr=:0")
        await served.start()
        key = {"x-console-key": served.address.partition("#key=")[2]}
        try:
            wanted = {"targetID": ids[leader]}
            return await asyncio.to_thread(ask, served.address, path, wanted, **key)
        finally:
            await served.stop()

    status, answer = asyncio.run(move(endpoint))
    assert status == 503 and "no member in --endpoints is the leader" in answer["message"]
    assert asyncio.run(move(endpoint, *endpoints)) == (200, {})
    assert petcd_cluster.leader() == leader


def test_a_certificate_that_only_openssl_reads_is_accepted(tmp_path: Path) -> None:
    with secured_member(tmp_path) as member:
        text = Path(member.variables()["ETCDCTL_CERT"]).read_text()
        path = tmp_path / "trusted.pem"
        path.write_text(text.replace(" CERTIFICATE-", " TRUSTED CERTIFICATE-"))
        served = console_of("--endpoints", member.url, f"--cert={path}", f"--key={path}")
        assert served.common_name == ""


def test_a_member_that_hangs_is_left_out(petcd_server: petcd.Server, monkeypatch) -> None:
    def ask_in_time(address: str, method: str, body: dict, is_answered) -> dict:
        """Raise the status timeout until it is long enough for the healthy member."""
        key = {"x-console-key": address.partition("#key=")[2]}
        for timeout_s in 0.3, 1, 3, 9, 27:
            monkeypatch.setattr(forwarding, "STATUS_TIMEOUT_S", timeout_s)
            status, answer = ask(address, f"/console/api/{method}", body, **key)
            if status == 200 and is_answered(answer):
                return answer
        pytest.fail(f"{method}: {status} {answer}")

    async def use() -> None:
        begun: list[asyncio.StreamWriter] = []

        def hang(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            writer.write(bytes((0, 0, 0, 4, 0, 0, 0, 0, 0)))  # SETTINGS, and nothing more
            begun.append(writer)

        hanging = await asyncio.start_server(hang, "127.0.0.1", 0)
        _, port = hanging.sockets[0].getsockname()
        endpoints = f"127.0.0.1:{port},{petcd_server.endpoint}"
        served = console_of("--endpoints", endpoints, "--listen-addr=:0", "--dial-timeout=5m")
        await served.start()
        call = partial(asyncio.to_thread, ask_in_time, served.address)
        try:
            answer = await call("members", {}, lambda found: begun and found.get("statuses"))
            [status] = answer["statuses"]
            await call("defragment", {"ID": status["header"]["member_id"]}, lambda body: body == {})
        finally:
            await served.stop()
            for writer in begun:
                writer.close()
            hanging.close()

    asyncio.run(use())


def test_read_only_mode_rejects_changes_on_the_server_side(petcd_server: petcd.Server) -> None:
    async def use() -> None:
        served = console_of("--endpoints", petcd_server.endpoint, "--listen-addr=:0", "--read-only")
        await served.start()
        key = {"x-console-key": served.address.partition("#key=")[2]}
        try:
            for path, body, status in (
                ("/v3/kv/range", {"key": "YQ=="}, 200),
                ("/v3/kv/put", {"key": "YQ=="}, 403),
                ("/v3/kv/txn", {}, 403),
                ("/v3/lease/keepalive", {"ID": 1}, 403),
                ("/v3/maintenance/alarm", {"action": "GET"}, 200),
                ("/v3/maintenance/alarm", {"action": "DEACTIVATE"}, 403),
                ("/console/api/members", {}, 200),
                ("/console/api/check-yaml", {"value": "YQ=="}, 200),
                ("/console/api/defragment", {"ID": 1}, 403),
            ):
                answer = await asyncio.to_thread(ask, served.address, path, body, **key)
                assert answer[0] == status, (path, body, answer)
        finally:
            await served.stop()

    asyncio.run(use())


def test_invalid_arguments_give_a_one_line_error(capsys) -> None:
    for words, why in (
        (["--endpoints", "x:y"], "'y' is not a valid port"),
        (["--endpoints", "unix:/tmp/x"], "needs HOST:PORT"),
        (["--listen-addr", "nonsense"], "missing port"),
        (["more"], "unexpected argument 'more'"),
    ):
        assert run_petcd(["console", *words]) == 2
        error = capsys.readouterr().err
        assert why in error and error.count("\n") == 1
