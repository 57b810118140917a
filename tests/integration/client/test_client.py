"""The public client classes, tested against scripted servers."""

import asyncio
import math
import pickle
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

import petcd
from petcd import errors
from petcd.client import methods
from petcd.client.dialing import DialError
from petcd.client.errors import NO_LEADER
from petcd.wire.auth import AuthenticateResponse
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import (
    DeleteRangeRequest,
    DeleteRangeResponse,
    KeyValue,
    PutRequest,
    PutResponse,
    RangeRequest,
    RangeResponse,
)
from tests.support.clients.virtual_io import VirtualIo

HEADER = ResponseHeader(revision=3)


def a_store(server) -> dict[bytes, bytes]:
    """Serve get, put and delete for single keys from a dictionary."""
    kept: dict[bytes, bytes] = {}

    def read(call, body: bytes) -> None:
        key = RangeRequest.decode(body).key
        kvs = [KeyValue(key=key, mod_revision=3, version=1, value=kept[key])] if key in kept else []
        call.reply(RangeResponse(header=HEADER, kvs=kvs, count=len(kvs)).encode())

    def put(call, body: bytes) -> None:
        request = PutRequest.decode(body)
        kept[request.key] = request.value
        call.reply(PutResponse(header=HEADER).encode())

    def delete(call, body: bytes) -> None:
        gone = kept.pop(DeleteRangeRequest.decode(body).key, None)
        call.reply(DeleteRangeResponse(header=HEADER, deleted=int(gone is not None)).encode())

    server.unary(methods.RANGE, read).unary(methods.PUT, put).unary(methods.DELETE_RANGE, delete)
    server.start()
    return kept


def test_a_client_reads_and_writes_like_a_dictionary(serve) -> None:
    server = serve()
    kept = a_store(server)
    with petcd.Client(server.endpoint.text) as client:
        client["a"] = "1"
        assert kept == {b"a": b"1"}
        assert client["a"] == "1" and "a" in client and "b" not in client
        del client["a"]
        with pytest.raises(KeyError, match="'a'"):
            assert client["a"]
        with pytest.raises(KeyError, match="'a'"):
            del client["a"]
        with pytest.raises(TypeError, match="not iterable"):
            list(client)


def test_many_threads_use_one_client(serve) -> None:
    server = serve()
    a_store(server)
    with petcd.Client(server.endpoint.text) as client, ThreadPoolExecutor(8) as threads:

        def use(number: int) -> str:
            client[str(number)] = f"value {number}"
            return client[str(number)]

        assert list(threads.map(use, range(200))) == [f"value {n}" for n in range(200)]


def test_many_tasks_use_one_client(serve) -> None:
    server = serve()
    a_store(server)

    async def main() -> None:
        async with petcd.AsyncClient(server.endpoint.text) as client:
            await asyncio.gather(*[client.put(str(n), f"value {n}") for n in range(200)])
            found = await asyncio.gather(*[client.get(str(n)) for n in range(200)])
        assert [kv and kv.value for kv in found] == [f"value {n}" for n in range(200)]

    asyncio.run(main())


def test_a_member_without_a_leader_is_left_for_another_unless_it_is_asked_alone(serve) -> None:
    asked = []

    def refuse(call, body: bytes) -> None:
        asked.append(call.metadata().get(b"hasleader"))
        if asked[-1]:
            call.fail(14, NO_LEADER)
        else:
            call.reply(RangeResponse(header=HEADER).encode())

    lost, other = serve().unary(methods.PUT, refuse).unary(methods.RANGE, refuse).start(), serve()
    kept = a_store(other)
    with petcd.Client([lost.endpoint.text, other.endpoint.text]) as client:
        assert client.get("a", serializable=True) is None and asked == [None]
        client.put("a", "1")
        assert kept == {b"a": b"1"} and asked == [None, b"true"]


def breaking(server):
    """Make the server stop in the middle of each request."""

    def handler(call, body: bytes) -> None:
        call.fail(14, "etcdserver: request timed out")

    return server.unary(methods.PUT, handler).unary(methods.TXN, handler).start()


