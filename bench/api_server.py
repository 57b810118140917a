"""Simulates the requests that one Kubernetes API server sends to etcd.

Every write is a transaction that compares the key's mod revision, where 0 means that the key does
not exist. If the comparison fails, updates and deletes read the key instead. Lists are paginated,
with all pages at the revision of the first page. Watches cover a prefix, start at a given revision,
and request previous values.

Objects are not decoded, because decoding would dominate the measurement. They are counted by their
first bytes.
"""

import asyncio
import re
import time
from collections.abc import Generator, Iterator

from bench.h2load import LoadFailed
from petcd.wire.kv import (
    DeleteRangeRequest,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from petcd.wire.watch import WatchCreateRequest, WatchRequest
from testkit.connection import Connection, static_block
from testkit.requests import RANGE, TXN, WATCH, prefix_end

STANDING_PODS = 5_000  # ten pages
PAGE_LIMIT = 500
UPDATES = 3
EVENTS_PER_LEASE = 1_000
STALL_S = 20.0
POLL_S = 0.005

MARK = b"k8s\0"  # begins every object that is stored as protobuf
OBJECT = MARK.ljust(4_000, b"o")
PODS, EVENTS, LEASES = b"/registry/pods/", b"/registry/events/", b"/registry/leases/"
NODE = LEASES + b"kube-node-lease/node-1"
KINDS = [PODS, EVENTS, LEASES]
KINDS += [b"/registry/example.com/kind-%04d/" % number for number in range(997)]

VARINT = rb"[\x80-\xff]*[\x00-\x7f]"
SUCCEEDED = re.compile(  # a TxnResponse's header (cluster, member, revision, term), and `true`
    rb"\n.\x08%b\x10%b\x18(%b)\x20%b\x10\x01" % ((VARINT,) * 4), re.DOTALL
)
ABSENT = b"\0"  # the revision of a key that does not exist

# Yields transactions and is sent the revision that each made, as a varint.
Script = Generator[bytes, bytes]


# --- transactions ---


def only_at(revision: bytes, key: bytes) -> bytes:
    """The comparison that begins a transaction: the key was last written at this revision."""
    compare = b"\x10\x02\x1a%c%b\x30%b" % (len(key), key, revision)
    return b"\x0a%c%b" % (len(compare), compare)


def put(key: bytes, lease: int = 0) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=key, value=OBJECT, lease=lease))


def or_read(key: bytes, operation: RequestOp) -> bytes:
    """What follows the comparison of an update or a deletion."""
    read = RequestOp(request_range=RangeRequest(key=key))
    return TxnRequest(success=[operation], failure=[read]).encode()


def pod_key(number: int) -> bytes:
    return PODS + b"default/pod-%08d" % number


def event_key(number: int) -> bytes:
    return EVENTS + b"default/pod-%08d" % number


# Encoded once; each pod puts its own key in the place of this one's.
ANY_POD, ANY_EVENT = pod_key(0), event_key(0)
CREATE = TxnRequest(success=[put(ANY_POD)]).encode()
UPDATE = or_read(ANY_POD, put(ANY_POD))
DELETE = or_read(ANY_POD, RequestOp(request_delete_range=DeleteRangeRequest(key=ANY_POD)))


def standing_pods(numbers: Iterator[int]) -> Script:
    for key in map(pod_key, numbers):
        yield only_at(ABSENT, key) + CREATE.replace(ANY_POD, key)


def create_event(lease: int) -> bytes:
    return TxnRequest(success=[put(ANY_EVENT, lease)]).encode()


