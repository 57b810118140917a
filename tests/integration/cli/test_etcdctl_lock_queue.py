"""etcdctl's lock waiter and election observer, against members that fail or compact."""

import pytest

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.errors import NO_LEADER
from petcd.tools.lock_queue import Waiter, WaiterKeyLost, keep_lease, observe
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, EventType, KeyValue, RangeResponse, ResponseOp, TxnResponse
from petcd.wire.watch import WatchRequest, WatchResponse
from tests.integration.client.test_renewer import lease_server


def test_a_lease_is_kept_over_the_loss_of_the_leader(serve) -> None:
    asked: list[bytes] = []
    answer = lease_server((14, NO_LEADER), 0)

    def handler(call) -> None:
        answer(call)
        reply = call.on_message
        call.on_message = lambda body: (asked.append(body), reply(body))

    server = serve().stream(methods.LEASE_KEEP_ALIVE, handler).start()
    channel = Channel(endpoints=[server.endpoint])
    keep_lease(channel, 7)
    channel.close()
    assert len(asked) == 2


class Election:
    """A member with the history of one key, which it sends in one response."""

    def __init__(self, *history: Event) -> None:
        self.history = list(history)
        self.revision = 1
        """Up to which reads see it; a watch lets everything happen."""
        self.ends: list[tuple[int, str]] = []
        """How the next streams end before anything is sent."""

    def read(self, call, body: bytes) -> None:
        past = [event for event in self.history if event.kv.mod_revision <= self.revision]
        there = past and past[-1].type != EventType.DELETE
        header = ResponseHeader(revision=self.revision)
        call.reply(RangeResponse(header=header, kvs=[past[-1].kv] if there else []).encode())

    def watch(self, call) -> None:
        def on_message(body: bytes) -> None:
            request = WatchRequest.decode(body).create_request
            if request is None:
                return
            if self.ends:
                call.finish(*self.ends.pop())
                return
            self.revision = self.history[-1].kv.mod_revision
            header = ResponseHeader(revision=self.revision)
            call.send(WatchResponse(header=header, created=True).encode())
            events = [e for e in self.history if e.kv.mod_revision >= request.start_revision]
            call.send(WatchResponse(header=header, events=events).encode())

        call.on_message = on_message


def event(revision: int, value: bytes = b"") -> Event:
    kind = EventType.PUT if value else EventType.DELETE
    return Event(type=kind, kv=KeyValue(key=b"name/1", value=value, mod_revision=revision))


def test_events_in_the_same_response_as_the_first_leader_are_observed(serve) -> None:
    member = Election(event(2, b"a"), event(3, b"b"), event(4), event(5, b"c"))
    server = serve().unary(methods.RANGE, member.read).stream(methods.WATCH, member.watch).start()
    channel = Channel(endpoints=[server.endpoint])
    leaders = observe(channel, b"name")
    assert [next(leaders).kvs[0].value for _ in range(3)] == [b"a", b"b", b"c"]
    leaders.close()
    channel.close()


def test_leaders_are_shown_over_the_loss_of_the_clusters_leader(serve) -> None:
    member = Election(event(2, b"a"))
    member.ends.append((14, NO_LEADER))
    server = serve().unary(methods.RANGE, member.read).stream(methods.WATCH, member.watch).start()
    channel = Channel(endpoints=[server.endpoint])
    leaders = observe(channel, b"name")
    assert next(leaders).kvs[0].value == b"a"
    leaders.close()
    channel.close()


def ahead(revision: int, *keys: bytes, is_queued: bool = True) -> TxnResponse:
    older = ResponseOp(response_range=RangeResponse(kvs=[KeyValue(key=key) for key in keys]))
    header = ResponseHeader(revision=revision)
    return TxnResponse(header=header, succeeded=is_queued, responses=[older] * is_queued)


def acquire(serve, *checks: TxnResponse) -> int:
    """Join at revision 5 on a member that cancels every watch as compacted."""
    responses = [TxnResponse(header=ResponseHeader(revision=5), succeeded=True), *checks]

    def watch(call) -> None:
        call.on_message = lambda body: (
            call.send(WatchResponse(created=True).encode()),
            call.send(WatchResponse(canceled=True, compact_revision=9).encode()),
        )

    server = serve().stream(methods.WATCH, watch)
    server.unary(methods.TXN, lambda call, body: call.reply(responses.pop(0).encode()))
    channel = Channel(endpoints=[server.start().endpoint])
    waiter = Waiter(channel, b"name", 5)
    try:
        waiter.acquire()
    finally:
        channel.close()
        assert not responses
    return waiter.revision


def test_a_free_lock_is_acquired_at_the_revision_of_the_waiters_key(serve) -> None:
    assert acquire(serve, ahead(6)) == 5


def test_a_waiter_checks_the_queue_again_after_a_compaction(serve) -> None:
    assert acquire(serve, ahead(6, b"name/4"), ahead(9)) == 9


def test_a_waiter_whose_key_was_deleted_does_not_get_the_lock(serve) -> None:
    with pytest.raises(WaiterKeyLost):
        acquire(serve, ahead(6, b"name/4"), ahead(9, is_queued=False))
