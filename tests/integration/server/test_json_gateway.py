"""The JSON gateway of a running member, over real sockets."""

import json
import socket
from collections.abc import Callable, Iterator

import pytest

from petcd.base.steps import STEP_BYTES
from petcd.transport.http1.web_socket import CLOSE, PING, PONG, TEXT
from tests.support.members.running_member import Running
from tests.unit.transport.test_web_socket import sent

FOO, BAR = "Zm9v", "YmFy"
PAGE = "Origin: http://page.example"


class Client:
    """One connection to a member's HTTP side."""

    def __init__(self, running: Running) -> None:
        self.socket = socket.create_connection(running.address, 10)
        self.file = self.socket.makefile("rb")

    def ask(self, path: str, body: str = "", method: str = "POST", *headers: str) -> int:
        """Send a request; the status of its response, whose body is yet to be read."""
        head = [f"{method} {path} HTTP/1.1", "Host: x", f"Content-Length: {len(body)}", *headers]
        self.socket.sendall("\r\n".join([*head, "", body]).encode())
        status = int(self.file.readline().split()[1])
        self.headers = dict(
            line.decode().strip().split(": ", 1) for line in iter(self.file.readline, b"\r\n")
        )
        return status

    def answer(self) -> dict:
        if "Content-Length" in self.headers:
            return json.loads(self.file.read(int(self.headers["Content-Length"])))
        body = b""
        while size := int(self.file.readline(), 16):
            body += self.file.read(size + 2)[:-2]
        self.file.readline()
        return json.loads(body)

    def line(self) -> dict | None:
        """The next line of a stream, which must be one chunk; None at its end."""
        size = int(self.file.readline(), 16)
        line = self.file.read(size + 2)[:size]
        return json.loads(line) if size else None

    def message(self) -> tuple[int, bytes]:
        """The next message of a WebSocket."""
        opcode, size = self.file.read(2)
        if size >= 126:
            size = int.from_bytes(self.file.read(2 if size == 126 else 8), "big")
        return opcode & 15, self.file.read(size)

    def say(self, text: str) -> None:
        self.socket.sendall(sent(TEXT, text.encode()))

    def hear(self) -> dict:
        opcode, payload = self.message()
        assert opcode == TEXT
        return json.loads(payload)

    def close(self) -> None:
        self.file.close()
        self.socket.close()


@pytest.fixture
def connect() -> Iterator:
    made: list[Client] = []

    def connect(running: Running) -> Client:
        made.append(Client(running))
        return made[-1]

    yield connect
    for client in made:
        client.close()


def ask(client: Client, path: str, **fields: object) -> dict:
    assert client.ask(path, json.dumps(fields)) == 200
    return client.answer()


def poll(client: Client, has_come: Callable[[], object]) -> None:
    """Send other requests until the member has noticed a change."""
    for _ in range(1000):
        if has_come():
            return
        ask(client, "/v3/kv/range", key=FOO)
    raise AssertionError("it never came")


def test_a_put_is_read_and_deleted_in_a_transaction(start, connect) -> None:
    client = connect(start())
    put = ask(client, "/v3/kv/put", key=FOO, value=BAR)
    assert put["header"]["revision"] == "2"
    found = ask(client, "/v3beta/kv/range?anything", key=FOO)
    pair = {"key": FOO, "value": BAR, "create_revision": "2", "mod_revision": "2", "version": "1"}
    assert (found["kvs"], found["count"]) == ([pair], "1")
    done = ask(
        client,
        "/v3/kv/txn",
        compare=[{"key": FOO, "target": "VALUE", "value": BAR}],
        success=[{"request_delete_range": {"key": FOO, "prev_kv": True}}],
    )
    deleted = done["responses"][0]["response_delete_range"]
    assert done["succeeded"] and deleted["deleted"] == "1" and deleted["prev_kvs"] == [pair]


def test_errors_have_the_code_and_the_text_of_grpc(start, connect) -> None:
    client = connect(start(max_request_bytes=10_000))
    text = "etcdserver: requested lease not found"
    assert client.ask("/v3/lease/revoke", '{"ID":"7"}') == 404
    assert client.answer() == {"error": text, "code": 5, "message": text}
    assert client.ask("/v3/kv/put", '{"key":5}') == 400
    assert client.answer()["code"] == 3
    assert client.ask("/v3/kv/put", json.dumps({"key": FOO, "value": "AAAA" * 4000})) == 400
    assert client.answer()["message"] == "etcdserver: request is too large"
    assert client.ask("/v3/kv/put", json.dumps({"key": FOO, "value": "AAAA" * 200_000})) == 429
    assert "larger than max" in client.answer()["message"]
    assert client.ask("/v3/kv/other", "{}") == 404
    assert client.file.read(10) == b"Not Found\n"
    assert client.ask("/v3/kv/range", "", "GET") == 405


