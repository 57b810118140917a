"""`petcd dns`, from the bytes of a query to those of the reply, and without a cluster."""

import asyncio
import errno
import os
import random
import socket
import subprocess
import sys
from contextlib import AsyncExitStack
from threading import Event

import dns.flags
import dns.message
import dns.opcode
import dns.query
import dns.rcode
import pytest

from petcd.cli import petcd_runner as program
from petcd.client.errors import ClientClosed, Unavailable
from petcd.tools.dns_server.listeners import Listeners
from petcd.tools.dns_server.mirror import Mirror, OutageTracker
from petcd.tools.dns_server.replies import QUERY_BYTES_MAX, Replies
from petcd.transport.event_loop import new_event_loop
from testkit.ports import free_port
from tests.support.dns.keys import SERVICES, answers_of, registered
from tests.support.tools.commands import run

FEW = [registered("few", f"10.0.0.{each}:80") for each in range(3)]
MANY = [registered("many", f"10.0.1.{each}:80") for each in range(100)]
NAME = "few.services.petcd.local"


@pytest.fixture(scope="module")
def replies():
    told: list[str] = []
    yield Replies(answers_of([*FEW, *MANY]), lambda: False, told.append)
    assert all(line.startswith("truncated many.") for line in told)


def asked(replies: Replies, query: dns.message.Message, *, is_udp: bool = True):
    reply = replies.reply(query.to_wire(), is_udp=is_udp)
    assert reply is not None
    return dns.message.from_wire(reply)


def test_an_oversized_query_is_not_parsed(replies: Replies) -> None:
    query = dns.message.make_query(NAME, "A").to_wire()
    reply = replies.reply(query + bytes(QUERY_BYTES_MAX), is_udp=False)
    assert reply is not None and dns.message.from_wire(reply).rcode() == dns.rcode.FORMERR


def test_addresses_rotate_round_robin_despite_interleaved_queries() -> None:
    replies = Replies(answers_of(FEW), lambda: False, pytest.fail)
    first = []
    for _ in range(12):
        reply = asked(replies, dns.message.make_query(NAME, "A"))
        asked(replies, dns.message.make_query(NAME, "AAAA"))
        assert reply.flags & dns.flags.AA
        first.append(reply.answer[0][0].to_text())
    assert {each: first.count(each) for each in first} == {f"10.0.0.{n}": 4 for n in range(3)}


def test_replies_keep_the_id_and_the_letter_case_of_the_query(replies: Replies) -> None:
    for name in (NAME, NAME.upper(), NAME):
        query = dns.message.make_query(name, "A")
        reply = asked(replies, query)
        assert query.is_response(reply)
        assert reply.question[0].name.to_text() == reply.answer[0].name.to_text() == f"{name}."


@pytest.mark.parametrize("kind", ["A", "SRV"])
@pytest.mark.parametrize(("payload", "size"), [(0, 512), (100, 512), (1232, 1232)])
def test_an_oversized_reply_is_truncated_over_udp_and_complete_over_tcp(
    replies: Replies, kind: str, payload: int, size: int
) -> None:
    query = dns.message.make_query("many.services.petcd.local", kind, payload=payload or None)
    wire = replies.reply(query.to_wire(), is_udp=True)
    assert wire is not None
    assert size - 50 < len(wire) <= size
    assert dns.message.from_wire(wire).flags & dns.flags.TC
    reply = asked(replies, query, is_udp=False)
    assert (reply.flags & dns.flags.TC, len(reply.answer[0])) == (0, 100)


def test_unsupported_queries_get_the_matching_rcode(replies: Replies) -> None:
    newer = dns.message.make_query(NAME, "A", use_edns=1)
    notify = dns.message.make_query(NAME, "A")
    notify.set_opcode(dns.opcode.STATUS)
    chaos = dns.message.make_query("version.bind", "TXT", "CH")
    none = dns.message.make_query(NAME, "A")
    none.question.clear()
    codes = [asked(replies, each).rcode() for each in (newer, notify, chaos, none)]
    wanted = [dns.rcode.BADVERS, dns.rcode.NOTIMP, dns.rcode.REFUSED, dns.rcode.FORMERR]
    assert codes == wanted


def test_any_packet_gets_a_valid_reply_or_is_ignored(replies: Replies) -> None:
    seed = int(os.environ.get("PETCD_SEED", "1"))
    chance = random.Random(seed)
    query = dns.message.make_query("_few._tcp.services.petcd.local", "SRV", payload=1232).to_wire()
    for _ in range(500):
        wire = bytearray(query[: chance.randrange(len(query) + 1)] or chance.randbytes(40))
        for _ in range(chance.randrange(4)):
            wire[chance.randrange(len(wire))] = chance.randrange(256)
        reply = replies.reply(bytes(wire), is_udp=chance.random() < 0.5)
        is_question = len(wire) >= 12 and not wire[2] & 0x80
        assert (reply is not None) is is_question, f"seed {seed}: {wire.hex()}"
        if reply is not None:
            assert reply[:2] == wire[:2], f"seed {seed}: {wire.hex()}"
            assert dns.message.from_wire(reply).flags & dns.flags.QR


