"""Watches of random clients joined on streams to a member that are lost now and then.

The member is petcd's own hub of watches over a store in memory. Whatever happens on the way, each
watch of a client gets every event that it asked for, once and in order.
"""

from collections import deque
from random import Random

import pytest

from petcd.core.mvcc.store import Store
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.proxy.grpc.shared_watches import NO_WATCH_ID, SharedWatches
from petcd.proxy.grpc.watch_clients import QUEUED_BYTES_MAX, REASON_DUPLICATE_ID, WatchClient
from petcd.storage.memory import MemoryBackend
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import DeleteRangeRequest, PutRequest, RequestOp, TxnRequest
from petcd.wire.watch import (
    FilterType,
    WatchCancelRequest,
    WatchCreateRequest,
    WatchProgressRequest,
    WatchRequest,
    WatchResponse,
)

KEYS = (b"a", b"ab", b"b")
RANGES = ((b"a", b""), (b"a", b"b"), (b"", b"\0"), (b"b", b"\0"))


class Link:
    """The stream to a member, whose messages are under way until they are carried over."""

    def __init__(self):
        self.store = Store(MemoryBackend(), None)
        for _ in self.store.load():
            pass
        self.hub = WatchHub(self.store, self.header, lambda: None)
        self.shared = SharedWatches(self.ask, None)
        self.happened = []
        self.open()

    def header(self, revision):
        return ResponseHeader(revision=revision, raft_term=1).encode()

    def open(self):
        self.requests, self.responses = deque(), deque()
        self.stream = self.hub.open(self)
        self.shared.opened()

    def lose(self):
        self.stream.close()
        self.shared.lost()
        self.open()

    def ask(self, message):
        self.requests.append(message)

    def write(self, *operations):
        ops = [
            RequestOp(request_put=PutRequest(key=key, value=value))
            if value
            else RequestOp(request_delete_range=DeleteRangeRequest(key=key))
            for key, value in operations
        ]
        self.store.txn(TxnRequest(success=ops))
        changes = self.store.take_changes()
        self.happened += [(change.revision, change.kind, change.key) for change in changes]
        self.hub.notify(changes)

    def carry(self, most=1_000_000):
        """Bring messages over, in both directions."""
        while most:
            most -= 1
            is_behind = self.hub.catch_up_step()
            if not (self.requests or self.responses or is_behind):
                return
            if self.requests:
                self.stream.receive(WatchRequest.decode(self.requests.popleft()))
            if self.responses:
                self.shared.received(self.responses.popleft())

    # the member's way out
    def ready(self):
        return True

    def send_many(self, responses):
        self.responses.extend(responses)

    def preview(self, events):
        return False

    def begin(self, head, events_bytes):
        self.begun, self.size = head, len(head) + events_bytes

    def send_part(self, events):
        self.begun += events
        if len(self.begun) == self.size:
            self.responses.append(self.begun)


class Taker:
    """A client's call; `queued_bytes` are what it has not taken."""

    def __init__(self, link, fragment_bytes_max=1 << 20):
        self.queued_bytes = 0
        self.responses = []
        self.asked = deque()
        self.watches = {}
        self.peer = "client"
        self.revision = 0
        self.client = WatchClient(self, link.shared, fragment_bytes_max, self.saw)

    def saw(self, peer, revision):
        assert peer == self.peer
        self.revision = max(self.revision, revision)

    def send(self, message):
        response = WatchResponse.decode(message)
        self.responses.append(response)
        if response.created:
            request = self.asked.popleft()
            if not response.canceled:
                self.watches[response.watch_id] = Watched(request, response.header.revision)
        elif response.events:
            self.watches[response.watch_id].take(response)
        elif response.canceled:
            self.watches[response.watch_id].is_cancelled = True

    def ask(self, **request):
        self.on_message(WatchRequest(**request).encode())

    def create(self, **request):
        create = WatchCreateRequest(**request)
        self.asked.append(create)
        self.ask(create_request=create)

    def cancel(self, watch_id):
        self.ask(cancel_request=WatchCancelRequest(watch_id=watch_id))


