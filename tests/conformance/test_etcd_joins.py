"""An etcd member joins a petcd cluster during v2 writes."""

import os
import socket
import subprocess
import threading
import time

import pytest

from petcd.client.blocking.connection import Connection
from petcd.client.errors import ClientError
from petcd.wire import auth as a
from petcd.wire.cluster import MemberAddRequest, MemberAddResponse
from petcd.wire.kv import PutRequest
from petcd.wire.maintenance import HashKVRequest, HashKVResponse
from testkit.servers import ServerFailed, real_etcd
from tests.support.members.server_cluster import ServerCluster, free_port

pytestmark = [pytest.mark.real_etcd, pytest.mark.timeout(120)]
HASH = b"/etcdserverpb.Maintenance/HashKV"
ADD = b"/etcdserverpb.Cluster/MemberAdd"


@pytest.fixture
def program() -> str:
    try:
        return str(real_etcd() / "etcd")
    except ServerFailed as error:
        pytest.skip(f"no real etcd to join: {error}")


@pytest.fixture
def cluster(tmp_path):
    made = ServerCluster(str(tmp_path), ["a", "etcd"])
    made.start("a", initial_cluster=f"a={made.peer_urls['a']}")
    yield made
    made.close()


def start_etcd(program, cluster, directory) -> tuple[subprocess.Popen, int]:
    port = free_port()
    client, peer = f"http://127.0.0.1:{port}", cluster.peer_urls["etcd"]
    flags = {
        "name": "etcd",
        "data-dir": str(directory),
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": ",".join(f"{name}={url}" for name, url in cluster.peer_urls.items()),
        "initial-cluster-state": "existing",
        "heartbeat-interval": "20",
        "election-timeout": "200",
    }
    command = [program, *(f"--{name}={value}" for name, value in flags.items())]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    return subprocess.Popen(command, env={"PATH": os.environ["PATH"]}, **quiet), port


def hash_of(port: int) -> HashKVResponse:
    """The member's hash, once the member serves requests."""
    until_s = time.monotonic() + 60
    while True:
        try:
            with socket.create_connection(("127.0.0.1", port)) as sock:
                sock.setblocking(False)
                body = Connection(sock=sock, authority="test").unary(
                    HASH, HashKVRequest().encode(), 5.0
                )
                return HashKVResponse.decode(body)
        except OSError, ClientError:
            assert time.monotonic() < until_s, "etcd does not serve"
            time.sleep(0.05)


def test_a_joining_etcd_member_gets_the_keys_and_v2_writes_are_then_rejected(
    program, cluster, tmp_path
):
    assert cluster.http("a", "/v2/keys/timed", "value=1&ttl=8")[0] == 201
    written = [cluster.http("a", f"/v2/keys/dir/{number}", "value=1")[0] for number in range(50)]
    assert set(written) == {201}
    cluster.call(
        "a", ADD, MemberAddRequest(peerURLs=[cluster.peer_urls["etcd"]]), MemberAddResponse
    )
    answers = []

    def write() -> None:
        # Two members have no quorum until both run, so a write may time out, as in the v3 API.
        while not answers or answers[-1][0] in (201, 500):
            answers.append(cluster.http("a", f"/v2/keys/late/{len(answers)}", "value=1"))

    writer = threading.Thread(target=write)
    writer.start()
    process, port = start_etcd(program, cluster, tmp_path / "data")
    try:
        theirs = hash_of(port)
        writer.join(30)
        status, body = answers[-1]
        assert (status, body["errorCode"]) == (400, 107)
        assert "etcd members" in body["cause"]
        until_s = time.monotonic() + 30
        while cluster.http("a", "/v2/keys/timed")[0] == 200:
            assert time.monotonic() < until_s, "nobody ended the node"
            time.sleep(0.1)
        ours = cluster.call("a", HASH, HashKVRequest(), HashKVResponse)
        while theirs.header.revision < ours.header.revision:
            theirs = hash_of(port)
        assert (theirs.header.revision, theirs.hash) == (ours.header.revision, ours.hash)
    finally:
        process.kill()
        process.wait()


def test_an_outdated_etcd_member_is_removed_while_auth_is_enabled(program, cluster, tmp_path):
    """3.5.1 would apply writes that the other members deny."""

    def call(method: bytes, request, token: str = "") -> bytes:
        with socket.create_connection(cluster.servers["a"].client_addresses[0]) as sock:
            sock.setblocking(False)
            connection = Connection(sock=sock, authority="test")
            body, metadata = request.encode(), ((b"token", token.encode()),) * bool(token)
            return connection.unary(b"/etcdserverpb." + method, body, 10.0, metadata)

    call(b"Auth/UserAdd", a.AuthUserAddRequest(name="root", password="p"))
    call(b"Auth/UserGrantRole", a.AuthUserGrantRoleRequest(user="root", role="root"))
    call(b"Auth/AuthEnable", a.AuthEnableRequest())
    answer = call(b"Auth/Authenticate", a.AuthenticateRequest(name="root", password="p"))
    token = a.AuthenticateResponse.decode(answer).token
    new = MemberAddRequest(peerURLs=[cluster.peer_urls["etcd"]])
    call(b"Cluster/MemberAdd", new, token)
    process, _ = start_etcd(program, cluster, tmp_path / "data")
    try:
        process.wait(40)  # it exits when it learns of its removal
        assert len(cluster.engine("a").member.membership.members()) == 1
        assert "runs etcd 3.5.1" in cluster.log_of("a")
        call(b"KV/Put", PutRequest(key=b"k"), token)
    finally:
        process.kill()
        process.wait()
