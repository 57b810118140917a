"""The simulated network: order, loss, duplicates, partitions, snapshots and short requests."""

from dataclasses import replace
from random import Random
from typing import Any

import pytest

from petcd.core.raft.types import Entry, EntryType, Message, MessageType
from petcd.server.peers.rafthttp.stream_kind import MESSAGE
from petcd.server.peers.rafthttp.stream_reader import DIAL_EVERY_S
from sim.loop import Process, Schedule
from sim.network import Delivery, LinkQuality, Port, Wires, is_refused

pytestmark = pytest.mark.slow


class Inbox:
    """Records all peer events."""

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.lost: list[int] = []
        self.refusals: list[int] = []
        self.snapshots: list[Any] = []
        self.sent: list[tuple[int, bool]] = []
        self.removed: set[int] = set()

    def received(self, message: Message) -> None:
        self.messages.append(message)

    def unreachable(self, member_id: int) -> None:
        self.lost.append(member_id)

    def refused(self, member_id: int) -> None:
        self.refusals.append(member_id)

    def snapshot_sent(self, member_id: int, ok: bool) -> None:
        self.sent.append((member_id, ok))

    def snapshot_received(self, message: Message, snapshot: Any) -> None:
        self.snapshots.append(snapshot)

    def is_removed(self, member_id: int) -> bool:
        return member_id in self.removed


class Pair:
    """Members 1 and 2."""

    def __init__(self) -> None:
        self.schedule = Schedule()
        self.wires = Wires(Random(1))
        self.inboxes = {1: Inbox(), 2: Inbox()}
        self.ports = {}
        for number in (1, 2):
            port = self.ports[number] = Port(self.wires, number, Process(self.schedule, number))
            port.events = self.inboxes[number]
            port.add(3 - number, ("http://x",))

    def send(self, count: int) -> list[int]:
        """Send numbered heartbeats from 1 to 2; the numbers that arrived, in order."""
        for number in range(count):
            self.ports[1].send([Message(MessageType.HEARTBEAT, 2, 1, commit=number)])
            self.schedule.run(self.schedule.now_s + 0.0001)
        self.schedule.run(self.schedule.now_s + 5.0)
        return [message.commit for message in self.inboxes[2].messages]


@pytest.fixture
def pair() -> Pair:
    return Pair()


def test_without_faults_all_messages_arrive_in_order(pair: Pair) -> None:
    assert pair.send(100) == list(range(100))


def test_a_link_may_reorder(pair: Pair) -> None:
    pair.wires.quality = LinkQuality(jitter_s=0.1, reordered=True)
    arrived = pair.send(100)
    assert arrived != sorted(arrived) and sorted(arrived) == list(range(100))


def test_a_link_may_drop_and_duplicate_messages(pair: Pair) -> None:
    pair.wires.quality = LinkQuality(lost=0.3, doubled=0.3)
    arrived = pair.send(200)
    assert 100 < len(set(arrived)) < 180
    assert len(arrived) > len(set(arrived))


def test_a_partitioned_link_blocks_only_one_direction(pair: Pair) -> None:
    pair.wires.cut_links({(1, 2)}, 0.0)
    assert pair.send(3) == []
    pair.ports[2].send([Message(MessageType.HEARTBEAT, 1, 2)])
    pair.schedule.run(pair.schedule.now_s + 1.0)
    assert len(pair.inboxes[1].messages) == 1
    assert pair.ports[1].active_since_s(2) is None
    pair.wires.cut_links(set(), pair.schedule.now_s)
    assert pair.ports[1].active_since_s(2) == pytest.approx(pair.schedule.now_s)


def test_a_peer_that_does_not_run_is_reported(pair: Pair) -> None:
    pair.ports[2].close()
    pair.send(1)
    assert pair.inboxes[1].lost == [2]


def test_messages_in_flight_are_lost_when_the_receiver_exits(pair: Pair) -> None:
    pair.ports[1].send([Message(MessageType.HEARTBEAT, 2, 1)])
    pair.ports[2].process.end()
    pair.schedule.run(1.0)
    assert pair.inboxes[2].messages == []


def test_a_second_copy_shares_nothing_with_the_first(pair: Pair) -> None:
    pair.wires.quality = LinkQuality(doubled=1.0)
    message = Message(MessageType.APP, 2, 1, entries=[Entry(EntryType.NORMAL, 1, 1, b"data")])
    pair.ports[1].send([message])
    pair.schedule.run(1.0)
    one, other = pair.inboxes[2].messages
    assert one == other == message
    assert one is not other and one.entries is not other.entries
    assert one.entries[0] is not other.entries[0]


def test_some_messages_go_through_their_encoding(pair: Pair) -> None:
    pair.wires.encode = lambda message: b"%d" % message.commit
    pair.wires.decode = lambda data: Message(MessageType.HEARTBEAT, 2, 1, commit=1000 + int(data))
    arrived = pair.send(100)
    assert 3 < sum(commit >= 1000 for commit in arrived) < 20


def test_messages_from_a_removed_member_are_ignored(pair: Pair) -> None:
    pair.inboxes[2].removed.add(1)
    assert pair.send(3) == []


def test_an_unknown_member_is_reachable_after_it_has_sent_a_message(pair: Pair) -> None:
    """For example, a member that was added during this member's downtime and is now the leader."""
    pair.ports[2].remove(1)
    answer = Message(MessageType.HEARTBEAT_RESP, 1, 2)
    pair.ports[2].send([answer])
    pair.schedule.run(1.0)
    assert pair.inboxes[2].lost == [1] and not pair.inboxes[1].messages
    pair.send(1)
    pair.ports[2].send([answer])
    pair.schedule.run(pair.schedule.now_s + 1.0)
    assert pair.inboxes[2].lost == [1] and len(pair.inboxes[1].messages) == 1


