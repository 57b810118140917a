"""The same flags for TLS on the real etcdctl and on ours, at the real etcd and at petcd."""

import asyncio
import contextlib
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from testkit.ports import free_ports
from testkit.servers import command_of
from tests.support.comparison.etcdctl_runs import Run, Seen, Step, assert_same, program
from tests.support.tls.secure_servers import SecureServer

Play = Callable[[str, str], list[Seen]]

pytestmark = pytest.mark.real_etcd
WAIT_S = 20
API_2 = {"ETCDCTL_API": "2"}
TRUST, PAIR = "--cacert {CA}", "--cert {CERT} --key {KEY}"
TRUST_2, PAIR_2 = "--ca-file {CA}", "--cert-file {CERT} --key-file {KEY}"
REFUSAL = r"(authentication handshake failed|error reading from server): remote error: tls: [a-z ]+"
"""TLS 1.3 tells it after the client's handshake, and libraries choose different alerts."""
BRIEF, BRIEF_2 = "--command-timeout 3s", "--no-sync"

STEPS = (
    Step(f"{TRUST} {PAIR} put a b"),
    Step(f"{TRUST} {PAIR} get a"),
    Step(f"{TRUST} {PAIR} get a", env={"ETCDCTL_ENDPOINTS": "{HOST}"}),
    Step("get a", env={"ETCDCTL_CACERT": "{CA}", "ETCDCTL_CERT": "{CERT}", "ETCDCTL_KEY": "{KEY}"}),
    Step(f"{TRUST} {PAIR} get a", env={"ETCDCTL_ENDPOINTS": "http://{EP}"}),
    Step(f"--insecure-skip-tls-verify {PAIR} get a"),
    Step(f"--cacert {{OTHER}} {PAIR} {BRIEF} get a"),
    Step("--cert {CERT} get a"),
    Step(f"{TRUST_2} {PAIR_2} set /x y", env=API_2),
    Step(f"{TRUST_2} {PAIR_2} get /x", env=API_2),
    Step(f"--ca-file {{OTHER}} {PAIR_2} {BRIEF_2} get /x", env=API_2),
    Step(f"{TRUST} {BRIEF} get a", hide=(REFUSAL,)),
    Step(f"{TRUST_2} {BRIEF_2} get /x", env=API_2, hide=("tls: [a-z ]+",)),
)


@pytest.fixture(scope="module")
def play(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Play]:
    """`play(ctl, kind)`: what the steps give with an etcdctl at a server."""
    places: dict[str, SecureServer] = {}

    def run(ctl: str, kind: str) -> list[Seen]:
        if kind not in places:
            places[kind] = SecureServer(kind, tmp_path_factory.mktemp(kind))
            asyncio.run(places[kind].server.start())
        place = places[kind]
        run = Run(ctl, place.server)
        files = {"CA": place.authority.ca, "CERT": place.client.cert, "KEY": place.client.key}
        run.saved |= {"HOST": place.secure, **files, "OTHER": place.client.cert}
        run.names += [(value, name) for name, value in run.saved.items()]
        secure = {"ETCDCTL_ENDPOINTS": "https://{HOST}"}
        return run.play([replace(step, env=secure | step.env) for step in STEPS])

    with contextlib.ExitStack() as stack:
        yield run
        for place in places.values():
            stack.callback(place.server.close)


@pytest.fixture
def start_proxy() -> Iterator[Callable[..., subprocess.Popen[str]]]:
    """`start_proxy(*flags)`: an `etcd grpc-proxy` of ours that serves."""
    with contextlib.ExitStack() as stack:

        def start(*flags: str) -> subprocess.Popen[str]:
            command = [*command_of("petcd"), "grpc-proxy", "start", *flags]
            process = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
            stack.callback(process.communicate, timeout=WAIT_S)
            stack.callback(process.terminate)
            assert process.stderr is not None
            assert any("started gRPC proxy" in line for line in process.stderr)
            return process

        yield start


@pytest.fixture(scope="module")
def reference(play: Play) -> list[Seen]:
    return play("etcd", "etcd")


@pytest.mark.parametrize(
    ("ctl", "kind"),
    [("petcd", "etcd"), ("etcd", "petcd"), ("petcd", "petcd")],
    ids=["our-etcdctl-at-etcd", "etcdctl-at-petcd", "our-etcdctl-at-petcd"],
)
def test_the_same_tls_flags_give_the_same_results(
    play: Play, reference: list[Seen], ctl: str, kind: str
) -> None:
    assert_same(reference, play(ctl, kind))


def test_a_grpc_proxy_uses_tls_on_both_sides(start_proxy, tmp_path: Path) -> None:
    member = SecureServer("etcd", tmp_path)
    ca, pair = member.authority.ca, member.client
    ports = [f"127.0.0.1:{port}" for port in free_ports(2)]
    serving = ("--cert-file", pair.cert, "--key-file", pair.key, "--trusted-ca-file", ca)
    trusting = ("--endpoints", f"https://{member.secure}", "--cert", pair.cert, "--key", pair.key)
    with contextlib.closing(member.server):
        asyncio.run(member.server.start())
        start_proxy(*trusting, "--cacert", ca, *serving, "--listen-addr", ports[0])
        stranger = start_proxy(*trusting, "--cacert", pair.cert, "--listen-addr", ports[1])

        def printed(*command: str) -> str:
            done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S)
            return done.stdout + done.stderr

        files = ("--cacert", ca, "--cert", pair.cert, "--key", pair.key)
        etcdctl = (*program("etcd"), "--endpoints", ports[0], *files)
        assert printed(*etcdctl, "put", "k", "v") == "OK\n"
        assert printed(*etcdctl, "get", "k") == "k\nv\n"
        health = printed("curl", "-s", *files, f"https://{ports[0]}/health")
        assert '"health":"true"' in health
        printed(*program("etcd"), "--endpoints", ports[1], "--command-timeout", "1s", "get", "k")
        assert stranger.stderr is not None
        assert "certificate signed by unknown authority" in stranger.stderr.readline()