@pytest.mark.parametrize(
    "write",
    [
        lambda client: client.put("a", "1"),
        lambda client: client.create("a", "1"),
        lambda client: client.transaction(then=[petcd.Delete("a")]),
    ],
    ids=["put", "create", "transaction"],
)
def test_a_write_without_a_response_raises_outcome_unknown(serve, write) -> None:
    server = breaking(serve())
    with petcd.Client(server.endpoint.text) as client:
        with pytest.raises(errors.OutcomeUnknown, match="read before you retry") as caught:
            write(client)
        assert isinstance(caught.value.__cause__, errors.Unavailable)
        assert caught.value.endpoint == server.endpoint.text


def test_an_undelivered_write_raises_deadline_exceeded(dead_endpoint) -> None:
    client = petcd.Client(dead_endpoint.text, timeout=0.3)
    with client, pytest.raises(errors.DeadlineExceeded) as caught:
        client.put("a", "1")
    expected = "put 'a' at 127.0.0.1:1: timed out: dial tcp 127.0.0.1:1: connect: "
    assert str(caught.value) == f"{expected}connection refused"


def test_a_server_that_is_silent_holds_a_call_up_until_its_deadline(serve) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        client = petcd.Client(f"127.0.0.1:{server.getsockname()[1]}", timeout=60)
        with client, pytest.raises(errors.DeadlineExceeded):
            client.put("a", "1", timeout=0.05)


def test_a_delivered_write_that_times_out_raises_outcome_unknown(serve) -> None:
    server = serve().unary(methods.PUT, lambda call, body: None).start()
    client = petcd.Client(server.endpoint.text, timeout=3)
    with client, pytest.raises(errors.OutcomeUnknown, match="timed out"):
        client.put("a", "1")


def test_a_malformed_response_raises_an_internal_error(serve) -> None:
    server = serve().unary(methods.RANGE, lambda call, body: call.reply(b"\xff")).start()
    client = petcd.Client(server.endpoint.text)
    with client, pytest.raises(errors.Internal, match="malformed response"):
        client.get("a")


def test_a_closed_client_raises_client_closed(serve) -> None:
    server = serve()
    a_store(server)
    client = petcd.Client(server.endpoint.text, timeout=math.inf)
    client.put("a", "1")
    client.close()
    client.close()
    with pytest.raises(errors.ClientClosed, match="the client is closed"):
        client.get("a")


@pytest.mark.parametrize(
    ("endpoints", "why"),
    [
        ("localhost", "use HOST:PORT"),
        ("localhost:etcd", "'etcd' is not a valid port"),
        ("localhost:2\xb2", "is not a valid port"),
        ("http://a:1,b", "endpoint 'b'"),
        ([], "no endpoint was given"),
        (("localhost", 2379), "must be a str, not int; use 'HOST:PORT'"),
        ([("a", 2379), ("b", 2379)], "must be a str, not tuple"),
        (b"localhost:2379", "must be a str, not bytes"),
        (None, "must be a str, not NoneType"),
        ("", "use HOST:PORT"),
    ],
)
def test_invalid_endpoints_are_rejected_by_the_constructor(endpoints, why: str) -> None:
    with pytest.raises(errors.InvalidArgument, match=why):
        petcd.Client(endpoints)


def test_endpoints_are_accepted_in_several_forms() -> None:
    for given in ("a:1,b:2", "a:1, b:2", ["a:1", "b:2"], ("a:1", "b:2")):
        assert petcd.Client(given).endpoints == ["a:1", "b:2"]
    assert petcd.AsyncClient().endpoints == ["localhost:2379"]


def test_a_password_without_a_user_is_rejected() -> None:
    with pytest.raises(petcd.errors.InvalidArgument, match="without a user"):
        petcd.Client(password="secret")


def test_a_password_function_that_fails_is_called_again(serve, tmp_path) -> None:
    """The failure must be a ClientError, because lease renewal survives no other exception."""
    file = tmp_path / "password"
    token = AuthenticateResponse(token="T").encode()
    server = serve().unary(methods.AUTHENTICATE, lambda call, body: call.reply(token))
    kept = a_store(server)
    with petcd.Client(server.endpoint.text, user="ann", password=file.read_text) as client:
        with pytest.raises(
            errors.Unauthenticated, match="password function failed for user 'ann'"
        ) as caught:
            client.put("a", "1")
        assert caught.value.unprocessed and not kept
        file.write_text("secret")
        client.put("a", "1")
        assert kept == {b"a": b"1"}


