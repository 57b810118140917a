"""Plain mode gives the same responses from a petcd member and from `petcd console` with etcd."""

import asyncio
import json
import re
import threading
from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest

from petcd.api.console.standalone import Standalone
from petcd.client.endpoint import parse_endpoint
from petcd.server.observability.log import Logger
from tests.support.comparison.peers import start
from tests.support.protocols.http_calls import HttpCalls

pytestmark = pytest.mark.real_etcd
CHOSEN = re.compile(rb'"(cluster_id|member_id|raft_term|lease|ID)":"\d+"')


class Front:
    """`petcd console` for the cluster at `endpoint`."""

    def __init__(self, endpoint: str) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        log = Logger(level="error", style="console", outputs=("stderr",))
        cluster = [parse_endpoint(endpoint)]
        self._console = Standalone(endpoints=cluster, tls=None, host="127.0.0.1", port=0, log=log)
        self._run(self._console.start())

    def _run(self, work) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(20)

    def calls(self) -> HttpCalls:
        address, _, key = self._console.address.partition("#key=")
        return HttpCalls("127.0.0.1", urlsplit(address).port, X_Console_Key=key)

    def close(self) -> None:
        self._run(self._console.stop())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()


@pytest.fixture(scope="module")
def both() -> Iterator[tuple[HttpCalls, HttpCalls]]:
    """petcd, and etcd behind a console."""
    petcd, etcd = start("petcd"), start("etcd")
    front = Front(f"127.0.0.1:{etcd.server.port}")
    calls = HttpCalls("127.0.0.1", petcd.server.port), front.calls()
    yield calls
    for one in (*calls, front, petcd, etcd):
        one.close()


SCRIPT: tuple[tuple[str, str, bytes, dict[str, str]], ...] = (
    ("PUT", "/v3/keys/a", b"1", {"If_None_Match": "*"}),
    ("PUT", "/v3/keys/a", b"1", {"If_None_Match": "*"}),
    ("PUT", "/v3/keys/b?ttl=600", b"\xff", {}),
    ("PUT", "/v3/keys/b", b"2", {"If_Match": '"2"'}),
    ("PUT", "/v3/keys/b?ttl=600", b"2", {"If_Match": '"2"'}),
    ("GET", "/v3/keys/a", b"", {}),
    ("GET", "/v3/keys/?prefix", b"", {}),
    ("GET", "/v3/keys/?prefix&rev=2", b"", {}),
    ("GET", "/v3/keys/a?rev=99", b"", {}),
    ("PUT", "/v3/keys/a?lease=7", b"", {}),
    ("PUT", "/v3/keys/a", b"x" * (1 << 21), {}),
    ("DELETE", "/v3/keys/a", b"", {"If_Match": "*"}),
    ("DELETE", "/v3/keys/a", b"", {}),
    ("DELETE", "/v3/keys?key=&prefix", b"", {}),
    ("POST", "/v3/kv/compaction?plain", b'{"revision":"4"}', {}),
    ("GET", "/v3/keys/a?rev=2", b"", {}),
    ("POST", "/v3/kv/range?plain", b'{"key":"a"}', {}),
    ("POST", "/v3/kv/range", b'{"key":"YQ=="}', {}),
    ("POST", "/v3/lease/keepalive?plain", b'{"ID":"77"}', {}),
)


def test_plain_mode_gives_the_same_responses_for_petcd_and_etcd(both) -> None:
    for step in SCRIPT:
        petcd, etcd = (ask(step[0], step[1], step[2], **step[3]) for ask in both)
        assert petcd.status == etcd.status, (step[:2], petcd.body, etcd.body)
        assert CHOSEN.sub(b"", petcd.body) == CHOSEN.sub(b"", etcd.body), step[:2]
    assert json.loads(etcd.body)["result"]["TTL"] == "0"


def test_a_watch_without_permission_is_rejected_on_both_servers(both) -> None:
    for ask in both:
        for path, body in (
            ("user/add", {"name": "root", "password": "r"}),
            ("user/add", {"name": "ann", "password": "a"}),
            ("role/add", {"name": "root"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {}),
        ):
            answer = ask("POST", f"/v3/auth/{path}", json.dumps(body).encode())
            assert answer.status == 200, answer.body
        reply = ask("GET", "/v3/keys/a?watch", Authorization="Basic YW5uOmE=")
        assert (reply.status, reply.body[:22]) == (403, b"permission denied: ask")
