"""petcd takes over the data directories of stopped etcd members without changing the data."""

import asyncio
import json
import os
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from random import Random
from typing import Any

import pytest

import petcd
from petcd.client import methods
from petcd.server.offline.etcd_v2_keys import read_v2_keys
from petcd.wire.cluster import (
    MemberAddRequest,
    MemberAddResponse,
    MemberRemoveRequest,
    MemberRemoveResponse,
)
from petcd.wire.kv import PutRequest, PutResponse
from testkit.clusters import Cluster, fresh_members
from testkit.servers import Server, ServerFailed, real_etcd
from tests.support.members.member_content import Call, ask, describe, fill

SEED = 23

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(300)]


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    """What is put on it ends with the test."""
    try:
        real_etcd()
    except ServerFailed as error:
        pytest.skip(f"no real etcd to take over from: {error}")
    with ExitStack() as stack:
        yield stack


def become_petcd(member: Server) -> None:
    """The same flags and one more."""
    member.kind = "petcd"
    member.flags = (*member.flags, "--take-over")
    asyncio.run(member.start())


def written(put: PutRequest, call: Call) -> None:
    call(methods.PUT, put, PutResponse)


def change_members(call: Call) -> None:
    """One is added and removed, and a learner stays that has never started."""
    for number in (1, 2):
        request = MemberAddRequest(peerURLs=[f"http://127.0.0.1:{number}"], isLearner=True)
        added = call(methods.MEMBER_ADD, request, MemberAddResponse).member
        if number == 1:
            call(methods.MEMBER_REMOVE, MemberRemoveRequest(ID=added.ID), MemberRemoveResponse)


def seen_by(cluster: Cluster) -> tuple[list[str], list[dict[str, Any]]]:
    """The ids of the members, and what each of them holds."""
    found = [ask(member.port, describe) for member in cluster.members]
    return [one.pop("member") for one in found], found


def test_members_that_are_converted_one_after_another_agree(stack: ExitStack) -> None:
    flags = ("--snapshot-count", "60", "--strict-reconfig-check=false")
    cluster = Cluster(fresh_members(["etcd"] * 3, *flags))
    stack.callback(cluster.close)
    asyncio.run(cluster.start())
    ask(cluster.members[0].port, fill)
    ask(cluster.members[0].port, change_members)
    ids, told = seen_by(cluster)
    for number, member in enumerate(cluster.members):
        if number:
            member.stop()
        else:
            member.kill()
        asyncio.run(cluster.leader())
        put = PutRequest(key=b"meanwhile/%d" % number, value=b"v")
        ask(cluster.members[number - 1].port, partial(written, put))
        become_petcd(member)
        ids_now, found = seen_by(cluster)
        assert ids_now == ids
        assert found[0] == found[1] == found[2]
        assert found[0]["revision"] == told[0]["revision"] + number + 1
        assert {found[0][same] == told[0][same] for same in ("cluster", "members", "leases")} == {
            True
        }


def test_a_directory_that_etcd_restored_is_taken_over(stack: ExitStack) -> None:
    source, target = Server("etcd"), Server("etcd")
    stack.callback(target.close)
    stack.callback(source.close)
    asyncio.run(source.start())
    ask(source.port, fill)
    told = ask(source.port, describe)

    def etcdctl(*words: object) -> None:
        command = [str(real_etcd() / "etcdctl"), *map(str, words)]
        env = {**os.environ, "ETCDCTL_API": "3"}
        subprocess.run(command, env=env, check=True, capture_output=True, timeout=60)

    file = source.folder / "saved.db"
    etcdctl("--endpoints", f"127.0.0.1:{source.port}", "snapshot", "save", file)
    etcdctl(
        *("snapshot", "restore", file, "--data-dir", target.folder / "data"),
        *("--name", target.name, "--initial-cluster", target.initial_cluster),
        *("--initial-advertise-peer-urls", target.peer_url),
    )
    become_petcd(target)
    found = ask(target.port, describe)
    assert [found[same] == told[same] for same in ("revision", "hashes", "keys", "leases")] == (
        [True] * 4
    )


