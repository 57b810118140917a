"""The channel's failover, retries and token refresh."""

import itertools
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from petcd.client import errors as e
from petcd.client import methods
from petcd.client.blocking.channel import RETRIES_MAX
from petcd.client.blocking.credentials import UNUSED_S, Credentials
from petcd.client.endpoint import parse_endpoint
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse

GET, PUT = b"/t.T/Get", b"/t.T/Put"


class Scripted:
    """A handler that fails with the given (code, text) pairs, one per request, and then echoes."""

    def __init__(self, *failures: tuple[int, str]) -> None:
        self.failures = list(failures)
        self.calls = 0
        self.metadata: list[dict[bytes, bytes]] = []

    def __call__(self, call, body: bytes) -> None:
        self.calls += 1
        self.metadata.append(call.metadata())
        if self.failures:
            call.fail(*self.failures.pop(0))
        else:
            call.reply(body)


NO_LEADER = (14, "etcdserver: no leader")


def test_a_read_is_retried_on_the_next_endpoint(serve, open_channel) -> None:
    first, second = Scripted(NO_LEADER), Scripted()
    channel = open_channel(serve().unary(GET, first).start(), serve().unary(GET, second).start())
    assert channel.unary(GET, b"x", 10.0, repeatable=True) == b"x"
    assert (first.calls, second.calls) == (1, 1)
    assert channel.errors() == ["rpc error: code = Unavailable desc = etcdserver: no leader"]


def test_a_write_is_not_retried(serve, open_channel) -> None:
    put = Scripted(NO_LEADER)
    channel = open_channel(serve().unary(PUT, put).start())
    with pytest.raises(e.Unavailable, match="no leader"):
        channel.unary(PUT, b"x", 10.0)
    assert put.calls == 1


def test_a_write_after_the_server_stopped_goes_to_the_next_endpoint(serve, open_channel) -> None:
    put = Scripted()
    first = serve().unary(PUT, Scripted()).start()
    channel = open_channel(first, serve().unary(PUT, put).start())
    channel.unary(PUT, b"x", 10.0)
    first.stop()
    assert channel.unary(PUT, b"y", 10.0) == b"y" and put.calls == 1


def test_a_write_that_timed_out_on_the_member_is_not_retried(serve, open_channel) -> None:
    """The write may have been applied despite the error."""
    put = Scripted((4, "context deadline exceeded"))
    channel = open_channel(serve().unary(PUT, put).start())
    with pytest.raises(e.DeadlineExceeded) as caught:
        channel.unary(PUT, b"x", 10.0)
    assert put.calls == 1 and not caught.value.unprocessed


def test_an_error_knows_where_it_happened(serve, open_channel) -> None:
    server = serve().unary(PUT, Scripted((3, "etcdserver: no"))).start()
    with pytest.raises(e.InvalidArgument) as caught:
        open_channel(server).unary(PUT, b"x", 10.0)
    assert caught.value.endpoint == server.endpoint.text


def test_an_invalid_request_is_not_retried(serve, open_channel) -> None:
    get = Scripted((3, "etcdserver: key is not provided"))
    channel = open_channel(serve().unary(GET, get).start())
    with pytest.raises(e.InvalidArgument):
        channel.unary(GET, b"", 10.0, repeatable=True)
    assert get.calls == 1
    assert [message for _, message, _ in channel.lines] == ["retrying of unary invoker failed"]


def test_a_call_fails_over_from_a_learner_to_a_voter(serve, open_channel) -> None:
    refusing = Scripted((9, e.NOT_SUPPORTED_FOR_LEARNER))
    voter = Scripted()
    channel = open_channel(serve().unary(PUT, refusing).start(), serve().unary(PUT, voter).start())
    assert channel.unary(PUT, b"x", 10.0) == b"x"