def test_the_request_size_limit_is_configurable(start, connect) -> None:
    client = connect(start(max_request_bytes=5 << 20))
    ask(client, "/v3/kv/put", key=FOO, value="AAAA" * (5 << 18))


def test_a_watch_sends_one_line_per_response(start, connect) -> None:
    running = start()
    watcher, writer = connect(running), connect(running)
    request = '{"create_request":{"key":"Zm9v","start_revision":"1"}}'
    assert watcher.ask("/v3/watch", request) == 200
    assert watcher.headers["Transfer-Encoding"] == "chunked"
    assert watcher.line()["result"]["created"] is True
    for _ in range(3):
        revision = ask(writer, "/v3/kv/put", key=FOO)["header"]["revision"]
        (event,) = watcher.line()["result"]["events"]
        assert event["kv"]["mod_revision"] == revision


def test_a_watch_ends_with_its_client_and_with_the_member(start, connect) -> None:
    running = start()
    hub = running.server.engine.watches.hub
    watchers = [connect(running), connect(running)]
    for client in watchers:
        client.ask("/v3/watch", '{"create_request":{"key":"Zm9v"}}')
        client.line()
    assert hub.stream_count == 2
    watchers[0].close()
    other = connect(running)
    poll(other, lambda: hub.stream_count == 1)
    running.stop()
    error = watchers[1].line()["error"]
    assert (error["grpc_code"], error["message"]) == (14, "etcdserver: server stopped")
    assert watchers[1].line() is None


def test_a_stream_responds_to_each_of_many_requests(start, connect) -> None:
    running = start()
    client, socket = connect(running), connect(running)
    ask(client, "/v3/lease/grant", ID="7", TTL=600)
    many = 1_200  # several steps, and enough for the handler to pause reading
    assert client.ask("/v3/lease/keepalive", '{"ID":"7"}' * many) == 200
    assert len(list(iter(client.line, None))) == many
    socket.ask("/v3/lease/keepalive", "", "GET", *SOCKET)
    for _ in range(2):
        socket.say('{"ID":"7"}' * many)
    for _ in range(2 * many):
        assert socket.hear()["result"]["TTL"] == "600"


def test_a_malformed_later_request_is_reported_after_the_earlier_responses(start, connect) -> None:
    client = connect(start())
    assert client.ask("/v3/lease/keepalive", '{"ID":"1"}{"ID":x}{"ID":"2"}') == 200
    first, last = iter(client.line, None)
    assert first["result"]["ID"] == "1"
    assert last["error"]["message"] == "invalid character 'x' looking for beginning of value"


