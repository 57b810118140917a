"""Automatic leadership transfers, in a cluster of engines with simulated time."""

from dataclasses import replace

import pytest

from petcd.core.cluster import format_id
from petcd.core.raft.kinds import MessageType
from petcd.server.autopilot import leader_choice
from petcd.wire.maintenance import AlarmType
from petcd.wire.member_report import REPORT_PATH, ReportRequest, Section
from tests.support.members.in_memory_cluster import Cluster
from tests.support.members.operations import change

HOLD_DOWN_S = 20.0


class Lines(list):
    def _write(self, message, **fields):
        self.append((message, fields))

    debug = info = warn = error = fatal = _write

    def of(self, message):
        return [fields for text, fields in self if text == message]


class Piloted(Cluster):
    """Members a, b, c and so on, with the given priorities."""

    def __init__(self, *priorities):
        self._priorities = dict(zip("abcde", priorities, strict=False))
        self.lines = Lines()
        self.polls = 0
        super().__init__(list(self._priorities), "/data", leader_hold_down_s=HOLD_DOWN_S)
        ask = self.net.ask

        def count(sender, member_id, target, body, done):
            if target == REPORT_PATH:
                self.polls += ReportRequest.decode(body).sections == Section.LEADERSHIP
            ask(sender, member_id, target, body, done)

        self.net.ask = count
        self.run_until(self.leader)
        self.run(5)

    def start(self, name):
        self.log, node = self.lines, self[name]
        node.config = replace(node.config, leader_priority=self._priorities[name])
        node.start()

    @property
    def term(self):
        return max(node.member.term for node in self.nodes.values())

    def work(self, duration_s, every_s=0.1, until=lambda: False):
        """Send a put and a read to each running member at intervals. Return their outcomes."""
        outcomes, end_s = [], self.loop.now_s + duration_s
        while self.loop.now_s < end_s and not until():
            for name, node in self.nodes.items():
                if node.running and node.published:
                    outcomes += [self.put(name, b"k", b"v"), self.read(name, b"k")]
            self.run(every_s)
        return outcomes

    def move(self, to):
        change(self[self.leader()].engine, "move_leader", self[to].id)
        self.run_until(lambda: self.leader() == to)

    def crash_leader(self):
        """Kill the leader, wait for an election, and restart the killed member."""
        name = self.leader()
        self.stop(name)
        self.run_until(self.leader)
        self.run(0.3)
        self.start(name)

    def seconds_until_leading(self, name, limit_s):
        began_s = self.loop.now_s
        self.run_until(lambda: self.leader() == name, limit_s)
        return self.loop.now_s - began_s

    def reasons_to_stay(self):
        return [fields["reason"] for fields in self.lines.of("keeping leadership")]


def have_succeeded(outcomes):
    return outcomes and all(one and not isinstance(one[0], Exception) for one in outcomes)


def wal_bytes(cluster):
    return [node.wal.bytes_written for node in cluster.nodes.values()]


# -- slow disks ------------------------------------------------------------------------------------


@pytest.mark.parametrize("sync_s", [0.12, 0.2, 0.3])
def test_a_leader_with_a_slow_disk_steps_down_once_and_no_request_fails(sync_s):
    cluster = Piloted(1, 1, 1)
    slow, term = cluster.leader(), cluster.term
    cluster[slow].slow_sync_s = sync_s
    outcomes = cluster.work(4, every_s=0.05)
    assert cluster.leader() not in (slow, None)
    cluster.run(10)
    assert cluster.term == term + 1 and have_succeeded(outcomes)
    (line,) = cluster.lines.of("transferring leadership automatically")
    assert line == {
        "action": "leave-slow-disk",
        "reason": "the leader's disk is much slower",
        "transferee_member_id": format_id(cluster[cluster.leader()].id),
        "local_sync": f"{sync_s:.3f}s",
        "transferee_sync": "0.000s",
    }


def test_one_write_reveals_a_slow_disk_in_an_idle_cluster():
    cluster = Piloted(1, 1, 1)
    slow = cluster.leader()
    cluster.run(30)
    cluster[slow].slow_sync_s = 0.2
    cluster.put(slow, b"k", b"v")
    cluster.run_until(lambda: cluster.leader(besides=slow), 4)
    cluster.run(1)
    cluster.crash(slow)  # the probes must have left a valid WAL
    cluster.start(slow)
    cluster.run(3)
    assert cluster[slow].member.store.get(b"k")


def test_the_successor_is_the_follower_with_a_fast_disk():
    cluster = Piloted(3, 2, 0)
    cluster["a"].slow_sync_s, cluster["b"].slow_sync_s = 0.2, 0.15
    term = cluster.term
    cluster.work(2 * HOLD_DOWN_S, every_s=0.5)
    assert (cluster.leader(), cluster.term) == ("c", term + 1)


