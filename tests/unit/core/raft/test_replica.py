"""The states in which a leader sends its log to one follower, and the limits on appends."""

import pytest

from petcd.core.raft.errors import InvariantBroken
from petcd.core.raft.kinds import MessageType as M
from petcd.core.raft.replica import (
    INFLIGHT_MESSAGES_MAX,
    MESSAGE_BYTES_MAX,
    PROBING,
    SNAPSHOT,
    STREAMING,
    TRANSITIONS,
    WAITING,
    Flow,
)
from tests.unit.core.raft.harness import TIMEOUT, Member, idle_leader, select


def leader_with(flow):
    """Return a leader with entries 3 to 7, and its replica of member 2 in the state `flow`."""
    leader = Member(log=[1, 1, 1, 3, 3, 5], commit=4).win()
    leader.write()
    leader.apply()
    leader.log.compact(2, b"")
    replica = leader.node.replicas[2]
    if flow is not PROBING:
        leader.flush()
    if flow is STREAMING:
        leader.receive(M.APP_RESP, 2, index=3)
    if flow is SNAPSHOT:
        leader.receive(M.APP_RESP, 2, index=6, reject=True)
    assert replica.flow is flow
    return leader, replica


def acknowledge(index):
    return lambda leader: leader.step(M.APP_RESP, 2, index=index)


def reject(index, hint, term=0):
    fields = {"index": index, "reject": True, "reject_hint": hint, "log_term": term}
    return lambda leader: leader.step(M.APP_RESP, 2, **fields)


def report_snapshot(index):
    return lambda leader: leader.node.report_snapshot(2, index)


def send(leader):
    leader.node.take_messages()


def answer_heartbeat(leader):
    leader.step(M.HEARTBEAT_RESP, 2)


def report_unreachable(leader):
    leader.node.report_unreachable(2)


def compact_and_send(leader):
    leader.log.commit_to(7)
    leader.apply()
    leader.propose(b"x")
    leader.write()
    leader.step(M.APP_RESP, 3, index=8)
    leader.apply()
    leader.compact()
    answer_heartbeat(leader)
    send(leader)


# The state before, the event, and the state and position afterwards.
CHANGES = [
    (PROBING, reject(6, 4), PROBING, 4),
    (PROBING, send, WAITING, 6),
    (PROBING, report_snapshot(7), WAITING, 7),
    (PROBING, acknowledge(5), STREAMING, 5),
    (PROBING, compact_and_send, SNAPSHOT, 6),
    (WAITING, answer_heartbeat, PROBING, 6),
    (WAITING, reject(6, 5), PROBING, 5),
    (WAITING, reject(6, 9), PROBING, 5),
    (WAITING, reject(6, 5, term=2), PROBING, 3),
    (WAITING, report_snapshot(4), WAITING, 6),
    (WAITING, acknowledge(7), STREAMING, 7),
    (STREAMING, reject(7, 5), PROBING, 5),
    (STREAMING, reject(5, 1), PROBING, 3),
    (STREAMING, report_unreachable, PROBING, 3),
    (STREAMING, compact_and_send, SNAPSHOT, 7),
    (SNAPSHOT, report_snapshot(4), WAITING, 4),
    (SNAPSHOT, report_snapshot(0), WAITING, 0),
    (SNAPSHOT, acknowledge(2), STREAMING, 2),
]
IGNORED = [
    (PROBING, report_snapshot(0)),
    (PROBING, answer_heartbeat),
    (WAITING, reject(5, 2)),
    (WAITING, acknowledge(0)),
    (WAITING, report_unreachable),
    (WAITING, report_snapshot(0)),
    (STREAMING, acknowledge(2)),
    (STREAMING, reject(3, 1)),
    (STREAMING, report_snapshot(4)),
    (SNAPSHOT, reject(6, 4)),
    (SNAPSHOT, answer_heartbeat),
    (SNAPSHOT, report_unreachable),
]


@pytest.mark.parametrize(("before", "event", "after", "position"), CHANGES)
def test_an_event_changes_the_state_and_empties_the_window(before, event, after, position):
    leader, replica = leader_with(before)
    event(leader)
    assert (replica.flow, replica.position, len(replica.in_flight)) == (after, position, 0)


def test_the_events_cover_the_transition_table():
    tested = {flow: {row[2] for row in CHANGES if row[0] is flow} for flow in Flow}
    assert tested == TRANSITIONS


def test_a_transition_outside_the_table_breaks_an_invariant(monkeypatch):
    leader, _ = leader_with(PROBING)
    monkeypatch.setitem(TRANSITIONS, PROBING, set())
    with pytest.raises(InvariantBroken, match="from PROBING to WAITING"):
        send(leader)