def test_missing_tls_files_are_named_in_the_error(tmp_path) -> None:
    tls = petcd.Tls(ca=tmp_path / "ca.pem")
    with pytest.raises(errors.InvalidArgument, match=r"ca\.pem"):
        petcd.Client("a:1", tls=tls)
    assert "ca.pem" in repr(tls) and pickle.loads(pickle.dumps(tls)).ca == tls.ca


def test_a_write_that_times_out_before_it_is_sent_is_not_applied(serve) -> None:
    server = serve()
    kept = a_store(server)
    with petcd.Client(server.endpoint.text) as client:
        client["a"] = "1"
        with pytest.raises(errors.DeadlineExceeded):
            client.put("a", "2", timeout=0)
        assert client["a"] == "1" and kept == {b"a": b"1"}


def test_a_login_is_retried_during_an_election_and_the_waiting_write_is_not_sent(serve) -> None:
    server = serve()
    refusals = [1] * 1000

    def log_in(call, body: bytes) -> None:
        if refusals:
            refusals.pop()
            call.fail(14, "etcdserver: request timed out")
        else:
            call.reply(AuthenticateResponse(token="T").encode())

    kept = a_store(server.unary(methods.AUTHENTICATE, log_in))
    with petcd.Client(server.endpoint.text, user="ann", password="secret") as client:
        with pytest.raises(errors.DeadlineExceeded):
            client.put("a", "1", timeout=0.2)
        assert not kept
        del refusals[2:]
        client.put("a", "2")
        assert kept == {b"a": b"2"}


class LateMember(VirtualIo):
    """An `Io` whose member becomes reachable after ten seconds."""

    usable = True
    endpoint = None

    async def connect(self, endpoints, until, wanted) -> LateMember:
        if self.now() < 10:
            raise DialError("nobody listens")
        return self

    async def unary(self, path: bytes, request: bytes, timeout_s, metadata, check) -> bytes:
        assert timeout_s is None
        if path == methods.AUTHENTICATE:
            return AuthenticateResponse(token="T").encode()
        return RangeResponse(header=HEADER).encode()


def test_a_call_without_a_timeout_waits_indefinitely_for_its_login(monkeypatch) -> None:
    io = LateMember()
    monkeypatch.setattr("petcd.client.aio.client.Io", lambda **settings: io)
    client = petcd.AsyncClient("a:1", user="ann", password="secret", timeout=math.inf)
    assert io.run(client.get("a")) is None and io.now() >= 10


def test_a_client_side_validation_error_explains_the_fix(serve) -> None:
    with petcd.Client(serve().endpoint.text) as client, pytest.raises(errors.InvalidArgument) as no:
        client.get("")
    assert str(no.value) == "a key cannot be empty; use prefix='' to select all keys"


def test_a_codec_given_as_a_string_is_rejected(serve) -> None:
    with pytest.raises(TypeError, match=r"codec='json': use petcd\.TEXT"):
        petcd.Client(serve().endpoint.text, codec="json")


def test_closing_ends_a_call_that_waits_for_a_server_to_speak() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent, ThreadPoolExecutor(1) as threads:
        client = petcd.Client(f"127.0.0.1:{silent.getsockname()[1]}", timeout=30)
        call = threads.submit(client.get, "a")
        with silent.accept()[0]:
            client.close()
            with pytest.raises(errors.ClientClosed):
                call.result(2)


@pytest.mark.parametrize(
    ("code", "text", "are_on"),
    [
        (9, "etcdserver: authentication is not enabled", False),
        (3, "etcdserver: authentication failed, invalid user ID or password", True),
    ],
)
def test_auth_state_is_detected_on_an_etcd_without_the_auth_status_rpc(
    serve, code, text, are_on
) -> None:
    server = serve().unary(methods.AUTHENTICATE, lambda call, body: call.fail(code, text)).start()
    with petcd.Client(server.endpoint.text) as client:
        assert client.users.enabled() is are_on