@pytest.mark.parametrize(("leader_s", "others_s"), [(0.2, 0.2), (0.3, 0.1), (0.09, 0.0)])
def test_a_leader_stays_unless_its_disk_is_both_slow_and_much_slower(leader_s, others_s):
    cluster = Piloted(1, 1, 1)
    term = cluster.term
    for name, node in cluster.nodes.items():
        node.slow_sync_s = leader_s if name == cluster.leader() else others_s
    cluster.work(15, every_s=0.2)
    assert cluster.term == term
    assert cluster.reasons_to_stay() == [leader_choice.NONE_FASTER] * (leader_s > 0.1)


def test_short_periods_of_slow_syncs_do_not_add_up():
    cluster = Piloted(1, 1, 1)
    leader, term = cluster[cluster.leader()], cluster.term
    for _ in range(6):
        leader.slow_sync_s = 0.3
        cluster.work(1.5)
        leader.slow_sync_s = 0.0
        cluster.work(0.7)
    assert cluster.term == term


def test_a_stalled_process_is_not_a_slow_disk():
    cluster = Piloted(1, 1, 1)
    leader, term = cluster[cluster.leader()], cluster.term
    leader.slow_sync_s = 0.005
    for _ in range(20):
        cluster.put(leader.name, b"k", b"v")
        cluster.run(0.001)
        leader.process.pause(0.4)
        cluster.run(0.4)
        cluster.run(0.001)
    assert cluster.term == term


def test_a_healthy_cluster_sends_no_polls_and_writes_no_probes():
    cluster = Piloted(1, 1, 1)
    polls = cluster.polls
    cluster.work(2)
    written = wal_bytes(cluster)
    cluster.run(30)
    assert (cluster.polls, wal_bytes(cluster)) == (polls, written)


def test_an_idle_cluster_of_slow_disks_stops_polling_and_probing():
    cluster = Piloted(1, 1, 1)
    for node in cluster.nodes.values():
        node.slow_sync_s = 0.2
    cluster.put("a", b"k", b"v")
    cluster.run(15)
    before = (cluster.polls, wal_bytes(cluster))
    cluster.run(30)
    assert (cluster.polls, wal_bytes(cluster)) == before


# -- priorities ------------------------------------------------------------------------------------


@pytest.mark.parametrize("priorities", [(1, 1, 2), (5, 0, 0), (1, 2, 3, 9, 4)])
def test_the_preferred_member_leads_within_5_s_of_its_return_and_no_request_fails(priorities):
    cluster = Piloted(*priorities)
    preferred = "abcde"[priorities.index(max(priorities))]
    assert cluster.leader() == preferred
    cluster.crash_leader()
    rafts = [node.member.node for node in cluster.nodes.values()]
    cluster.run_until(lambda: cluster[preferred].id in [r.successor_id for r in rafts], 4.9)
    outcomes = cluster.work(0.02, every_s=0.0005)  # requests arrive at every step of the transfer
    assert cluster.leader() == preferred
    cluster.run(3)
    assert have_succeeded(outcomes)


def test_priority_0_leads_only_until_another_voter_has_caught_up():
    cluster = Piloted(2, 1, 0)
    cluster.stop("b")
    cluster.work(1)
    cluster.stop("a")
    cluster.start("b")  # lacks the latest writes, so only c can win
    cluster.run_until(lambda: cluster.leader() == "c", 10)
    cluster.seconds_until_leading("b", 3)


def test_priorities_apply_if_all_disks_are_equally_slow():
    cluster = Piloted(2, 1, 1)
    for node in cluster.nodes.values():
        node.slow_sync_s = 0.15
    cluster.crash_leader()
    cluster.seconds_until_leading("a", 8)


def test_the_preferred_member_waits_for_a_hold_down_that_doubles_after_each_slow_period():
    cluster = Piloted(2, 1, 1)
    for periods in (1, 2):
        cluster["a"].slow_sync_s = 0.2
        cluster.work(5, until=lambda: cluster.leader() != "a")
        cluster["a"].slow_sync_s = 0.0
        took_s = cluster.seconds_until_leading("a", periods * HOLD_DOWN_S + 4)
        assert took_s > periods * HOLD_DOWN_S


def test_the_hold_down_of_a_slow_disk_survives_further_leader_changes():
    cluster = Piloted(2, 1, 1, 1, 1)
    cluster["a"].slow_sync_s = 0.2
    cluster.work(5, until=lambda: cluster.leader(besides="a"))
    cluster["a"].slow_sync_s = 0.0
    cluster.run(1)
    cluster["a"].pause()  # so that a does not win the election
    cluster.crash_leader()
    cluster["a"].resume()
    assert cluster.seconds_until_leading("a", 2 * HOLD_DOWN_S) > HOLD_DOWN_S / 2


