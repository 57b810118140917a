"""Only the leader raises the NOSPACE alarm for full disks, and only the leader clears it."""

from dataclasses import replace

import pytest

from petcd.core.member.errors import NoSpace
from petcd.core.raft.types import MessageType
from petcd.server.space_alarm import ALARM_PAUSE_S, Case, Facts, decide
from petcd.storage.disk_space import DiskState
from petcd.wire.maintenance import AlarmAction, AlarmType

DATA_BYTES = 100_000
OK, LOW, STALLED = DiskState


def lagging_cluster(in_memory_cluster, **settings):
    """Return a cluster, and a follower with `settings` that has raised an alarm it never sees."""
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(5.0)
    cluster.put("a", b"key", bytes(DATA_BYTES))
    cluster.run(1.0)
    lagging = cluster[cluster.followers()[0]]
    cluster.stop(lagging.name)
    lagging.config = replace(lagging.config, **settings)
    lagging.start()
    cluster.run(5.0)
    post = cluster.net.post

    def post_unless_entries(sender, message):
        if (message.to, message.type) != (lagging.id, MessageType.APP):
            post(sender, message)

    cluster.net.post = post_unless_entries
    lagging.engine.runtime.raise_nospace()
    cluster.run(1.0)
    assert has_alarm(cluster) and not lagging.member.alarms.nospace
    return cluster, lagging


def has_alarm(cluster):
    return cluster[cluster.leader()].member.alarms.nospace


@pytest.mark.parametrize("quota_bytes", [0, -1, 2 * DATA_BYTES])
def test_the_leader_clears_the_alarm_once_a_quorum_has_room(in_memory_cluster, quota_bytes):
    cluster, lagging = lagging_cluster(in_memory_cluster, quota_backend_bytes=quota_bytes)
    (other,) = {cluster[name] for name in cluster.followers()} - {lagging}
    lagging.store.is_low = other.store.is_low = True
    cluster.run(3 * ALARM_PAUSE_S)
    assert has_alarm(cluster)
    other.store.is_low = False
    cluster.run(ALARM_PAUSE_S - 1.0)
    assert has_alarm(cluster)
    cluster.run(3.0)
    assert not has_alarm(cluster)


def test_the_alarm_stays_while_the_data_exceeds_the_configured_quota(in_memory_cluster):
    cluster, _ = lagging_cluster(in_memory_cluster, quota_backend_bytes=DATA_BYTES)
    cluster.run(3 * ALARM_PAUSE_S)
    assert has_alarm(cluster)


def test_an_alarm_that_is_raised_again_at_once_lasts_for_another_pause(in_memory_cluster):
    cluster, lagging = lagging_cluster(in_memory_cluster)
    cluster.run_until(lambda: not has_alarm(cluster), 2 * ALARM_PAUSE_S)
    lagging.engine.runtime.propose_alarm(AlarmAction.ACTIVATE, AlarmType.NOSPACE)
    cluster.run(ALARM_PAUSE_S - 1.0)
    assert has_alarm(cluster)
    cluster.run(2.0)
    assert not has_alarm(cluster)


@pytest.mark.parametrize(
    ("voters", "changes", "case"),
    [
        ([LOW], {}, Case.DISKS_FULL),
        ([OK, OK, STALLED], {}, Case.ROOM),
        ([OK, OK, None], {"is_new_leader": True}, Case.ROOM),
        ([OK, LOW, STALLED], {"is_new_leader": True}, Case.DISKS_FULL),
        ([OK, OK, LOW, LOW], {}, Case.DISKS_FULL),
        ([OK, LOW, None], {}, Case.DISKS_FULL),
        ([OK, LOW, None], {"is_new_leader": True}, Case.AWAITING_VOTERS),
        ([LOW, OK, None], {"has_successor": True}, Case.AWAITING_SUCCESSOR),
        ([LOW, LOW, OK, LOW, None], {"has_successor": True}, Case.DISKS_FULL),
        ([LOW, None, None], {}, Case.NO_QUORUM),
        ([OK], {"quota_bytes": None}, Case.FOREIGN_ALARM),
        ([OK], {"used_bytes": 90}, Case.QUOTA_FULL),
    ],
)
def test_the_decision(voters, changes, case):
    facts = Facts(voters, is_new_leader=False, has_successor=False, used_bytes=89, quota_bytes=100)
    assert decide(facts._replace(**changes)) is case


