"""`etcdctl make-mirror`, ours and the real one, copies the same to petcd and to etcd."""

import asyncio
import contextlib
import subprocess
from collections.abc import Callable, Iterator

import pytest

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.wire.kv import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from testkit.polling import wait_until
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import StartServer, program

pytestmark = pytest.mark.real_etcd
KEYS = 300

MIRRORS = (
    ("--prefix", "/a/"),
    ("--prefix", "/a/", "--dest-prefix", "/b/"),
    ("--prefix", "/a/", "--no-dest-prefix"),
    ("--dest-prefix", "/all"),
)


def put(key: str, value: str) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key.encode(), value=value.encode()))


def delete(key: str, end: str = "") -> RequestOp:
    request = DeleteRangeRequest(key=key.encode(), range_end=end.encode())
    return RequestOp(request_delete_range=request)


class KeyClient:
    """A server as a client sees it."""

    def __init__(self, server: Server) -> None:
        self.endpoint = f"127.0.0.1:{server.port}"
        self._channel = Channel(endpoints=[parse_endpoint(self.endpoint)])
        self.close = self._channel.close

    def do(self, *ops: RequestOp) -> None:
        """All in one revision."""
        self._channel.unary(methods.TXN, TxnRequest(success=list(ops)).encode(), 10.0)

    def content(self) -> dict[str, str]:
        request = RangeRequest(key=b"\0", range_end=b"\0").encode()
        found = RangeResponse.decode(self._channel.unary(methods.RANGE, request, 10.0))
        return {pair.key.decode(): pair.value.decode() for pair in found.kvs}

    def until(self, is_there: Callable[[dict[str, str]], bool]) -> dict[str, str]:
        wait_until(lambda: is_there(self.content()), lambda: sorted(self.content())[:20])
        return self.content()


@pytest.fixture
def mirror() -> Iterator[Callable[..., None]]:
    with contextlib.ExitStack() as stack:

        def begin(ctl: str, source: KeyClient, destination: KeyClient, *options: str) -> None:
            line = [*program(ctl), "--endpoints", source.endpoint, "make-mirror", *options]
            process = subprocess.Popen([*line, destination.endpoint])
            stack.callback(process.wait)
            stack.callback(process.kill)

        yield begin


def test_make_mirror_copies_the_same_keys_as_etcdctl(start_server: StartServer, mirror) -> None:
    source, theirs, ours = (KeyClient(start_server(kind)) for kind in ("petcd", "petcd", "etcd"))
    with contextlib.ExitStack() as stack:
        for cluster in (source, theirs, ours):
            stack.callback(cluster.close)
        for start in range(0, KEYS, 100):
            source.do(*(put(f"/a/{n}", f"{n}") for n in range(start, start + 100)))
        source.do(put("other", "1"))
        for ctl, destination in (("etcd", theirs), ("petcd", ours)):
            keeping = ["--extra-keys=keep"] if ctl == "petcd" else []  # The mirrors overlap.
            for options in MIRRORS:
                mirror(ctl, source, destination, *options, *keeping)
        for destination in (theirs, ours):
            destination.until(lambda content: len(content) == 4 * KEYS + 1)
        source.do(put("/a/x", "1"), delete("/a/1"), put("other", "2"))
        source.do(delete("/a/2", "/a/3"))
        source.do(put("/a/x", "2"))
        source.do(put("/a/last", "1"))
        last = {"/a/last", "/b/last", "last", "/all/a/last"}
        contents = [
            destination.until(lambda content: last <= content.keys())
            for destination in (theirs, ours)
        ]
        assert contents[0] == contents[1]
        wanted = source.content()
        assert {k: v for k, v in contents[1].items() if k.startswith("/a/")} == {
            k: v for k, v in wanted.items() if k != "other"
        }
        more = {f"/all{k}": v for k, v in wanted.items()}
        assert more.items() <= contents[1].items()


def test_a_mirror_resumes_from_a_revision_and_after_a_restart(
    start_server: StartServer, mirror
) -> None:
    servers = [start_server("petcd"), start_server("petcd")]
    source, copy = (KeyClient(server) for server in servers)
    with contextlib.closing(source), contextlib.closing(copy):
        source.do(put("a", "1"))  # revision 2
        source.do(put("b", "1"))
        mirror("petcd", source, copy, "--rev", "3")
        assert copy.until(lambda content: "b" in content) == {"b": "1"}
        servers[1].kill()
        source.do(put("c", "1"))
        asyncio.run(servers[1].start())
        assert copy.until(lambda content: "c" in content) == {"b": "1", "c": "1"}