class Watched:
    """One watch: what was asked for, and what came."""

    def __init__(self, request, revision):
        self.request = request
        self.start = request.start_revision or revision + 1
        self.came = []
        self.is_cancelled = False

    def take(self, response):
        assert not self.is_cancelled
        self.came += [(e.kv.mod_revision, int(e.type), e.kv.key) for e in response.events]

    def wants(self, change):
        revision, kind, key = change
        first, end = self.request.key or b"\0", self.request.range_end
        if revision < self.start or kind in self.request.filters:
            return False
        return key == first if not end else first <= key and (end == b"\0" or key < end)

    def check(self, happened):
        selection = [change for change in happened if self.wants(change)]
        if self.is_cancelled:
            selection = selection[: len(self.came)]
        assert self.came == selection


def wander(seed):
    """Clients that come, go and stop reading, on a stream that is lost now and then."""
    random = Random(seed)
    link = Link()
    takers = [Taker(link) for _ in range(4)]
    for _ in range(300):
        taker = random.choice(takers)
        randrange = random.random()
        if randrange < 0.35:
            keys = random.sample(KEYS, random.randint(1, 2))
            link.write(*((key, random.choice((b"", b"v"))) for key in keys))
        elif randrange < 0.5:
            key, end = random.choice(RANGES)
            start = random.choice((0, 0, random.randint(1, link.store.revision + 3)))
            filters = random.choice(([], [], [FilterType.NOPUT]))
            taker.create(key=key, range_end=end, start_revision=start, filters=filters)
        elif randrange < 0.8:
            link.carry(random.randint(1, 6))
        elif randrange < 0.83:
            link.lose()
        elif randrange < 0.88 and taker.watches:
            taker.cancel(random.choice(list(taker.watches)))
        elif randrange < 0.94:
            taker.queued_bytes = QUEUED_BYTES_MAX
        else:
            taker.queued_bytes = 0
            taker.on_drain()
    return link, takers


@pytest.mark.parametrize("seed", range(4))
def test_every_watch_gets_every_event_once(seed):
    link, takers = wander(seed)
    for taker in takers:
        taker.queued_bytes = 0
        taker.on_drain()
    link.carry()
    watches = [watched for taker in takers for watched in taker.watches.values()]
    for watched in watches:
        watched.check(link.happened)
    assert not any(taker.asked for taker in takers)
    for _ in range(2):
        link.hub.progress_tick()
        link.carry()
    assert len(link.shared) <= 2 * len(RANGES) < len(watches)


def test_a_watch_made_while_its_client_catches_up_gets_events_once():
    link = Link()
    taker = Taker(link)
    taker.create(key=b"a")
    link.carry()
    taker.queued_bytes = QUEUED_BYTES_MAX
    link.write((b"a", b"v"))
    link.carry()
    taker.queued_bytes = QUEUED_BYTES_MAX // 2
    taker.create(key=b"b")
    link.carry()
    taker.queued_bytes = 0
    taker.on_drain()
    link.write((b"a", b"v"), (b"b", b"v"))
    link.carry()
    for watched in taker.watches.values():
        watched.check(link.happened)


def test_watch_ids_and_rejections_match_those_of_a_member():
    link = Link()
    taker = Taker(link)
    taker.create(key=b"a")
    taker.create(key=b"b", watch_id=1)
    taker.create(key=b"b", watch_id=1)
    taker.create(key=b"b", range_end=b"a")
    taker.create(key=b"b")
    link.carry()
    assert [response.watch_id for response in taker.responses] == [
        0,
        1,
        NO_WATCH_ID,
        NO_WATCH_ID,
        2,
    ]
    reasons = [response.cancel_reason for response in taker.responses[2:4]]
    assert reasons == [REASON_DUPLICATE_ID, "mvcc: watcher range is empty"]


