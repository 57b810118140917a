"""--cors, --host-whitelist and malformed URLs, on every port of a member and of the proxies."""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from random import Random

import pytest
from hpack import Decoder, Encoder

from petcd.server.config.settings import PagesConfig
from petcd.transport.tls.contexts import TlsSettings
from petcd.wire.routes import ROUTES
from testkit.connection import (
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PREFACE,
    RST_STREAM,
    SETTINGS,
    frame,
)
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.members.running_member import Running
from tests.support.tls.certificates import Authority, trusting

PORTS = ("client", "metrics", "peer", "v2 proxy", "grpc proxy", "console")
ODD_PARTS = (
    *(b"//[", b"//]", b"//[::1", b"//[x]", b"//a:b:c", b"http://[", b"http://", b"*", b"", b"#["),
    *(b"%", b"%zz", b"%0", b"%00", b"%0d%0a", b"%ff", b"%ed%a0%80", b"%2f", b"%2e%2e", b"/../.."),
    *(b"\xff", b"\xe2\x84\x80", b"\x1b", b"\x7f", b" ", b"\\", b"?", b"?&=;", b"//", b"-1"),
    *(b"9" * 30, b"9" * 5000, b"%C2%B2", b"1e999", b"nan", b"0x", b"1_0", b"/a" * 3000),
)
PARAMETERS = (b"member", b"cluster", b"ttl", b"rev", b"limit", b"lease", b"key", b"exclude")
PARAMETERS += (b"waitIndex", b"prevIndex", b"prevValue", b"plain", b"prefix&after", b"value")
LISTED, ONLY_ON_MEMBER = "http://listed.example", "http://second.example"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
WRITES = (
    ("POST", "/v3/kv/put", '{"key":"L2s=","value":"MQ=="}'),
    ("POST", "/v3beta/kv/put", '{"key":"L2s=","value":"MQ=="}'),
    ("POST", "/v3/kv/put?plain", '{"key":"/k","value":"1"}'),
    ("PUT", "/v3/keys/k", "1"),
    ("POST", "/v2/keys/queue", "value=1"),
    ("PUT", "/v2/keys/k", "value=1"),
)
REWRITTEN = {"Origin": "https://console.example", "Host": "10.0.0.1:2379"}
OWN_PAGES = (
    {},
    {"Origin": "http://localhost:2379", "Host": "localhost:2379"},
    {"Origin": "https://console.example", "Host": "console.example"},
    {**REWRITTEN, "Sec-Fetch-Site": "same-origin"},
    {**REWRITTEN, "X-Forwarded-Host": "console.example"},
)
OTHER_PAGES = (
    *({"Origin": name} for name in ("http://page.example", "null", "", "http://[")),
    {"Origin": "http://listed.example:81"},
    {"Origin": "http://localhost:8080", "Host": "localhost:2379", "Sec-Fetch-Site": "same-site"},
    {"Sec-Fetch-Site": "cross-site"},
    REWRITTEN,
    # After DNS rebinding, a page has the origin of the request's host.
    {"Origin": "http://page.example:2379", "Host": "page.example:2379"},
    {"Origin": "http://page.example", "X-Forwarded-Host": "page.example"},
)


def status_of(connection: HTTPConnection, method: str, path: str, body=None, headers=FORM) -> int:
    with closing(connection):
        connection.request(method, path, body, headers)
        return connection.getresponse().status


def plain(port: int) -> HTTPConnection:
    return HTTPConnection("127.0.0.1", port, timeout=30)


def url(port: int) -> str:
    return f"http://127.0.0.1:{port}"


