"""Calls that one read brings go together to a method that takes many."""

import pytest
from h2.settings import SettingCodes

from petcd.transport.http2.server import MANY_CALLS
from petcd.transport.router import UNARY, Method


class Taker:
    """`Many` and `More` take many; `seen` has a list for those, a body for a single call."""

    def __init__(self, service):
        self.service, self.seen, self.calls = service, [], []
        self.verdict = lambda: True
        for name in (b"Many", b"More"):
            service.router.add(Method(b"/test.Echo/" + name, UNARY, self.one, take_many=self.many))
        service.method("Later").handler = self.one

    def one(self, call, body):
        self.seen.append(body)
        self.calls.append(call)

    def many(self, calls, bodies):
        if not self.verdict():
            return False
        self.seen.append(list(bodies))
        self.calls += calls
        return True

    def ask(self, name, *bodies):
        """Calls that leave with the next exchange."""
        sids = [self.service.open(name) for _ in bodies]
        for sid, body in zip(sids, bodies, strict=True):
            self.service.client.send_data(sid, b"\0\0\0\0\x01" + body, end_stream=True)
        return sids


@pytest.fixture
def taker(service):
    return Taker(service)


BODIES = [b"%d" % number for number in range(MANY_CALLS)]


def test_they_are_taken_counted_and_answered(taker):
    service = taker.service
    sids = taker.ask("Many", *BODIES)
    service.exchange()
    assert taker.seen == [BODIES]
    for call, body in zip(taker.calls, BODIES, strict=True):
        call.reply(body)
    service.exchange()
    assert [service.answers[sid].messages for sid in sids] == [[body] for body in BODIES]
    assert all(service.answers[sid].reset is None for sid in sids)
    method, engine = service.method("Many"), service.engine
    assert method.started == method.msg_received == method.handled[0] == MANY_CALLS
    assert (engine.message_bytes_received, engine.received) == (MANY_CALLS, 6 * MANY_CALLS)


def test_the_order_among_methods_stays(taker):
    for name, bodies in (("Many", BODIES), ("Later", [b"x"]), ("Many", BODIES), ("More", BODIES)):
        taker.ask(name, *bodies)
    taker.ask("Many", *BODIES[1:])
    taker.service.exchange()
    assert taker.seen == [BODIES, b"x", BODIES, BODIES, *BODIES[1:]]


def test_a_reset_behind_them_finds_them_taken(taker):
    sids = taker.ask("Many", *BODIES)
    taker.service.client.reset_stream(sids[1])
    taker.service.exchange()
    assert taker.seen == [BODIES]
    assert [call.cancelled for call in taker.calls] == [sid == sids[1] for sid in sids]


def test_a_request_that_is_sent_twice_is_taken_once(taker):
    taker.ask("Many", *BODIES)
    data = taker.service.client.data_to_send()
    taker.service.feed(data + data[-15:])
    assert taker.seen == [BODIES]


def test_the_handler_gets_each_when_they_are_declined(taker):
    taker.verdict = lambda: False
    taker.ask("Many", *BODIES)
    taker.service.exchange()
    assert taker.seen == BODIES
    assert taker.service.method("Many").msg_received == MANY_CALLS


def test_a_guard_in_front_of_the_handler_is_not_passed_by(taker):
    method, guarded = taker.service.method("Many"), []
    handler, method.handler = method.handler, lambda call, body: guarded.append(body)
    taker.ask("Many", *BODIES)
    taker.service.exchange()
    assert (guarded, taker.seen) == (BODIES, [])
    method.handler = handler
    taker.ask("Many", *BODIES)
    taker.service.exchange()
    assert taker.seen == [BODIES]


def test_they_wait_while_too_much_is_unsent(taker):
    engine = taker.service.engine
    engine.queued_bytes = engine.limits.output_bytes_max + 1
    taker.ask("Many", *BODIES)
    taker.service.feed(taker.service.client.data_to_send())
    assert not taker.seen
    engine.queued_bytes = 0
    taker.service.exchange()
    assert taker.seen == BODIES


def test_an_exception_ends_the_calls_and_not_the_connection(taker):
    taker.verdict = lambda: 1 / 0
    sids = taker.ask("Many", *BODIES)
    taker.service.exchange()
    assert {taker.service.answers[sid].status for sid in sids} == {("13", "internal error")}
    assert taker.service.unary("Unary", b"a").messages == [b"a"]


@pytest.mark.parametrize("window", [3, 65_535])
@pytest.mark.parametrize("sizes", [(7, 7), (7, 8), (1000, 1000), (2000, 2000)])
@pytest.mark.parametrize("is_first", [True, False])
def test_answers_together_are_those_of_each(taker, is_first, sizes, window):
    service, count = taker.service, 80  # long ones need more than the connection's window
    if not is_first:
        service.unary("Unary", b"fills the table of headers")
    window = max(window, sizes[0] // 2)
    service.client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: window})
    service.exchange()
    sids = taker.ask("Many", *[b"x"] * count)
    service.client.reset_stream(sids[1])
    service.exchange()
    bodies = [bytes([place]) * sizes[place > 50] for place in range(count)]
    service.engine.reply_many(taker.calls, bodies)
    service.exchange()
    del sids[1], bodies[1]
    assert [service.answers[sid].messages for sid in sids] == [[body] for body in bodies]
    assert {service.answers[sid].status for sid in sids} == {("0", "")}
    method = service.method("Many")
    assert method.handled[0] == method.msg_sent == count - 1 and not service.engine.streams
    assert service.engine.send_window == service.client.inbound_flow_control_window