def test_a_compacted_watch_is_canceled_with_the_compact_revision():
    link = Link()
    taker = Taker(link)
    for _ in range(3):
        link.write((b"a", b"v"))
    link.store.compact(3)
    taker.create(key=b"a", start_revision=1)
    link.carry()
    created, ended = taker.responses
    assert created.created and (ended.canceled, ended.compact_revision) == (True, 3)
    taker.on_drain()
    taker.cancel(0)
    link.carry()
    assert [response.canceled for response in taker.responses] == [False, True, True]


def test_progress_is_sent_after_all_earlier_events():
    link = Link()
    taker, other = Taker(link), Taker(link)
    for each in (taker, other):
        each.create(key=b"a")
    link.carry()
    link.write((b"a", b"v"))
    taker.ask(progress_request=WatchProgressRequest())
    link.carry()
    events, progress = taker.responses[1:]
    assert events.events and taker.revision == 2
    assert (progress.watch_id, progress.header.revision) == (NO_WATCH_ID, 2)
    assert len(other.responses) == 2


def test_a_large_response_is_fragmented_on_request():
    link = Link()
    whole, pieces = Taker(link), Taker(link, fragment_bytes_max=40)
    whole.create(key=b"a", range_end=b"\0")
    pieces.create(key=b"a", range_end=b"\0", fragment=True)
    link.carry()
    link.write(*((key, b"v" * 20) for key in KEYS))
    link.carry()
    assert [len(response.events) for response in whole.responses] == [0, 3]
    assert [(len(each.events), each.fragment) for each in pieces.responses[1:]] == [
        (1, True),
        (1, True),
        (1, False),
    ]


def test_a_watch_on_a_future_revision_does_not_block_progress_of_other_clients():
    link = Link()
    taker, waiting, left = Taker(link), Taker(link), Taker(link)
    taker.create(key=b"a")
    waiting.create(key=b"b", start_revision=4)
    waiting.create(key=b"b", range_end=b"c", start_revision=2)
    for _ in range(3):
        left.ask(progress_request=WatchProgressRequest())
    assert len(link.shared._progress_callbacks) == 1
    left.client.close()
    assert not link.shared._progress_callbacks
    link.carry()
    taker.ask(progress_request=WatchProgressRequest())
    link.carry()
    assert taker.responses[-1].watch_id == NO_WATCH_ID
    for _ in range(4):
        link.write((b"b", b"v"))
        link.carry()
    for watched in waiting.watches.values():
        watched.check(link.happened)
    assert [len(watched.came) for watched in waiting.watches.values()] == [2, 4]


def test_a_watch_misses_nothing_when_its_revision_comes_while_it_is_created():
    link = Link()
    taker = Taker(link)
    taker.create(key=b"a", start_revision=3)
    link.carry(1)
    for _ in range(4):
        link.write((b"a", b"v"))
    link.carry()
    taker.watches[0].check(link.happened)
    assert len(taker.watches[0].came) == 3


def test_a_watch_that_is_cancelled_before_it_is_created_ends():
    link = Link()
    taker = Taker(link)
    taker.create(key=b"a", watch_id=7)
    taker.cancel(7)
    taker.create(key=b"a", watch_id=7)
    link.carry()
    link.write((b"a", b"v"))
    link.carry()
    assert [(response.created, response.canceled) for response in taker.responses] == [
        (True, False),
        (False, True),
        (True, False),
        (False, False),
    ]
    assert len(link.shared) == 1


def test_a_shared_watch_resumes_from_the_revision_of_its_clients():
    link = Link()
    first, second = Taker(link), Taker(link)
    first.create(key=b"a")
    link.carry()
    for _ in range(3):
        link.write((b"b", b"v"))
    second.create(key=b"a")
    link.carry()
    assert len(link.shared) == 1
    first.cancel(0)
    link.store.compact(4)
    link.lose()
    link.carry()
    link.write((b"a", b"v"))
    link.carry()
    assert [response.canceled for response in second.responses] == [False, False]