class Site:
    """A member with --cors, and a process for each proxy and for `petcd console`."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        ports = self.ports = {name: free_port() for name in PORTS}
        client, peer = url(ports["client"]), url(ports["peer"])
        self.member = Running(
            str(directory / "m"),
            listen_client_urls=(client,),
            advertise_client_urls=(client,),
            listen_peer_urls=(peer,),
            initial_advertise_peer_urls=(peer,),
            initial_cluster=f"default={peer}",
            listen_metrics_urls=(url(ports["metrics"]),),
            cors=(LISTED, ONLY_ON_MEMBER),
            pages=PagesConfig(origins=(LISTED, ONLY_ON_MEMBER), hosts=("console.example",)),
            enable_v2=True,
            audit_log=str(directory / "audit.log"),
        )
        stack.callback(self.member.stop)
        self.logs = [Path(self.member.log_path), directory / "processes.log"]
        output = stack.enter_context(self.logs[1].open("a"))
        for command in (
            f"etcd --proxy=on --cors={LISTED} --initial-cluster=m={peer} --data-dir=proxy"
            f" --listen-client-urls={url(ports['v2 proxy'])}",
            f"etcd grpc-proxy start --endpoints={client}"
            f" --listen-addr=127.0.0.1:{ports['grpc proxy']}",
            f"petcd console --endpoints={client} --listen-addr=127.0.0.1:{ports['console']}",
        ):
            arguments = [sys.executable, "-m", *f"petcd.cli.{command}".split()]
            process = subprocess.Popen(arguments, cwd=directory, stdout=output, stderr=output)
            stack.enter_context(process)
            stack.callback(process.kill)
        for port in ports.values():
            wait_until(lambda port=port: is_listening(port), timeout_s=60)

    def writes(self, port: str, headers: dict[str, str]) -> set[tuple[bool, int]]:
        """Send each write. Return the set of (whether it was rejected, revisions created)."""
        store, found = self.member.server.engine.member.store, set()
        for method, path, body in WRITES:
            before = store.revision
            status = status_of(plain(self.ports[port]), method, path, body, {**FORM, **headers})
            found.add((status in (403, 421), store.revision - before))
        return found


def is_listening(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)):
        return True
    return False


@pytest.fixture(scope="module")
def site(tmp_path_factory) -> Iterator[Site]:
    with ExitStack() as stack:
        yield Site(tmp_path_factory.mktemp("guards"), stack)


@pytest.mark.parametrize("port", ["client", "v2 proxy"])
def test_a_page_from_an_unlisted_origin_cannot_write(site, port) -> None:
    for headers in OTHER_PAGES:
        assert site.writes(port, headers) == {(True, 0)}, headers


def test_the_v2_proxy_applies_its_own_list_of_origins(site) -> None:
    assert site.writes("v2 proxy", {"Origin": ONLY_ON_MEMBER}) == {(True, 0)}
    assert site.writes("v2 proxy", {"Origin": LISTED}) == {(False, 1)}


def test_other_clients_and_the_console_behind_a_reverse_proxy_can_write(site) -> None:
    for headers in (*OWN_PAGES, {"Origin": LISTED}):
        assert site.writes("client", headers) == {(False, 1)}, headers
        status = status_of(
            plain(site.ports["client"]), "POST", "/console/api/members", "{}", headers
        )
        assert status == (200 if headers in OWN_PAGES else 403), headers


def odd_targets(random: Random) -> Iterator[bytes]:
    """Yield malformed URLs: each odd part alone and after each route, and random mixtures."""
    paths = [path.rstrip("*").encode() for row in ROUTES for path in row.paths]
    paths += [b"/v3/keys/", b"/v3/kv/range", b"/raft/stream/message/", b"/proxy/health"]
    yield from ODD_PARTS
    for path in paths:
        yield from (path + part for part in random.sample(ODD_PARTS, 2))
        yield path + b"?" + random.choice(PARAMETERS) + b"=" + random.choice(ODD_PARTS)
    for path in (b"/members/promote/", b"/petcd/state?member=", b"/v2/members/", b"/v2/keys/"):
        yield from (path + part for part in ODD_PARTS)
    for _ in range(int(os.environ.get("PETCD_URLS", "50"))):
        query = b"?" + random.choice(PARAMETERS) + b"=" + random.choice(ODD_PARTS)
        parts = b"".join(random.choices(ODD_PARTS, k=random.randrange(3)))
        yield random.choice(paths) + parts + random.choice((b"", query))


def http1_status(port: int, method: bytes, target: bytes, host: bytes) -> int:
    with socket.create_connection(("127.0.0.1", port), 30) as sock, sock.makefile("rb") as file:
        sock.sendall(b"%b %b HTTP/1.1\r\nHost: %b\r\n\r\n" % (method, target, host))
        return int(file.readline().split()[1])


def http2_status(port: int, method: bytes, target: bytes, host: bytes) -> int:
    """Return the status of the response. A reset of the stream counts as 400."""
    fields = {b":method": method, b":scheme": b"http", b":path": target, b":authority": host}
    request = frame(HEADERS, END_HEADERS | END_STREAM, 1, Encoder().encode(fields, huffman=False))
    with socket.create_connection(("127.0.0.1", port), 30) as sock, sock.makefile("rb") as file:
        sock.sendall(PREFACE + frame(SETTINGS, 0, 0, b"") + request)
        while True:
            head = file.read(9)
            payload = file.read(int.from_bytes(head[:3]))
            if head[3] == RST_STREAM:
                return 400
            if head[3] == HEADERS:
                return int(dict(Decoder().decode(payload, raw=True))[b":status"])


@pytest.mark.parametrize("port", PORTS)
def test_a_malformed_url_causes_no_server_error(site, port, caplog) -> None:
    seed = int(os.environ.get("PETCD_URL_SEED", "1"))
    random, failures = Random(seed), []
    for target in odd_targets(random):
        method = random.choice((b"GET", b"GET", b"POST", b"POST", b"PUT", b"DELETE"))
        host = b"localhost" if random.random() < 0.9 else random.choice(ODD_PARTS)
        for send in (http1_status, http2_status):
            if (status := send(site.ports[port], method, target, host)) >= 500:
                failures.append((status, send.__name__, method, target[:60], host[:20]))
    assert not failures, f"PETCD_URL_SEED={seed}"
    assert 400 <= http1_status(site.ports[port], b"GET", b"//[", b"localhost") < 500
    assert "Traceback" not in caplog.text
    for log in site.logs:
        assert "Traceback" not in log.read_text(), log.read_text()[-2000:]


def test_the_whitelist_follows_etcds_rules_and_the_console_stays_protected(start, tmp_path) -> None:
    ca = Authority(tmp_path)
    pair, context = ca.sign("server"), trusting(ca.ca)
    member = start(
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        client_tls=TlsSettings(cert_file=pair.cert, key_file=pair.key),
        host_whitelist=("Good", "::1"),
    )
    (_, port), address = member.server.client_addresses
    accepted = ("Good", "Good:2379", "Good:", "[::1]:2379")
    for host in (*accepted, "good", "[::1]", "127.0.0.1", "a@Good", "Good:1:2", "[", ""):
        status = status_of(plain(port), "GET", "/readyz", None, {"Host": host})
        assert status == (200 if host in accepted else 421), host
    for path, host, status in (
        ("/readyz", "127.0.0.1", 200),
        ("/petcd/state", "page.example", 200),
        ("/console/", "127.0.0.1", 200),
        # A reverse proxy may have received these two requests without TLS.
        ("/console/", "page.example", 421),
        ("/v3/keys/k", "page.example", 421),
    ):
        connection = HTTPSConnection(*address, context=context, timeout=30)
        assert status_of(connection, "GET", path, None, {"Host": host}) == status, (path, host)