def test_a_snapshot_arrives_or_its_sender_is_notified_of_the_failure(pair: Pair) -> None:
    snapshot = object()
    message = Message(MessageType.SNAP, 2, 1)
    pair.ports[1].send_snapshot(message, snapshot, 1_000_000)
    pair.schedule.run(2.0)
    assert pair.inboxes[2].snapshots == [snapshot] and pair.inboxes[1].sent == [(2, True)]
    pair.wires.cut_links({(1, 2)}, 2.0)
    pair.ports[1].send_snapshot(message, snapshot, 1_000_000)
    pair.schedule.run(4.0)
    assert pair.inboxes[2].snapshots == [snapshot] and pair.inboxes[1].sent[1] == (2, False)


def test_a_short_request_gets_a_response_or_times_out(pair: Pair) -> None:
    pair.ports[2].answer = lambda target, body, respond: respond(200, target.encode() + body)
    answers: list[tuple[int, bytes]] = []

    def ask() -> None:
        pair.ports[1].ask(2, "/x", b"y", 1.0, lambda status, body: answers.append((status, body)))

    ask()
    pair.schedule.run(2.0)
    pair.wires.cut_links({(2, 1)}, 2.0)
    ask()
    pair.schedule.run(4.0)
    assert answers == [(200, b"/xy"), (0, b"")]


def test_an_undecodable_message_closes_the_connection_until_the_next_dial(pair: Pair) -> None:
    pair.wires.quality = LinkQuality(garbled=0.02)
    arrived = pair.send(3000)
    assert pair.wires.resets > 3
    lost = [number for number in range(3000) if number not in set(arrived)]
    runs = [number for number in lost if number - 1 not in lost]
    assert arrived == sorted(arrived)
    # A message is sent every 0.1 ms, and none arrives until the next dial.
    least = DIAL_EVERY_S / 0.0001 - 1
    assert all(set(range(run, min(3000, int(run + least)))) <= set(lost) for run in runs)
    assert pair.wires.connected_since_s(1, 2) is not None


def test_a_reader_may_reject_a_corrupt_message_but_not_fail_otherwise(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    entries = [Entry(EntryType.NORMAL, 3, 8, b"data")]
    heartbeat = Message(MessageType.HEARTBEAT, 2, 1, term=3, commit=9)
    append = Message(MessageType.APP, 2, 1, 3, 3, 7, entries, 7)
    for message in (heartbeat, append):
        told = [is_refused(message, Random(seed)) for seed in range(500)]
        assert 250 < sum(told) < 500

    class Careless:
        def __init__(self, local_id: int, remote_id: int) -> None:
            """Accept the arguments of a stream reader."""

        def feed(self, data: bytes) -> list[Message]:
            raise IndexError("a byte that is not there")

    monkeypatch.setattr("sim.network.MESSAGE", replace(MESSAGE, reader=Careless))
    with pytest.raises(IndexError):
        is_refused(heartbeat, Random(1))


def keep_everything(pair: Pair) -> list[Delivery]:
    kept: list[Delivery] = []
    pair.wires.keep = lambda kind, receiver_id, deliver: kept.append(deliver) is None
    return kept


def restart(pair: Pair, number: int) -> Port:
    pair.ports[number].process.end()
    port = pair.ports[number] = Port(pair.wires, number, Process(pair.schedule, number))
    port.events = pair.inboxes[number]
    return port


def test_a_kept_message_and_snapshot_survive_restarts_of_both_members(pair: Pair) -> None:
    kept = keep_everything(pair)
    pair.ports[1].send_snapshot(Message(MessageType.SNAP, 2, 1), "rows", 1)
    assert pair.send(1) == [] and pair.inboxes[2].snapshots == []
    restart(pair, 1)
    receiver = restart(pair, 2)
    for deliver in 2 * kept:
        deliver(receiver)
    assert len(pair.inboxes[2].messages) == 2 and pair.inboxes[2].snapshots == ["rows", "rows"]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_kept_response_reaches_only_its_own_request_once(pair: Pair, restarts: bool) -> None:
    kept, responses = keep_everything(pair), []
    pair.ports[2].answer = lambda target, body, respond: respond(200, body)
    pair.ports[1].ask(2, "/leases", b"7", 1.0, lambda *response: responses.append(response))
    kept.pop()(pair.ports[2])
    caller = restart(pair, 1) if restarts else pair.ports[1]
    for deliver in 2 * kept:
        deliver(caller)
    assert responses == ([] if restarts else [(200, b"7")])


def test_only_the_duplicate_proposals_that_a_member_cannot_detect_are_dropped(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("petcd.server.cycle.mailbox.FORWARDED_MAX", 2)

    def arriving(port: Port, *payloads: bytes) -> list[bytes]:
        pair.inboxes[2].messages.clear()
        for data in payloads:
            port.deliver(Message(MessageType.PROP, 2, 1, entries=[Entry(data=data)]))
        return [message.entries[0].data for message in pair.inboxes[2].messages]

    assert arriving(pair.ports[2], b"a", b"b", b"a") == [b"a", b"b", b"a"]
    assert arriving(pair.ports[2], b"c", b"a", b"b") == [b"c", b"b"]
    assert arriving(restart(pair, 2), b"c", b"d") == [b"d"]
