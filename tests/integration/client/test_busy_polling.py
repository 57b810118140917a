"""When the blocking client busy-polls for a response, and how much CPU time that may cost."""

import socket
from types import SimpleNamespace

import pytest

from petcd.client import busy_polling
from petcd.client.blocking.connection import Connection
from petcd.client.busy_polling import POLL_S, SKIP_MAX, SKIP_MIN, BusyPoller, should_busy_poll
from petcd.client.dialing import connect_any

QUICK_S, SLOW_S = POLL_S / 3, POLL_S * 3


@pytest.fixture(autouse=True)
def threads(monkeypatch):
    others = []
    monkeypatch.setattr(busy_polling, "_thread", SimpleNamespace(_count=others.__len__))
    monkeypatch.setenv("PETCD_CLIENT_POLL", "1")
    return others


class Caller:
    def __init__(self):
        self.now = self.due = 0.0
        self.answers = BusyPoller(self.poll, lambda: self.now)

    def poll(self, timeout_ms):
        assert timeout_ms == 0
        self.now += POLL_S / 100
        return self.now >= self.due

    def awake_s(self, answers_s):
        """Return the time spent polling for each response, given the response latencies."""
        spent = []
        for answer_s in answers_s:
            began, self.due = self.now, self.now + answer_s
            self.answers.wait()
            spent.append(self.now - began)
        return spent


def test_polling_starts_after_the_first_fast_responses():
    spent = Caller().awake_s([QUICK_S] * 100)
    assert not any(spent[:SKIP_MIN])
    assert all(QUICK_S <= each < 1.1 * QUICK_S for each in spent[SKIP_MIN:])


@pytest.mark.parametrize("pattern", [[SLOW_S], [QUICK_S, SLOW_S], [QUICK_S] * 4 + [SLOW_S]])
def test_slow_responses_cause_almost_no_polling(pattern):
    spent = Caller().awake_s(pattern * (20_000 // len(pattern)))
    assert max(spent) < 1.1 * POLL_S
    assert sum(spent) / len(spent) < POLL_S / 100


def test_an_occasional_slow_response_does_not_stop_polling():
    caller = Caller()
    caller.awake_s([QUICK_S] * 100)
    assert all(caller.awake_s(([SLOW_S] + [QUICK_S] * 20) * 50))


def test_polling_resumes_when_responses_become_fast():
    caller = Caller()
    caller.awake_s([SLOW_S] * 20_000)
    assert all(caller.awake_s([QUICK_S] * 2 * SKIP_MAX)[SKIP_MAX:])
    caller.awake_s([SLOW_S] * 4)
    assert all(caller.awake_s([QUICK_S] * 100)[2 * SKIP_MIN :])  # The backoff has been reset.


def test_polling_is_disabled_while_other_threads_exist(threads):
    threads.append("another")
    assert not any(Caller().awake_s([QUICK_S] * 100))


@pytest.mark.parametrize(
    ("peer", "own", "is_near"),
    [
        (("127.0.0.2", 1), ("127.0.0.1", 2), True),
        (("::1", 1, 0, 0), ("::1", 2, 0, 0), True),
        (("192.0.2.1", 1), ("192.0.2.1", 2), True),
        (("192.0.2.1", 1), ("192.0.2.2", 2), False),
        ("/run/etcd.sock", "", True),
    ],
)
def test_only_members_on_this_machine_are_local(peer, own, is_near):
    assert (
        should_busy_poll(SimpleNamespace(getpeername=lambda: peer, getsockname=lambda: own))
        == is_near
    )


def test_a_disconnected_socket_is_not_local():
    with socket.socket() as sock:
        assert not should_busy_poll(sock)


@pytest.mark.parametrize(("setting", "waits"), [("", 0), ("0", 0), ("1", 3)])
def test_a_connection_busy_polls_only_if_the_environment_asks_for_it(
    serve, monkeypatch, setting, waits
):
    server = serve()
    server.unary(b"/t.T/Echo", lambda call, body: call.reply(body))
    server.start()
    seen = []
    monkeypatch.setenv("PETCD_CLIENT_POLL", setting)
    monkeypatch.setattr(BusyPoller, "wait", lambda self: seen.append(self))
    connection = Connection(sock=connect_any([server.endpoint], None, float)[1], authority="test")
    try:
        assert [connection.unary(b"/t.T/Echo", b"a", 5.0) for _ in range(3)] == [b"a"] * 3
    finally:
        connection.close()
    assert len(seen) == waits