def test_retries_are_bounded(serve, open_channel, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.backoff.FIRST_S", 0.0)
    get = Scripted(*[NO_LEADER] * (RETRIES_MAX + 1))
    channel = open_channel(serve().unary(GET, get).start())
    with pytest.raises(e.Unavailable):
        channel.unary(GET, b"", None, repeatable=True)
    assert get.calls == RETRIES_MAX


def test_a_dead_endpoint_is_skipped(serve, open_channel, dead_endpoint) -> None:
    channel = open_channel(dead_endpoint, serve().unary(PUT, Scripted()).start())
    assert channel.unary(PUT, b"x", 10.0) == b"x"
    assert channel.lines == []


def test_the_deadline_error_has_the_cause_when_all_endpoints_are_dead(
    open_channel, dead_endpoint
) -> None:
    channel = open_channel(dead_endpoint)
    with pytest.raises(e.DeadlineExceeded) as caught:
        channel.unary(PUT, b"", 0.1)
    assert str(caught.value) == "context deadline exceeded" and caught.value.unprocessed
    assert channel.errors() == [
        "rpc error: code = DeadlineExceeded desc = latest balancer error: last connection error: "
        'connection error: desc = "transport: Error while dialing dial tcp 127.0.0.1:1: '
        'connect: connection refused"'
    ]


def test_a_deadline_during_a_resend_keeps_the_reason_for_the_resend(serve, open_channel) -> None:
    calls = []

    def reject_then_hang(call, body: bytes) -> None:
        calls.append(call)
        if len(calls) == 1:
            call.fail(*NO_LEADER)

    channel = open_channel(serve().unary(PUT, reject_then_hang).start())
    with pytest.raises(e.DeadlineExceeded) as caught:
        channel.unary(PUT, b"", 2.0, [methods.REQUIRE_LEADER[0]])
    assert caught.value.explain() == "timed out: etcdserver: no leader"
    assert caught.value.unprocessed == (len(calls) == 1)


def test_a_hung_member_is_skipped(serve, open_channel) -> None:
    """The member's kernel still accepts connections."""
    with socket.create_server(("127.0.0.1", 0)) as hanging:
        hung = parse_endpoint(f"127.0.0.1:{hanging.getsockname()[1]}")
        channel = open_channel(hung, serve().unary(PUT, Scripted()).start())
        assert channel.unary(PUT, b"x", 10.0) == b"x"


def test_an_unsent_write_is_marked_unprocessed(open_channel, dead_endpoint) -> None:
    with pytest.raises(e.DeadlineExceeded) as caught:
        open_channel(dead_endpoint).unary(PUT, b"x", 0.01)
    assert caught.value.unprocessed


def test_a_write_that_requires_a_leader_fails_over_to_a_member_with_one(
    serve, open_channel
) -> None:
    """A member without a leader rejects the write before processing it."""
    first, second = Scripted(NO_LEADER), Scripted()
    channel = open_channel(serve().unary(PUT, first).start(), serve().unary(PUT, second).start())
    assert channel.unary(PUT, b"x", 10.0, methods.REQUIRE_LEADER) == b"x"
    assert (first.calls, second.calls) == (1, 1)


def test_the_next_call_avoids_an_unresponsive_member(serve, open_channel, monkeypatch) -> None:
    monkeypatch.setattr("petcd.client.blocking.channel.UNRESPONSIVE_S", 0.0)
    silent = serve().unary(PUT, lambda call, body: None).start()
    channel = open_channel(silent, serve().unary(PUT, Scripted()).start())
    with pytest.raises(e.DeadlineExceeded) as caught:
        channel.unary(PUT, b"x", 0.1)
    assert not caught.value.unprocessed
    assert channel.unary(PUT, b"x", 10.0) == b"x"


def test_discovered_members_replace_the_initial_endpoints(serve, open_channel) -> None:
    first, second = (serve().unary(PUT, Scripted()).start() for _ in range(2))
    channel = open_channel(first)
    channel.add_endpoints([f"http://{second.endpoint.text}", first.endpoint.text, "https://x:1"])
    assert len(channel.endpoints) == 2
    channel.unary(PUT, b"x", 10.0)
    first.stop()
    assert channel.unary(PUT, b"y", 10.0) == b"y"


def test_an_error_names_its_endpoint(serve, open_channel) -> None:
    server = serve().unary(PUT, Scripted((3, "etcdserver: key is not provided"))).start()
    with pytest.raises(e.InvalidArgument) as caught:
        open_channel(server).unary(PUT, b"x", 10.0)
    assert caught.value.endpoint == server.endpoint.text


def test_a_call_after_the_connection_broke_goes_to_the_next_endpoint(serve, open_channel) -> None:
    first, second = serve().unary(PUT, Scripted()).start(), serve().unary(PUT, Scripted()).start()
    channel = open_channel(first, second)
    assert channel.unary(PUT, b"1", 10.0) == b"1"
    first.stop()
    assert channel.unary(PUT, b"2", 10.0) == b"2"


def test_a_call_in_flight_on_a_broken_connection_has_an_unknown_outcome(
    serve, open_channel
) -> None:
    server = serve()
    server.unary(PUT, lambda call, body: None)
    server.unary(GET, lambda call, body: call.reply(body))
    server.start()
    channel = open_channel(server)
    stream = channel.stream(PUT)
    stream.send(b"x", last=True)
    channel.unary(GET, b"", 10.0)
    server.stop()
    with pytest.raises(e.Unavailable) as caught:
        stream.receive(10.0)
    assert not caught.value.unprocessed


def authenticating(*answers: bytes | tuple[int, str]):
    given = list(answers)
    seen: list[AuthenticateRequest] = []

    def handler(call, body: bytes) -> None:
        seen.append(AuthenticateRequest.decode(body))
        answer = given.pop(0)
        if isinstance(answer, tuple):
            call.fail(*answer)
        else:
            call.reply(AuthenticateResponse(token=answer.decode()).encode())

    return handler, seen


def test_a_token_is_fetched_once_and_sent_with_every_call(serve, open_channel) -> None:
    handler, seen = authenticating(b"T1")
    put = Scripted()
    server = serve().unary(methods.AUTHENTICATE, handler).unary(PUT, put).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    channel.log_in()
    channel.unary(PUT, b"", 10.0)
    channel.unary(PUT, b"", 10.0)
    assert [item[b"token"] for item in put.metadata] == [b"T1", b"T1"]
    assert [(one.name, one.password) for one in seen] == [("root", "secret")]


def test_login_time_counts_against_the_call_deadline(serve, open_channel) -> None:
    passed, deadlines = [0.0], []

    def authenticate(call, body: bytes) -> None:
        deadlines.append(call.deadline)
        passed[0] = 9.0
        call.reply(AuthenticateResponse(token="T1").encode())

    def put(call, body: bytes) -> None:
        deadlines.append(call.deadline)
        call.reply(b"")

    server = serve().unary(methods.AUTHENTICATE, authenticate).unary(PUT, put).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    channel.io.now = lambda: passed[0]
    channel.unary(PUT, b"", 10.0)
    assert deadlines[1] < deadlines[0]


def test_a_stale_token_is_replaced_and_the_call_retried(serve, open_channel) -> None:
    handler, _ = authenticating(b"T1", b"T2")
    put = Scripted((16, e.INVALID_AUTH_TOKEN))
    server = serve().unary(methods.AUTHENTICATE, handler).unary(PUT, put).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    channel.log_in()
    assert channel.unary(PUT, b"x", 10.0) == b"x"
    assert [item[b"token"] for item in put.metadata] == [b"T1", b"T2"]


def test_channels_that_share_credentials_log_in_once_for_all(serve, open_channel) -> None:
    """As with threads, every channel finds the token expired, but only one logs in."""
    handler, seen = authenticating(b"T1", b"T2", b"T3")
    credentials = Credentials(user="root", password="secret")
    valid = {b"T1"}

    def put(call, body: bytes) -> None:
        if call.metadata().get(b"token") in valid:
            call.reply(body)
        else:
            call.fail(16, e.INVALID_AUTH_TOKEN)

    server = serve().unary(methods.AUTHENTICATE, handler).unary(PUT, put).start()
    channels = [open_channel(server, credentials=credentials) for _ in range(8)]
    channels[0].log_in()
    valid.clear()
    valid.add(b"T2")
    with ThreadPoolExecutor(len(channels)) as threads:
        answers = list(threads.map(lambda channel: channel.unary(PUT, b"x", 10.0), channels))
    assert answers == [b"x"] * len(channels) and len(seen) == 2


def test_every_stream_begins_with_a_new_token(serve, open_channel) -> None:
    handler, _ = authenticating(b"T1", b"T2", b"T3", b"T4")
    tokens: list[bytes] = []

    def watch(call) -> None:
        tokens.append(call.metadata()[b"token"])
        call.finish()

    server = serve().unary(methods.AUTHENTICATE, handler).stream(methods.WATCH, watch).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    channel.log_in()
    for _ in range(2):
        assert channel.stream(methods.WATCH).receive() is None
    channel.log_in()
    channel.io.now = lambda: time.monotonic() + UNUSED_S
    assert channel.stream(methods.WATCH).receive() is None
    assert tokens == [b"T1", b"T2", b"T4"]


def test_a_stream_waits_for_its_token_through_an_election(serve, open_channel) -> None:
    handler, _ = authenticating(b"T1", (14, e.NO_LEADER), (14, "request timed out"), b"T2")

    def watch(call) -> None:
        call.send(call.metadata()[b"token"])
        call.finish()

    server = serve().unary(methods.AUTHENTICATE, handler).stream(methods.WATCH, watch).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    channel.log_in()
    assert channel.stream(methods.WATCH).receive() == b"T1"
    assert channel.stream(methods.WATCH).receive() == b"T2"


def test_while_authentication_is_off_no_token_is_needed(serve, open_channel) -> None:
    handler, _ = authenticating((9, e.AUTH_NOT_ENABLED))
    put = Scripted()
    server = serve().unary(methods.AUTHENTICATE, handler).unary(PUT, put).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    channel.log_in()
    assert channel.unary(PUT, b"x", 10.0) == b"x"
    assert b"token" not in put.metadata[0]


def test_a_call_is_retried_without_a_token_after_auth_is_disabled(serve, open_channel) -> None:
    handler, _ = authenticating(b"T1", (9, e.AUTH_NOT_ENABLED))
    put = Scripted((16, e.INVALID_AUTH_TOKEN))
    server = serve().unary(methods.AUTHENTICATE, handler).unary(PUT, put).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="secret"))
    assert channel.unary(PUT, b"x", 10.0) == b"x"
    assert [item.get(b"token") for item in put.metadata] == [b"T1", None]


