"""A petcd member that acts as etcd 3.5, 3.6 or 3.7 responds as that version does."""

import asyncio
import http.client
import json
import re
from collections.abc import Iterator

import pytest

from petcd.cli import etcdctl
from testkit.servers import Server
from tests.support.harness.external_tools import etcd_kind
from tests.support.tools.commands import run

pytestmark = pytest.mark.timeout(120)


@pytest.fixture(scope="module", params=["3.5", "3.6", "3.7"])
def pair(request: pytest.FixtureRequest) -> Iterator[list[Server]]:
    """petcd and etcd of one version, with authentication enabled."""
    series = request.param
    servers = [
        Server("petcd", "--bcrypt-cost=4", f"--etcd-version={series}"),
        Server(etcd_kind(series), "--bcrypt-cost=4"),
    ]
    try:
        for server in servers:
            asyncio.run(server.start())
            for line in ("user add root:p", "role add root", "user grant-role root root"):
                assert ctl(server, line)[0] == 0
            assert ctl(server, "auth enable")[0] == 0
        yield servers
    finally:
        for server in servers:
            server.close()


def ctl(server: Server, line: str) -> tuple[int, str]:
    return run(etcdctl, f"--endpoints=127.0.0.1:{server.port}", *line.split())[:2]


def ask(server: Server, method: str, path: str, body: str = "") -> tuple[int, str]:
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=30)
    try:
        connection.request(method, path, body or None)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def without_patch(value: object) -> str:
    return re.sub(r"(3\.\d)\.\d+", r"\1", str(value))


def test_the_reported_versions_are_equal(pair: list[Server]) -> None:
    seen = []
    for server in pair:
        version = json.loads(ask(server, "GET", "/version")[1])
        version.pop("petcd", None)
        metric = re.findall(r"(?m)^etcd_server_version.*}", ask(server, "GET", "/metrics")[1])
        (status,) = json.loads(ctl(server, "--user=root:p endpoint status -w json")[1])
        storage = status["Status"].get("storageVersion", "3.5.0")
        seen.append(without_patch([version, metric, status["Status"]["version"], storage]))
    assert seen[0] == seen[1]


@pytest.mark.parametrize("line", ["auth status", "--user=root:p role get root"])
def test_authentication_responses_are_equal(pair: list[Server], line: str) -> None:
    assert ctl(pair[0], line) == ctl(pair[1], line)


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("POST", "/v3/kv/put", '{"key":"YQ=="}'),
        ("POST", "/v3/lease/keepalive", '{"ID":"1"}'),
        ("GET", "/v3/kv/range", ""),
        ("POST", "/v3/kv/unknown", "{}"),
    ],
)
def test_gateway_errors_are_equal(pair: list[Server], method: str, path: str, body: str) -> None:
    seen = []
    for server in pair:
        status, text = ask(server, method, path, body)
        seen.append((status, json.loads(text) if text.startswith("{") else text))
    assert seen[0] == seen[1]


def test_status_shows_a_downgrade_until_it_is_cancelled() -> None:
    """`--etcd-version` keeps the downgrade from completing."""
    server = Server("petcd", "--etcd-version=3.7")

    def downgrade() -> dict[str, object]:
        (status,) = json.loads(ctl(server, "endpoint status -w json")[1])
        return status["Status"]["downgradeInfo"]

    try:
        asyncio.run(server.start())
        assert ctl(server, "downgrade enable 3.6")[0] == 0
        assert downgrade() == {"enabled": True, "targetVersion": "3.6.0"}
        assert ctl(server, "downgrade cancel")[0] == 0
        assert downgrade() == {}
    finally:
        server.close()