def started(in_memory_cluster, **settings):
    """Return a cluster, its leader and its followers."""
    cluster = in_memory_cluster("a", "b", "c", **settings)
    cluster.run(5.0)
    return cluster, *(cluster[name] for name in (cluster.leader(), *cluster.followers()))


def cut_link(cluster, one, other):
    cluster.net.wires.cut_links({(one.id, other.id), (other.id, one.id)}, cluster.loop.now_s)


def test_one_full_disk_and_a_cut_link_to_a_follower_raise_no_alarm(in_memory_cluster):
    cluster, leader, full, other = started(in_memory_cluster)
    cut_link(cluster, full, other)
    full.store.is_low = True
    cluster.run(3 * ALARM_PAUSE_S)
    assert leader.engine.runtime.disks.has_full_disk and full.engine.runtime.headroom_bytes > 0
    assert leader.member.alarms.changes == 1


def test_a_full_leader_yields_to_a_voter_that_reaches_a_quorum_with_room(in_memory_cluster):
    cluster, full, unreached, other = started(in_memory_cluster)
    cut_link(cluster, full, unreached)
    cluster.run(5.0)
    full.store.is_low = True
    changes = other.member.alarms.changes
    cluster.run(5.0)
    assert cluster.leader() == other.name and other.member.alarms.changes == changes


def test_a_full_leader_raises_the_alarm_at_once_if_the_silent_voter_is_down(in_memory_cluster):
    cluster, full, down, other = started(in_memory_cluster)
    cluster.stop(down.name)
    cluster.run(5.0)
    full.store.is_low = True
    for _ in range(30):
        cluster.put(full.name, b"key", b"")
        cluster.run(0.01)
    assert other.member.alarms.nospace


def keep_writing(cluster, node, duration_s):
    """Put every 10 ms, and return the outcome lists."""
    outcomes = []
    for _ in range(int(100 * duration_s)):
        outcomes.append(cluster.put(node.name, b"key", b""))
        cluster.run(0.01)
    return outcomes


@pytest.mark.parametrize("writer", [0, 1], ids=["leader", "follower"])
def test_writes_wait_for_the_alarm_if_a_voter_with_room_goes_silent(in_memory_cluster, writer):
    cluster, leader, full, silent = started(in_memory_cluster)
    node, full.store.is_low = (leader, full)[writer], True
    cluster.run(1.0)
    cluster.net.cut(silent.name)
    cluster.run(0.5)
    last = full.member.log.last
    outcomes = keep_writing(cluster, node, 1.0)
    read = cluster.read(node.name, b"key")
    cluster.run(0.1)
    assert read == [None] and not has_alarm(cluster)
    cluster.run(2.0)
    assert full.member.log.last == last + 1  # the alarm
    assert all(isinstance(outcome, NoSpace) for (outcome,) in outcomes)


def test_waiting_writes_succeed_if_the_silent_voter_returns(in_memory_cluster):
    cluster, leader, full, silent = started(in_memory_cluster)
    full.store.is_low = True
    cluster.run(1.0)
    changes, revision = leader.member.alarms.changes, leader.member.store.revision
    silent.pause()
    outcomes = keep_writing(cluster, leader, 0.5) + keep_writing(cluster, full, 0.5)
    assert not outcomes[-1]
    silent.resume()
    cluster.run(0.5)
    assert leader.member.store.revision == revision + len(outcomes) and all(outcomes)
    assert leader.member.alarms.changes == changes


def test_writes_wait_while_a_new_leader_reaches_only_a_full_voter(in_memory_cluster):
    cluster, full, successor, unreached = started(in_memory_cluster)
    cut_link(cluster, successor, unreached)
    full.store.is_low = True
    cluster.run_until(lambda: not full.member.is_leader and cluster.leader())
    cluster.run(0.3)
    revision = full.member.store.revision
    keep_writing(cluster, cluster[cluster.leader()], 1.0)
    assert full.member.store.revision == revision


@pytest.mark.parametrize("writer", [0, 1], ids=["full", "with room"])
def test_no_write_reaches_a_full_voter_after_the_leader_is_lost(in_memory_cluster, writer):
    cluster, leader, *survivors = started(in_memory_cluster)
    survivors[0].store.is_low = True
    cluster.run(1.0)
    cluster.net.cut(leader.name)
    revision = survivors[0].member.store.revision
    keep_writing(cluster, survivors[writer], 6.0)
    assert survivors[0].member.alarms.nospace and survivors[0].member.store.revision == revision


