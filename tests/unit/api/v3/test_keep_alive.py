"""The renewals of one LeaseKeepAlive stream."""

import pytest

from petcd.api.v3 import keep_alive
from petcd.api.v3.keep_alive import PENDING_MAX, Renewals
from petcd.core.member.errors import TimedOut
from petcd.transport.http2.request_headers import RequestHeaders
from petcd.wire.header import ResponseHeader
from petcd.wire.lease import LeaseKeepAliveRequest, LeaseKeepAliveResponse


class FakeCall:
    def __init__(self):
        self.head = RequestHeaders([])
        self.answers = []
        self.status = None
        self.read_paused = False

    def send(self, body):
        response = LeaseKeepAliveResponse.decode(body)
        self.answers.append((response.ID, response.TTL))

    def finish(self, code=0, text=""):
        if self.status is None:
            self.status = code

    def pause_reading(self):
        self.read_paused = True

    def resume_reading(self):
        self.read_paused = False


class Rig:
    """A host whose leases are renewed when the test says so."""

    def __init__(self):
        self.member = self.store = self.leases = self.callers = self
        self.are_checked = False
        self.revision = 1
        self.asked = []
        self.call = FakeCall()
        Renewals(self, self.call)

    def renew(self, lease_id, finish, context, caller):
        self.asked.append((lease_id, finish, context))

    def ask(self, *lease_ids):
        for lease_id in lease_ids:
            self.call.on_message(LeaseKeepAliveRequest(ID=lease_id).encode())

    def answer(self, number, outcome):
        _, finish, context = self.asked[number]
        finish(context, outcome)


@pytest.fixture
def rig(monkeypatch):
    monkeypatch.setattr(keep_alive, "header_message", lambda host, _: ResponseHeader())
    return Rig()


def test_responses_come_in_the_order_of_the_requests(rig):
    rig.ask(1, 2, 3)
    rig.answer(1, 20)
    rig.answer(2, 0)
    assert rig.call.answers == []
    rig.answer(0, 10)
    assert rig.call.answers == [(1, 10), (2, 20), (3, 0)]


def test_a_half_closed_stream_still_gets_its_responses(rig):
    """A client that renews once sends a request, half-closes, and reads the response."""
    rig.ask(1, 2)
    rig.call.on_half_close()
    rig.answer(0, 10)
    assert rig.call.status is None
    rig.answer(1, 10)
    assert rig.call.answers == [(1, 10), (2, 10)] and rig.call.status == 0


def test_a_stream_without_requests_closes_with_ok(rig):
    rig.call.on_half_close()
    assert rig.call.status == 0


def test_an_error_closes_the_stream_after_the_earlier_responses(rig):
    rig.ask(1, 2, 3)
    rig.answer(1, TimedOut())
    rig.answer(0, 10)
    assert rig.call.answers == [(1, 10)] and rig.call.status == 14


def test_reading_pauses_while_too_many_renewals_are_pending(rig):
    rig.ask(*range(1, PENDING_MAX))
    assert not rig.call.read_paused
    rig.ask(PENDING_MAX, PENDING_MAX + 1)  # the second one was on its way
    assert rig.call.read_paused
    for number in range(PENDING_MAX // 2):
        rig.answer(number, 10)
    assert rig.call.read_paused
    rig.answer(PENDING_MAX // 2, 10)
    assert not rig.call.read_paused