@pytest.mark.parametrize(("flow", "event"), IGNORED)
def test_an_outdated_or_irrelevant_event_changes_nothing(flow, event):
    leader, replica = leader_with(flow)
    before = (flow, replica.match, replica.position, list(replica.in_flight))
    event(leader)
    assert (replica.flow, replica.match, replica.position, list(replica.in_flight)) == before


def test_reports_about_unknown_members_or_to_a_follower_are_ignored():
    for member in (idle_leader(), Member()):
        member.node.report_unreachable(9)
        member.node.report_snapshot(9, 1)
        assert member.flush() == []


@pytest.mark.parametrize("flow", [WAITING, SNAPSHOT])
def test_a_paused_follower_gets_only_heartbeats(flow):
    leader, _ = leader_with(flow)
    leader.propose(b"x")
    assert [each.type for each in leader.tick() if each.to == 2] == [M.HEARTBEAT]


def test_the_response_to_a_message_of_an_earlier_term_does_not_end_probing():
    leader = Member(log=[1]).win()
    leader.flush()
    assert (leader.receive(M.APP_RESP, 2, index=0), leader.node.replicas[2].flow) == ([], WAITING)


def test_a_late_rejection_does_not_end_the_pause_for_a_snapshot():
    leader, replica = leader_with(PROBING)
    compact_and_send(leader)
    reject(replica.position, 4)(leader)
    assert replica.flow is SNAPSHOT


def test_a_repeated_acknowledgement_ends_probing():
    leader = idle_leader()
    report_unreachable(leader)
    leader.tick()
    leader.acknowledge(2)
    assert leader.node.replicas[2].flow is STREAMING


def test_an_acknowledgement_below_the_log_does_not_end_the_pause_for_a_snapshot():
    leader, replica = leader_with(SNAPSHOT)
    assert (leader.receive(M.APP_RESP, 2, index=1), replica.flow) == ([], SNAPSHOT)


@pytest.mark.parametrize(("index", "kind"), [(0, M.SNAP), (4, M.APP)], ids=["failed", "sent"])
def test_after_a_snapshot_the_leader_waits_for_the_followers_next_response(index, kind):
    leader, _ = leader_with(SNAPSHOT)
    leader.node.report_snapshot(2, index)
    assert {each.type for each in leader.tick()} == {M.HEARTBEAT}
    (message,) = leader.receive(M.HEARTBEAT_RESP, 2)
    assert (message.type, message.index) == (kind, index)


def test_a_silent_follower_gets_no_snapshot():
    leader = Member().win()
    leader.write()
    leader.step(M.APP_RESP, 3, index=1)
    leader.apply()
    leader.compact()
    assert select(leader.tick(TIMEOUT), M.SNAP) == []
    (message,) = leader.receive(M.HEARTBEAT_RESP, 2)
    assert (message.snapshot.metadata.index, message.snapshot.metadata.term) == (1, 2)


@pytest.mark.parametrize("flow", [WAITING, STREAMING])
def test_heartbeat_responses_repeat_one_append_per_tick(flow):
    leader, _ = leader_with(flow)
    for _ in range(2):
        assert [len(leader.receive(M.HEARTBEAT_RESP, 2)) for _ in range(3)] == [1, 0, 0]
        leader.tick()


def test_appends_are_limited_in_size_but_carry_any_single_entry():
    leader = idle_leader()
    third = bytes(MESSAGE_BYTES_MAX // 3)
    leader.propose(third, third, third, bytes(2 * MESSAGE_BYTES_MAX), b"x")
    appends = select(leader.flush(), M.APP, to=2)
    assert [(each.index, len(each.entries)) for each in appends] == [(1, 2), (3, 1), (4, 1), (5, 1)]
    report_unreachable(leader)
    assert [len(each.entries) for each in select(leader.tick(), M.APP, to=2)] == [2]


def test_a_full_window_pauses_one_follower_until_it_acknowledges():
    leader, sent = idle_leader(), []
    for _ in range(INFLIGHT_MESSAGES_MAX + 5):
        leader.propose(b"x")
        sent += select(leader.acknowledge(3), M.APP, to=2)
    assert sum(bool(each.entries) for each in sent) == INFLIGHT_MESSAGES_MAX
    assert sent[-1].entries and leader.log.committed == leader.log.last
    (repeated,) = leader.receive(M.HEARTBEAT_RESP, 2)
    assert (repeated.index, repeated.entries) == (INFLIGHT_MESSAGES_MAX + 1, [])
    (resumed,) = leader.receive(M.APP_RESP, 2, index=2)
    assert (len(resumed.entries), resumed.commit) == (5, leader.log.last)
    leader.propose(b"x")
    assert select(leader.flush(), M.APP, to=2) == []


def test_an_acknowledgement_beyond_the_sent_entries_skips_them():
    leader, replica = leader_with(WAITING)
    acknowledge(3)(leader)
    acknowledge(7)(leader)
    (append,) = select(leader.flush(), M.APP, to=2)
    assert (append.index, append.entries, replica.match) == (7, [], 7)