def test_writes_continue_after_an_election_with_one_full_disk(in_memory_cluster):
    cluster, leader, full, other = started(in_memory_cluster)
    full.store.is_low = True
    cluster.run(1.0)
    revision = leader.member.store.revision
    leader.member.node.transfer_leader(other.id)
    outcomes = keep_writing(cluster, leader, 0.5)
    cluster.run(0.1)
    assert other.member.is_leader and other.member.store.revision == revision + len(outcomes)


def test_a_silent_voter_delays_no_write_while_all_disks_have_room(in_memory_cluster):
    cluster, leader, _, silent = started(in_memory_cluster)
    silent.pause()
    assert all(keep_writing(cluster, leader, 3.0)[:-5])


def test_a_priority_gives_a_full_member_no_leadership(in_memory_cluster):
    cluster, leader, full, _ = started(in_memory_cluster)
    cluster.stop(full.name)
    full.config, full.store.is_low = replace(full.config, leader_priority=2), True
    full.start()
    term = leader.member.term
    cluster.run(30.0)
    assert leader.member.term == term


def test_a_member_reports_without_waiting_for_a_heartbeat(in_memory_cluster):
    cluster, leader, *followers = started(in_memory_cluster)
    cluster.net.dropped_kinds = {MessageType.HEARTBEAT}
    cluster.run(0.1)
    for each in followers:
        each.store.is_low = True
    cluster.put(leader.name, b"key", b"")
    cluster.run(0.1)
    assert has_alarm(cluster)


def test_a_member_whose_snapshot_does_not_fit_has_no_room(in_memory_cluster):
    settings = {"snapshot_count": 5, "snapshot_catchup_entries": 1}
    cluster, leader, stuck, full = started(in_memory_cluster, **settings)
    cluster.stop(stuck.name)
    for _ in range(30):
        cluster.put(leader.name, b"key", b"")
        cluster.run(0.1)
    stuck.store.fits_snapshot = False
    stuck.start()
    cluster.run(5.0)
    assert stuck.engine.storage.reserves.state is STALLED and not has_alarm(cluster)
    full.store.is_low = True
    cluster.run(3 * ALARM_PAUSE_S)
    assert [alarm.memberID for alarm in leader.member.alarms.get()] == [stuck.id]
    assert leader.engine.runtime.quota_bytes == full.engine.runtime.quota_bytes == 2 << 30
    stuck.store.fits_snapshot = True
    cluster.run_until(lambda: not has_alarm(cluster), 4 * ALARM_PAUSE_S)


def test_a_member_that_does_not_report_has_room_and_keeps_its_alarm(in_memory_cluster):
    cluster, _, old, full = started(in_memory_cluster)
    old.engine.runtime.disks.describe = lambda message: None
    old.store.is_low = full.store.is_low = True
    cluster.run(5.0)
    assert not has_alarm(cluster)
    old.engine.runtime.raise_nospace()
    cluster.run(3 * ALARM_PAUSE_S)
    assert has_alarm(cluster)


def test_the_report_for_the_last_release_shows_a_full_disk(in_memory_cluster):
    cluster, leader, full, _ = started(in_memory_cluster)
    full.store.is_low = True
    cluster.run(1.0)
    assert full.engine.retention.report().disk_quota_bytes == 1
    assert leader.engine.retention.report().disk_quota_bytes > 1 << 40


def test_the_alarm_of_a_member_that_has_exited_clears(in_memory_cluster):
    cluster, leader, *followers = started(in_memory_cluster)
    for each in followers:
        each.store.is_low = True
    cluster.run(1.0)
    (alarm,) = leader.member.alarms.get()
    named, other = sorted(followers, key=lambda each: each.id != alarm.memberID)
    cluster.stop(named.name)
    other.store.is_low = False
    cluster.run_until(lambda: not has_alarm(cluster), 2 * ALARM_PAUSE_S)


def test_a_snapshot_that_the_transport_cannot_save_stalls_a_member_until_it_is_reached(
    in_memory_cluster,
):
    cluster, leader, follower, _ = started(in_memory_cluster)
    follower.engine.replication.mailbox.snapshot_refused(follower.member.committed_index + 1)
    cluster.run(1.0)
    assert leader.engine.runtime.disks.responding[follower.id].state is STALLED
    cluster.put(leader.name, b"key", b"")
    cluster.run(1.0)
    assert not leader.engine.runtime.disks.has_full_disk
