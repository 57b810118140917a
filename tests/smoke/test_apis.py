"""One round trip through each API of a petcd member that runs as a process."""

import asyncio
import contextlib
import json
from collections.abc import Iterator

import pytest

import petcd
from tests.support.comparison.peers import start
from tests.support.protocols.http_calls import HttpCalls


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    with contextlib.closing(start("petcd", "--enable-v2", "--bcrypt-cost=4")) as member:
        yield member.server.port


@pytest.fixture
def client(port: int) -> Iterator[petcd.Client]:
    with petcd.Client(f"127.0.0.1:{port}", timeout=20) as client:
        yield client


@pytest.fixture
def http(port: int) -> Iterator[HttpCalls]:
    with contextlib.closing(HttpCalls("127.0.0.1", port)) as calls:
        yield calls


def post(http: HttpCalls, path: str, **fields: object) -> dict:
    reply = http("POST", path, json.dumps(fields).encode())
    assert reply.status == 200, reply
    return json.loads(reply.body)


def test_the_client_writes_reads_and_watches(client: petcd.Client) -> None:
    with client.watch("color") as events:
        client.put("color", "red")
        assert next(events).value == client.get("color").value == "red"
    client.delete("color")
    assert client.get("color") is None


def test_the_async_client_writes_and_reads(port: int) -> None:
    async def round_trip() -> str:
        async with petcd.AsyncClient(f"127.0.0.1:{port}", timeout=20) as client:
            await client.put("shape", "round")
            return (await client.get("shape")).value

    assert asyncio.run(round_trip()) == "round"


def test_a_key_is_deleted_with_its_lease(client: petcd.Client) -> None:
    with client.lease(60) as lease:
        client.put("leased", "1", lease=lease)
        assert client.get("leased") is not None
    assert client.get("leased") is None


def test_the_json_gateway_shares_keys_with_grpc(client: petcd.Client, http: HttpCalls) -> None:
    post(http, "/v3/kv/txn", success=[{"request_put": {"key": "anNvbg==", "value": "MQ=="}}])
    assert client.get("json").value == "1"


def test_the_json_gateway_accepts_a_long_value(client: petcd.Client, http: HttpCalls) -> None:
    body = json.dumps({"key": "bG9uZw==", "value": "eHh4" * 30_000}).encode()
    assert http("POST", "/v3/kv/put", body).status == 200
    assert client["long"] == "x" * 90_000


def test_the_lock_service_locks_and_unlocks(http: HttpCalls) -> None:
    for _ in range(2):
        lease = post(http, "/v3/lease/grant", TTL=60)["ID"]
        held = post(http, "/v3/lock/lock", name="bG9jaw==", lease=lease)
        post(http, "/v3/lock/unlock", key=held["key"])


def test_the_election_service_reports_the_leader(http: HttpCalls) -> None:
    lease = post(http, "/v3/lease/grant", TTL=60)["ID"]
    post(http, "/v3/election/campaign", name="dm90ZQ==", lease=lease, value="YW5u")
    assert post(http, "/v3/election/leader", name="dm90ZQ==")["kv"]["value"] == "YW5u"


def test_the_cluster_maintenance_and_auth_services_respond(http: HttpCalls) -> None:
    [member] = post(http, "/v3/cluster/member/list")["members"]
    assert post(http, "/v3/maintenance/status")["leader"] == member["ID"]
    post(http, "/v3/auth/user/add", name="ann", password="secret")
    assert post(http, "/v3/auth/user/list")["users"] == ["ann"]


def test_the_v2_api_writes_and_reads(http: HttpCalls) -> None:
    assert http("PUT", "/v2/keys/old?value=1").status == 201
    assert json.loads(http("GET", "/v2/keys/old").body)["node"]["value"] == "1"


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/version", b'"etcdserver":"3.5.'),
        ("/health", b'"health":"true"'),
        ("/livez", b"ok"),
        ("/readyz", b"ok"),
        ("/metrics", b"etcd_server_has_leader 1"),
        ("/console/", b"<html"),
    ],
)
def test_the_http_endpoints_respond(http: HttpCalls, path: str, expected: bytes) -> None:
    reply = http("GET", path)
    assert reply.status == 200 and expected in reply.body