def test_the_preferred_member_does_not_lead_while_its_disk_is_slow():
    cluster = Piloted(2, 1, 1)
    cluster["a"].slow_sync_s = 0.2
    term = cluster.term
    cluster.work(3 * HOLD_DOWN_S, every_s=2)
    assert cluster.leader() != "a" and cluster.term == term + 1
    assert cluster.reasons_to_stay() == [leader_choice.HELD, leader_choice.SLOW]


def test_a_preferred_member_that_crashes_again_gets_a_hold_down():
    cluster = Piloted(2, 1, 1)
    cluster.crash_leader()
    cluster.seconds_until_leading("a", 5)
    cluster.run(1)
    cluster.crash_leader()
    assert cluster.seconds_until_leading("a", HOLD_DOWN_S + 4) > HOLD_DOWN_S - 1


def test_failed_transfers_are_not_repeated_immediately():
    cluster = Piloted(2, 1, 1)
    cluster.net.dropped_kinds = {MessageType.TIMEOUT_NOW}
    cluster.crash_leader()
    cluster.run(HOLD_DOWN_S)
    failures = cluster.lines.of("automatic leadership transfer failed")
    assert [line["hold_down"] for line in failures] == ["2s", "20s"]


@pytest.mark.parametrize("to", ["b", "c"])
def test_move_leader_overrides_priority_for_the_hold_down_even_if_the_old_leader_restarts(to):
    cluster = Piloted(2, 1, 0)
    cluster.move(to)
    term = cluster.term
    cluster.stop("a")
    cluster.start("a")
    assert cluster.seconds_until_leading("a", HOLD_DOWN_S + 4) > HOLD_DOWN_S - 1
    assert cluster.term == term + 1
    assert cluster.reasons_to_stay() == [leader_choice.MOVED]


def test_a_slow_disk_overrides_move_leader():
    cluster = Piloted(1, 1, 1)
    slow = cluster.followers()[0]
    cluster[slow].slow_sync_s = 0.2
    cluster.move(slow)
    cluster.work(5)
    assert cluster.leader() not in (slow, None)


@pytest.mark.parametrize("priorities", [(3, 2, 0), (3, 0, 2)])
def test_a_leader_that_shuts_down_chooses_by_priority_and_does_not_lead_again(priorities):
    cluster = Piloted(*priorities)
    term = cluster.term
    cluster["a"].engine.leave(lambda: None)
    cluster.run(10)
    assert (cluster.leader(), cluster.term) == ("abc"[priorities.index(2)], term + 1)


def test_a_member_with_a_corrupt_alarm_does_not_get_the_leadership():
    cluster = Piloted(2, 1, 1)
    cluster.crash_leader()
    cluster["a"].member.alarms.activate(cluster["a"].id, AlarmType.CORRUPT)
    cluster.run(10)
    assert cluster.reasons_to_stay() == [leader_choice.UNAVAILABLE]


def test_a_member_that_has_not_caught_up_does_not_get_the_leadership():
    cluster = Piloted(2, 1, 1)
    post = cluster.net.post

    def post_no_entries_to_a(sender, message):
        if message.to != cluster["a"].id or message.type != MessageType.APP:
            post(sender, message)

    cluster.net.post = post_no_entries_to_a
    cluster.crash_leader()
    cluster.run(10)
    assert cluster.reasons_to_stay() == [leader_choice.BEHIND]


def test_a_member_that_cannot_reach_a_voter_does_not_get_the_leadership():
    cluster = Piloted(2, 1, 1)
    cluster.crash_leader()
    leader_id, port = cluster[cluster.leader()].id, cluster["a"].port
    port.active_since_s = lambda member_id: 0.0 if member_id == leader_id else None
    cluster.run(10)
    assert cluster.reasons_to_stay() == [leader_choice.DISCONNECTED]


# -- bad input -------------------------------------------------------------------------------------


def test_a_malformed_poll_is_rejected_and_a_malformed_report_is_ignored():
    cluster = Piloted(2, 1, 1)
    responses = []
    cluster["a"].engine.peer_requests.handle(
        REPORT_PATH, b"\xff", lambda *response: responses.append(response)
    )
    assert responses == [(400, b"error unmarshalling request\n")]
    cluster.crash_leader()
    requests = cluster["a"].engine.peer_requests
    requests.handle = lambda target, body, respond: respond(200, b"\xff")
    cluster.run(10)
    assert cluster.leader() != "a"
    del requests.handle
    cluster.seconds_until_leading("a", 5)