def test_v2_keys_are_read_from_its_files_as_it_had_them(stack: ExitStack) -> None:
    """What a request in the log did depends on values, indexes and times before it."""
    server = Server("etcd", "--enable-v2", "--snapshot-count", "50")
    stack.callback(server.close)
    asyncio.run(server.start())
    chance = Random(SEED)

    def ask_v2(method: str, target: str, form: str = "") -> dict[str, Any]:
        url = f"http://127.0.0.1:{server.port}/v2/keys{target}"
        request = urllib.request.Request(url, form.encode() or None, method=method)
        request.add_header("Content-Type", "application/x-www-form-urlencoded")
        try:
            with urllib.request.urlopen(request, timeout=20) as answer:
                return dict(json.load(answer))
        except urllib.error.HTTPError as error:
            with error:
                return dict(json.load(error))

    refused = 0
    for number in range(200):
        key = chance.choice(("/a", "/b", "/c/x", "/c/y", "/c", "/c/y/z", "/d"))
        node = ask_v2("GET", key).get("node", {})
        index = node.get("modifiedIndex", 1) - (chance.random() < 0.2)
        method, query, form = chance.choice(
            (
                *[("PUT", "", f"value={number}")] * 3,
                ("PUT", "", f"value={number}&ttl=1"),
                ("PUT", f"?prevIndex={index}", f"value={number}"),
                ("PUT", f"?prevValue={node.get('value', 'no')}", f"value={number}&ttl=900"),
                ("PUT", "?prevExist=true", "refresh=true&ttl=800"),
                ("PUT", "?prevExist=false", f"value={number}"),
                ("PUT", "?dir=true", "ttl=1"),
                ("POST", "", f"value={number}"),
                ("DELETE", "", ""),
                ("DELETE", f"?prevIndex={index}", ""),
                ("DELETE", "?recursive=true", ""),
            )
        )
        refused += "errorCode" in ask_v2(method, key + query, form)
    assert 20 < refused < 180
    time.sleep(1.6)  # keys with a TTL of 1 s expire, which the log records
    wanted = dict(nodes_of(ask_v2("GET", "/?recursive=true")["node"]))
    for what, body in (("users/root", b'{"user":"root","password":"pw"}'), ("enable", None)):
        url = f"http://127.0.0.1:{server.port}/v2/auth/{what}"
        urllib.request.urlopen(urllib.request.Request(url, body, method="PUT"), timeout=20).close()
    server.kill()
    found = read_v2_keys(str(server.folder / "data"), "")
    assert {key.path: key.value for key in found.keys} == wanted
    assert found.is_protected
    with petcd.Server() as unprotected, petcd.Server(users={"root": "pw"}) as protected:

        def imported(target: petcd.Server, *more: str) -> subprocess.CompletedProcess[bytes]:
            words = ("-u", "root:pw", "--endpoints", target.endpoints[0], "import", "--data-dir")
            command = [sys.executable, "-m", "petcd.cli.etcdctl", *words, server.folder / "data"]
            env = {**os.environ, "ETCDCTL_API": "2"}
            return subprocess.run([*command, *more], capture_output=True, env=env, check=False)

        rejected = imported(unprotected)
        assert rejected.returncode and b"--require-auth=false" in rejected.stderr
        assert not rejected.stdout
        assert not imported(unprotected, "--require-auth=false").returncode
        assert not imported(protected).returncode


def nodes_of(node: dict[str, Any]) -> Iterator[tuple[str, str | None]]:
    """Keys and values of all below; a directory's is None."""
    for below in node.get("nodes", ()):
        yield below["key"], None if below.get("dir") else below["value"]
        yield from nodes_of(below)