def test_a_wrong_password_is_reported(serve, open_channel) -> None:
    handler, _ = authenticating(
        (3, "etcdserver: authentication failed, invalid user ID or password")
    )
    server = serve().unary(methods.AUTHENTICATE, handler).start()
    channel = open_channel(server, credentials=Credentials(user="root", password="wrong"))
    with pytest.raises(e.InvalidArgument, match="invalid user ID or password"):
        channel.log_in()


def test_client_and_server_deadlines_raise_the_same_error(serve, open_channel) -> None:
    """The server's deadline may expire slightly before the client's."""
    late = Scripted()
    channel = open_channel(serve().unary(GET, late).start())
    channel.unary(GET, b"", 10.0)
    late.failures.append((4, "context deadline exceeded"))
    times = itertools.chain([0.0, 0.0], itertools.repeat(11.0))
    channel.io.now = lambda: next(times)
    with pytest.raises(e.DeadlineExceeded) as caught:
        channel.unary(GET, b"", 10.0)
    assert str(caught.value) == "context deadline exceeded"


def test_a_deadline_after_a_disconnect_reports_the_disconnect(open_channel) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as pool:

        def leave_once() -> socket.socket:
            server.accept()[0].close()
            return server.accept()[0]

        silent = pool.submit(leave_once)
        channel = open_channel(parse_endpoint(f"127.0.0.1:{server.getsockname()[1]}"))
        with pytest.raises(e.DeadlineExceeded) as caught:
            channel.unary(GET, b"", 1.0)
        assert "error reading from server" in caught.value.message
        silent.result(20).close()


@pytest.mark.parametrize("has_quorum", [True, False])
def test_a_slow_read_stays_unless_only_another_member_has_a_quorum(
    serve, open_channel, monkeypatch, has_quorum: bool
) -> None:
    monkeypatch.setattr("petcd.client.blocking.isolation.INTERVAL_S", 0.0)
    reads, probes = [], []

    def probe(call, body: bytes) -> None:
        probes.append(call)
        call.reply(b"") if has_quorum else call.fail(*NO_LEADER)
        if len(probes) == 7:
            reads[0].reply(b"slow")

    server = serve().unary(GET, lambda call, body: reads.append(call))
    server.unary(methods.MEMBER_LIST, probe).start()
    channel = open_channel(server, parse_endpoint(f"localhost:{server.address[1]}"))
    assert channel.unary(GET, b"", 60.0, repeatable=True, idempotent=True) == b"slow"
    assert len(reads) == 1