def test_a_large_response_is_written_incrementally(start, connect) -> None:
    client = connect(start())
    value = "AAAA" * (STEP_BYTES // 4)
    for key in (FOO, BAR):
        ask(client, "/v3/kv/put", key=key, value=value)
    found = ask(client, "/v3/kv/range", key="AA==", range_end="AA==")
    assert [pair["value"] for pair in found["kvs"]] == [value, value] and found["count"] == "2"


def test_a_lock_is_not_kept_for_a_client_that_has_left(start, connect) -> None:
    running = start()
    holder, leaver, other = connect(running), connect(running), connect(running)
    ask(holder, "/v3/lock/lock", name=FOO)
    body = json.dumps({"name": FOO})
    head = f"POST /v3/lock/lock HTTP/1.1\r\nHost: x\r\nContent-Length: {len(body)}\r\n\r\n"
    leaver.socket.sendall((head + body).encode())
    waiting = running.server._services.queues.waiting
    poll(other, lambda: waiting)
    leaver.close()
    poll(other, lambda: not waiting)


def test_keep_alive_and_snapshot_responses_are_streamed_as_lines(start, connect) -> None:
    client = connect(start())
    ask(client, "/v3/lease/grant", ID="7", TTL=600)
    assert client.ask("/v3/lease/keepalive", '{"ID":"7"}\n{"ID":8}') == 200
    lines = list(iter(client.line, None))
    assert [line["result"].get("TTL") for line in lines] == ["600", None]
    assert client.ask("/v3/maintenance/snapshot") == 200
    data = b"".join(iter(lambda: client.file.read(int(client.file.readline(), 16) + 2), b"\r\n"))
    assert data.count(b'{"result":{') > 1


def test_a_stream_whose_first_request_cannot_be_read_does_not_begin(start, connect) -> None:
    client = connect(start())
    assert client.ask("/v3/watch", "nonsense") == 500
    assert client.answer()["code"] == 2
    assert client.ask("/v3/maintenance/snapshot", "{") == 400
    assert client.answer() == {"error": "unexpected EOF", "code": 3, "message": "unexpected EOF"}


SOCKET = (
    *("Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13"),
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
)


def test_a_web_socket_receives_and_sends_many_messages(start, connect) -> None:
    running = start()
    client, writer = connect(running), connect(running)
    assert client.ask("/v3/watch", "", "GET", *SOCKET) == 101
    client.say('{"create_request":{"key":"Zm9v"}}')
    assert client.hear()["result"]["created"]
    ask(writer, "/v3/kv/put", key=FOO)
    assert client.hear()["result"]["events"]
    client.say('{"create_request":{"key":"Zm9v"}}{"cancel_request":{"watch_id":"1"}}')
    assert client.hear()["result"]["watch_id"] == "1"
    assert client.hear()["result"]["canceled"]
    client.socket.sendall(sent(PING, b"p"))
    assert client.message() == (PONG, b"p")
    client.socket.sendall(sent(CLOSE, b""))
    assert client.message()[0] == CLOSE and client.file.read() == b""
    assert running.server.engine.watches.hub.stream_count == 0


def test_a_malformed_later_request_closes_a_web_socket_and_its_watches(start, connect) -> None:
    running = start()
    client = connect(running)
    client.ask("/v3/watch", "", "GET", *SOCKET)
    client.say('{"create_request":{"key":"Zm9v"}} nonsense')
    assert client.hear()["result"]["created"]
    assert client.hear()["error"]["grpc_code"] == 3
    assert client.message()[0] == CLOSE
    poll(connect(running), lambda: running.server.engine.watches.hub.stream_count == 0)


def test_a_web_socket_serves_one_request_of_other_methods(start, connect) -> None:
    running = start()
    client = connect(running)
    client.ask("/v3/kv/put", "", "GET", *SOCKET)
    client.say('{"key":"Zm9v"}{"key":"YmFy"}')
    assert client.hear()["header"]["revision"] == "2"
    assert client.message()[0] == CLOSE and client.file.read() == b""


def test_cross_origin_pages_must_be_allowed_by_cors(start, connect) -> None:
    client = connect(start(cors=("http://good.example",)))
    for origin in (PAGE, "Origin: http://["):
        assert client.ask("/v3/watch", "", "GET", *SOCKET, origin) == 403
        client.file.read(int(client.headers["Content-Length"]))
    assert client.ask("/version", "", "GET", PAGE) == 200
    assert "Access-Control-Allow-Origin" not in client.headers
    client.answer()
    assert client.ask("/v3/kv/range", "", "OPTIONS", "Origin: http://good.example") == 200
    assert client.headers["Access-Control-Allow-Origin"] == "http://good.example"
    assert client.ask("/v3/watch", "", "GET", *SOCKET, "Origin: http://good.example") == 101


def test_gateway_paths_return_404_when_the_gateway_is_disabled(start, connect) -> None:
    client = connect(start(enable_grpc_gateway=False))
    assert client.ask("/v3/kv/range", '{"key":"Zm9v"}') == 404


def test_gateway_calls_are_counted_in_the_grpc_metrics(start, connect) -> None:
    client = connect(start())
    client.ask("/v3/kv/range", "{}")
    client.answer()
    ask(client, "/v3/kv/range", key=FOO)
    client.ask("/metrics", "", "GET")
    text = client.file.read(int(client.headers["Content-Length"])).decode()
    for code in ("OK", "InvalidArgument"):
        labels = f'grpc_code="{code}",grpc_method="Range",grpc_service="etcdserverpb.KV"'
        assert f'grpc_server_handled_total{{{labels},grpc_type="unary"}} 1\n' in text


def test_gateway_calls_are_in_the_audit_log(start, connect, tmp_path) -> None:
    running = start(audit_log=str(tmp_path / "audit"))
    client = connect(running)
    ask(client, "/v3/kv/put", key=FOO, value=BAR)
    client.ask("/v3/watch", '{"create_request":{"key":"Zm9v"}}')
    client.line()
    running.stop()
    lines = [json.loads(line) for line in (tmp_path / "audit").read_text().splitlines()]
    assert [line["call"].rpartition("/")[2] for line in lines] == ["Put", "Watch"]
    assert [line["keys"][0]["key"] for line in lines] == ["foo", "foo"]