def test_cached_records_are_served_for_a_limited_time_during_an_outage() -> None:
    now, told = [0.0], []
    outages = OutageTracker(60, told.append, lambda: now[0])
    replies = Replies(answers_of(FEW), outages.is_stale, told.append)
    query = dns.message.make_query(NAME, "A")
    codes = []
    for step in ("", "lost a", "lost b", "found a", "later", "lost b", "lost b", "found b"):
        what, _, prefix = step.partition(" ")
        if what == "lost":
            outages.lost(prefix, "nobody is there")
        elif what == "found":
            outages.found(prefix)
        now[0] += 60 if what == "later" else 1
        codes.append(dns.rcode.to_text(asked(replies, query).rcode()))
    assert codes == ["NOERROR"] * 4 + ["SERVFAIL"] * 3 + ["NOERROR"]
    assert told == [
        "cannot watch the keys, serving the last known records: nobody is there",
        "responding with SERVFAIL, because the outage exceeds --stale: nobody is there",
        "watching the keys again",
    ]


class OlderStore:
    """A fake client and cache whose every reload returns an older state."""

    def __init__(self) -> None:
        self.revision = 9
        self.error: Exception | None = None
        self.changes = self.reads = 0
        self.is_over = Event()

    def cache(self, prefix: str) -> OlderStore:
        return self

    def __enter__(self) -> None:
        self.reads += 1
        if self.reads == 4:
            self.is_over.set()
            raise ClientClosed()

    def __exit__(self, *_: object) -> None:
        self.revision -= 1

    def pairs(self) -> list:
        return FEW[: self.reads - 1]

    def changed(self, since: int, timeout: float) -> bool:
        return False

    def range(self, **_: object) -> OlderStore:
        page = OlderStore()
        page.revision = self.revision - 1
        return page


def test_keys_are_read_again_after_a_restore() -> None:
    taken, told = [], []
    store = OlderStore()
    mirror = Mirror(
        store,
        SERVICES,
        outages=OutageTracker(0, told.append),
        report=told.append,
        on_change=lambda changes, revision: taken.append((len(changes), revision)),
    )
    mirror.start()
    store.is_over.wait(10)
    mirror.stop()
    assert (taken, told) == ([(0, 9), (1, 8), (1, 7)], [])


@pytest.mark.parametrize("error", [Unavailable("no watch"), RuntimeError("no watch")])
def test_a_watch_that_fails_while_reads_work_is_an_outage(error: Exception) -> None:
    store, told = OlderStore(), []
    store.error = error
    outages = OutageTracker(0, told.append)
    mirror = Mirror(store, SERVICES, outages=outages, report=print, on_change=lambda *_: None)
    mirror.start()
    assert store.is_over.wait(30)
    mirror.stop()
    assert told[0].startswith("cannot watch the keys") and "no watch" in told[0]


def test_a_rejected_connection_is_reported() -> None:
    async def connect() -> str:
        told = asyncio.Queue()
        listeners = Listeners("127.0.0.1", free_port(), lambda *_, **__: None, told.put_nowait, 2)
        async with AsyncExitStack() as stack:
            await listeners.start()
            stack.push_async_callback(listeners.stop)
            for _ in range(3):
                stack.callback((await asyncio.open_connection(*listeners.address))[1].close)
            return await asyncio.wait_for(told.get(), 30)

    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        assert runner.run(connect()) == "rejecting TCP connections: 2 are already open"


def test_a_port_that_is_taken_over_udp_alone_is_reported_as_such() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        listeners = Listeners(*taken.getsockname(), lambda question, **_: None, print, 1)
        with asyncio.Runner(loop_factory=new_event_loop) as runner:
            with pytest.raises(OSError) as caught:
                runner.run(listeners.start())
            runner.run(listeners.stop())
    assert caught.value.errno == errno.EADDRINUSE


@pytest.mark.parametrize(
    ("flag", "complaint"),
    [
        ("--listen-addr=1053", "--listen-addr: address 1053: missing port in address"),
        ("--listen-addr=127.0.0.1:dns", "--listen-addr: 'dns' is not a port"),
        ("--domain=a..b", "'a..b' is not a valid DNS name: A DNS label is empty."),
        ("--stale=-1s", "--stale must not be negative"),
        ("--ttl=999999h", "--ttl must be at most 2147483647s"),
        ("web", "dns takes no arguments, only flags"),
    ],
)
def test_invalid_arguments_give_a_one_line_error(flag: str, complaint: str) -> None:
    ran = run(program, "dns", flag, "--endpoints=unix:/no/such/socket")
    assert (ran.code, ran.err) == (128, f"Error: {complaint}\n")


@pytest.mark.slow
def test_the_server_needs_fewer_file_descriptors_than_a_member(petcd_server) -> None:
    port = free_port()
    command = ["sh", "-c", 'ulimit -n 128 && exec "$@"', "sh", sys.executable]
    command += ["-m", "petcd.cli.petcd", "dns", f"--listen-addr=127.0.0.1:{port}"]
    command += [f"--endpoints={petcd_server.endpoint}", "--dial-timeout=1m", "--command-timeout=1m"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout.readline().startswith(b"Answering at")
            query = dns.message.make_query("skydns.local", "SOA")
            assert dns.query.tcp(query, "127.0.0.1", 60, port).answer
        finally:
            server.kill()