def short_lived_pods(numbers: Iterator[int], create_events: list[bytes]) -> Script:
    """Pods one after the other, and an event about each, written as its lease's entry says."""
    for number in numbers:
        key, event = pod_key(STANDING_PODS + number), event_key(number)
        revision = yield only_at(ABSENT, key) + CREATE.replace(ANY_POD, key)
        for _ in range(UPDATES):
            revision = yield only_at(revision, key) + UPDATE.replace(ANY_POD, key)
        create = create_events[number // EVENTS_PER_LEASE]
        yield only_at(ABSENT, event) + create.replace(ANY_EVENT, event)
        yield only_at(revision, key) + DELETE.replace(ANY_POD, key)


# --- the server ---


class ApiServer:
    """One connection with its watches, writes and lists."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.block = static_block(TXN)
        self.write_times: list[float] = []
        self.page_times: list[float] = []
        self.objects_seen = 0  # in watch events, previous ones too
        self.node_seen = asyncio.Event()

    async def watch(self, revision: int) -> None:
        """Watches every kind from this revision on; returns when the server has all watches."""
        answers = 0
        created = asyncio.Event()

        def on_message(message: bytes) -> None:
            nonlocal answers
            if answers < len(KINDS):
                answers += 1
                if answers == len(KINDS):
                    created.set()
                return
            self.objects_seen += message.count(MARK)
            if NODE in message:
                self.node_seen.set()

        stream = self.connection.open_stream(WATCH, on_message, lambda status, reply: None)
        for prefix in KINDS:
            stream.send(watch_create(prefix, revision))
        async with asyncio.timeout(STALL_S):
            await created.wait()

    def write(self, script: Script) -> asyncio.Future[None]:
        """Send the script's transactions, each after the response to the previous one."""
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def send(revision: bytes | None) -> None:
            try:
                body = next(script) if revision is None else script.send(revision)
            except StopIteration:
                ended.set_result(None)
                return
            begin = time.perf_counter()

            def done(status: int, reply: bytes) -> None:
                self.write_times.append(time.perf_counter() - begin)
                if answer := SUCCEEDED.match(reply):
                    send(answer[1])
                else:
                    why = (
                        f"grpc-status {status}"
                        if status
                        else "a transaction found an unexpected revision"
                    )
                    ended.set_exception(LoadFailed(f"a write failed: {why}"))

            self.connection.send_request(self.block, body, done)

        send(None)
        self.connection.flush()
        return ended

    async def has_seen(self, objects: int) -> None:
        """Wait until the watch events have delivered the given number of objects."""
        begin = time.perf_counter()
        while self.objects_seen < objects and time.perf_counter() - begin < STALL_S:
            await asyncio.sleep(POLL_S)
        if self.objects_seen != objects:
            raise LoadFailed(f"watches brought {self.objects_seen} objects, not {objects}")

    async def list_pods(self) -> None:
        """All pods, page by page, at the revision of the first page."""
        key, revision, expected, listed = PODS, 0, 0, 0
        while key:
            begin = time.perf_counter()
            reply = await self.connection.call(RANGE, page(key, revision))
            self.page_times.append(time.perf_counter() - begin)
            objects = reply.count(MARK)
            if not objects:
                raise LoadFailed("a list request returned an empty page of pods")
            answer = without_objects(reply)
            if answer.more and objects != PAGE_LIMIT:
                raise LoadFailed(f"a page of {objects} pods")
            if not revision:
                assert answer.header is not None
                revision, expected = answer.header.revision, answer.count
            listed += objects
            key = last_pod(reply) + b"\0" if answer.more else b""
        if listed != expected or listed < STANDING_PODS:
            raise LoadFailed(f"a list of {listed} pods, {expected} were announced")


def watch_create(prefix: bytes, revision: int) -> bytes:
    create = WatchCreateRequest(
        key=prefix,
        range_end=prefix_end(prefix),
        start_revision=revision,
        progress_notify=True,
        prev_kv=True,
    )
    return WatchRequest(create_request=create).encode()


def page(key: bytes, revision: int) -> bytes:
    end = prefix_end(PODS)
    return RangeRequest(key=key, range_end=end, limit=PAGE_LIMIT, revision=revision).encode()


def last_pod(reply: bytes) -> bytes:
    begin = reply.rindex(PODS)
    return reply[begin : begin + len(ANY_POD)]


def without_objects(reply: bytes) -> RangeResponse:
    """The other fields of a page, which may come before its objects, after them, or both."""
    first = reply.index(PODS) - 5  # an object begins with a tag, its length in two bytes,
    behind = reply.rindex(OBJECT) + len(OBJECT)  # the key's tag and length; it ends with the value
    return RangeResponse.decode(reply[:first] + reply[behind:])
