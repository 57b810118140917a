"""Automatic compaction in whole members: restarts, clocks, quotas, backups and migrated data."""

from dataclasses import replace

import pytest

from petcd.core.member.apply import V2
from petcd.core.member.errors import NoSpace
from petcd.core.member.meta import AGES, META
from petcd.server import retention
from petcd.server.durability import auto_compaction
from petcd.server.durability.backup_holds import STALLED_S_MAX
from petcd.server.membership import publication
from petcd.server.peers.peer_table import PeerTable
from petcd.wire.fast.hot import internal_request
from petcd.wire.maintenance import AlarmAction, AlarmType
from petcd.wire.v2request import Request
from tests.unit.server.membership.test_member_changes import do

QUOTA = 4_000_000
STEP_S = 5.0
# Few timers per simulated minute keep these tests short.
SLOW = {"heartbeat_ms": 1000, "election_ms": 5000, "backend_batch_interval_s": 1.0}


class Lines:
    def __init__(self):
        self.lines = []

    def info(self, message, **fields):
        self.lines.append((message, fields))

    debug = warn = error = info

    def close(self):
        pass

    def of(self, message):
        return [fields for each, fields in self.lines if each == message]


class Load:
    """Overwrites one key, and remembers when each revision was written."""

    def __init__(self, cluster):
        self.cluster, self.log = cluster, Lines()
        self.written_s, self.rejected, self.youngest_s = {}, 0, float("inf")
        self._compacted = 0
        cluster.log.close()
        cluster.log = self.log
        for name in cluster.nodes:
            self.restart(name)

    @property
    def leader(self):
        self.cluster.run_until(self.cluster.leader, 60.0)
        return self.cluster[self.cluster.leader()]

    @property
    def compacted(self):
        return max(0, self.leader.member.store.compact_revision)

    def restart(self, name, **settings):
        self.cluster.crash(name)
        self.cluster[name].config = replace(self.cluster[name].config, **settings)
        self.cluster.start(name)
        self.cluster.run_until(lambda: self.cluster[name].published, 60.0)

    def run(self, duration_s, fills_s, each_step=lambda: None):
        """Write at the rate that fills the quota in `fills_s` seconds."""
        cluster = self.cluster
        for _ in range(int(duration_s / STEP_S)):
            node = self.leader
            value = bytes(int(QUOTA * STEP_S / fills_s))
            is_full = node.engine.runtime.headroom_bytes <= len(value)  # The API would reject it.
            outcome = cluster.put(node.name, b"key", value)
            self.written_s[node.member.store.revision + 1] = cluster.loop.now_s
            each_step()
            cluster.run(STEP_S)
            if isinstance(outcome[0], NoSpace) or is_full:
                self.rejected += 1
                node.engine.runtime.raise_nospace()
            if self.compacted > self._compacted:
                self._compacted = self.compacted
                age_s = cluster.loop.now_s - self.written_s[self._compacted]
                self.youngest_s = min(self.youngest_s, age_s)


@pytest.fixture
def load(in_memory_cluster):
    def start(names="a", kept=None, **settings):
        if kept is not None:
            settings |= {"auto_compaction_retention": kept}
        return Load(in_memory_cluster(*names, quota_backend_bytes=QUOTA, **SLOW, **settings))

    return start


def test_a_floor_that_only_just_fits_costs_no_write_through_leader_changes(load):
    run = load("abc")
    for _ in range(4):
        run.run(150, fills_s=310)
        run.restart(run.leader.name)
    assert run.rejected == 0
    assert 240 <= run.youngest_s < 330
    assert run.log.of(retention.EARLY)


def test_history_of_any_age_stays_while_there_is_room(load):
    run = load()
    run.run(50, fills_s=100)
    run.leader.engine.memory.free_bytes = -1  # This history is too small to be the cause.
    run.leader.engine.timers.skip(400 * 86_400)
    run.cluster.run(5)
    assert run.compacted == 0


@pytest.mark.parametrize("quota_bytes", [QUOTA, -1])
def test_the_member_with_the_least_memory_decides(load, monkeypatch, quota_bytes):
    monkeypatch.setattr(auto_compaction, "FREE_MEMORY_BYTES_MIN", 1)
    run = load("abc")
    for name in "abc":
        run.restart(name, quota_backend_bytes=quota_bytes)
    run.run(400, fills_s=4000)
    assert run.compacted == 0
    run.cluster[run.cluster.followers()[0]].engine.memory.free_bytes = QUOTA // 12
    run.run(30, fills_s=4000)
    assert run.compacted > 0 and run.youngest_s >= 300


def test_the_smallest_quota_decides(load):
    run = load("abc")
    small = next(name for name in "abc" if name != run.leader.name)
    run.restart(small, quota_backend_bytes=QUOTA // 2)
    run.run(600, fills_s=800)
    assert run.cluster[small].engine.runtime.headroom_bytes > 0
    assert {each["quota_bytes"] for each in run.log.of(retention.EARLY)} == {QUOTA // 2}


@pytest.mark.parametrize("is_down", [False, True])
def test_a_full_disk_shortens_the_history_only_while_its_member_runs(load, is_down):
    run = load("abc")
    node = run.cluster[run.cluster.followers()[0]]
    node.store.is_low = True
    run.cluster.run(20)
    if is_down:
        run.cluster.stop(node.name)
    run.run(330, fills_s=2000)
    assert (run.compacted == 0) == is_down


def test_the_floor_is_kept_and_the_alarm_clears_once_history_may_go(load):
    run = load()
    run.run(230, fills_s=60)
    assert run.leader.member.alarms.nospace and run.compacted == 0
    run.cluster.run_until(lambda: not run.leader.member.alarms.nospace, 60.0)


@pytest.mark.parametrize("kept", ["0", "12h"])
def test_a_set_retention_is_kept_and_announces_the_time_to_full(load, kept):
    run = load(kept=kept)
    run.run(700, fills_s=600)
    assert run.rejected and run.compacted == 0
    first = run.log.of(retention.WARNING)[0]
    assert 0.5 * QUOTA <= first["in_use_bytes"] < 0.55 * QUOTA
    assert 250 < int(first["full_in"][:-1]) < 330


def test_catching_up_does_not_count_as_growth(load):
    run = load("abc", kept="0")
    behind = run.cluster.followers()[0]
    run.cluster.stop(behind)
    run.run(100, fills_s=160)
    run.restart(behind)
    run.cluster.run(2)
    assert run.cluster[behind].engine.retention.full_in_s() == 0


def test_a_retention_on_a_follower_prevents_early_compaction(load):
    run = load("abc")
    run.restart(run.cluster.followers()[0], auto_compaction_retention="12h")
    run.run(400, fills_s=400)
    assert run.compacted == 0


def test_a_member_that_started_during_the_survey_prevents_early_compaction(load, monkeypatch):
    async def without_one_member(table, sections):
        survey = await refresh(table, sections)
        return survey._replace(reports=dict([*survey.reports.items()][1:]))

    run, refresh = load("abc"), PeerTable.refresh
    monkeypatch.setattr(PeerTable, "refresh", without_one_member)
    run.run(400, fills_s=400)
    assert run.compacted == 0


def test_an_etcd_member_prevents_early_compaction_until_its_migration(load, monkeypatch):
    run = load("abc")
    older = run.cluster.followers()[0]
    with monkeypatch.context() as patch:
        patch.setattr(publication, "kind_of_petcd", lambda version: "")
        run.restart(older)
    run.run(400, fills_s=400)
    assert run.compacted == 0
    run.restart(older)
    run.cluster.run_until(lambda: run.compacted, 10.0)


@pytest.mark.parametrize(("mode", "kept"), [("periodic", "10m"), ("revision", "10")])
@pytest.mark.parametrize("step_s", [-86_400, 86_400])
def test_short_runs_add_up_whatever_the_wall_clock_does(load, mode, kept, step_s):
    run = load(kept=kept, auto_compaction_mode=mode)
    for _ in range(8):
        run.run(100, fills_s=1e6)
        run.cluster.wall_start_ns += step_s * 10**9
        run.restart("a")
    assert run.compacted > 0
    if mode == "periodic":
        assert run.youngest_s >= 600
    else:
        assert run.leader.member.store.revision - run.compacted >= 10


def test_a_new_member_learns_the_ages_from_the_member_that_it_replaces(load):
    run = load(kept="10m", strict_reconfig_check=False)
    cluster = run.cluster
    run.run(400, fills_s=1e6)
    cluster.join("b", *do(cluster, "a", "add", ["http://b:2380"], False))
    cluster.run_until(lambda: cluster["b"].published, 60.0)
    cluster.run(20)
    do(cluster, "b", "remove", cluster["a"].id, limit_s=60.0)
    cluster.stop("a")
    run.run(220, fills_s=1e6)
    assert run.compacted > 0 and run.youngest_s >= 600


def test_an_idle_member_rarely_writes_its_database(load):
    run, rows = load(), set()
    run.run(5, fills_s=1e6)
    for _ in range(720):
        run.cluster.run(5)
        rows.add(run.leader.engine.opened.backend.get(META, AGES))
    assert 10 < len(rows) < 60


def test_a_corrupt_alarm_suspends_compaction(load):
    run = load(kept="1m")
    run.run(5, fills_s=1e6)
    run.leader.engine.runtime.propose_alarm(AlarmAction.ACTIVATE, AlarmType.CORRUPT)
    run.cluster.run(100)
    assert not run.log.of("automatic compaction")
    run.leader.engine.runtime.propose_alarm(AlarmAction.DEACTIVATE, AlarmType.CORRUPT)
    run.cluster.run_until(lambda: run.compacted, 5.0)


def hold_on_follower(run, revision):
    """Return a function that reports a follower's backup, as its service does every second."""
    node = run.cluster[run.cluster.followers()[0]]
    return node, lambda: node.running and node.engine.runtime.hold_history(b"", revision())


def test_a_slow_backup_on_another_member_keeps_its_history_at_any_cost(load):
    run = load("abc")
    _, report = hold_on_follower(run, lambda: 2 + int(run.cluster.loop.now_s / 500))
    run.run(STALLED_S_MAX + 200, fills_s=400, each_step=report)
    assert run.rejected and 0 < run.compacted <= 4


def test_a_stalled_backup_keeps_its_history_until_writes_are_at_risk(load):
    run = load("abc")
    _, report = hold_on_follower(run, lambda: 2)
    run.run(950, fills_s=1150, each_step=report)
    assert run.compacted == 2
    run.run(250, fills_s=1150, each_step=report)
    assert run.compacted > 2 and run.rejected == 0
    assert run.log.of(retention.OVERTAKEN)


def test_the_backup_of_a_member_that_is_down_costs_no_write(load):
    run = load("abc")
    node, report = hold_on_follower(run, lambda: run.leader.member.store.revision)
    run.run(100, fills_s=320, each_step=report)
    run.cluster.stop(node.name)
    run.run(500, fills_s=320)
    assert run.rejected == 0


@pytest.fixture
def migrated(load, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(publication, "kind_of_petcd", lambda version: "")
        run = load()
    run.restart("a")
    assert run.leader.member.applier.migration.keeps_etcd_defaults
    return run


def beat(run, size_bytes, count=1, path="/beat", **fields):
    """Set a v2 key `count` times, 10 ms apart."""
    runtime = run.leader.engine.runtime
    for _ in range(count):
        request_id, outcome = runtime.next_request_id(), []
        request = Request(Method="PUT", Path="/1" + path, Val="x" * size_bytes, **fields)
        data = internal_request(request_id, V2, request.encode())
        runtime.propose(request_id, data, list.append, outcome)
        run.cluster.run(0.01)
        run.rejected += isinstance(outcome[0], NoSpace) or runtime.headroom_bytes <= 0


def test_v2_history_never_stops_a_migrated_cluster(migrated):
    beat(migrated, 8000, 2000)
    assert migrated.compacted > 0 and migrated.rejected == 0


def test_a_migrated_cluster_keeps_its_v3_history_despite_a_few_v2_writes(migrated):
    migrated.run(900, fills_s=600, each_step=lambda: beat(migrated, 10))
    assert migrated.rejected and migrated.compacted == 0
    assert migrated.log.of(retention.WARNING)


def test_a_migrated_cluster_keeps_v2_history_that_fits(migrated):
    beat(migrated, 8000, 300)
    migrated.leader.engine.timers.skip(30 * 86_400)
    migrated.cluster.run(5)
    assert migrated.compacted == 0


def test_v2_history_of_an_earlier_release_is_recognized(migrated):
    migrated.restart("a", auto_compaction_retention="0")
    beat(migrated, 8000, 520, Expiration=migrated.cluster.wall_start_ns + 10**15)
    migrated.leader.engine.runtime.raise_nospace()
    migrated.cluster.run(5)
    assert migrated.leader.member.alarms.nospace
    migrated.restart("a", auto_compaction_retention="auto")
    migrated.cluster.run_until(lambda: not migrated.leader.member.alarms.nospace, 20.0)


@pytest.mark.parametrize(
    ("filled", "retried", "clears"),
    [
        ("/beat", "/beat", True),
        ("/service/{}", "/service/1", True),
        ("/beat", "/other", False),
        ("/service/{}", "/other/1", False),
    ],
)
def test_a_rejected_set_identifies_uncounted_v2_history(migrated, filled, retried, clears):
    migrated.restart("a", auto_compaction_retention="0")
    for number in range(130):
        beat(migrated, 32_000, path=filled.format(number % 5))
    migrated.leader.engine.runtime.raise_nospace()
    migrated.cluster.run(5)
    migrated.restart("a", auto_compaction_retention="auto")
    migrated.cluster.run(5)
    assert migrated.leader.member.alarms.nospace
    beat(migrated, 10, path=retried)
    migrated.cluster.run(20)
    assert migrated.leader.member.alarms.nospace != clears
    assert bool(migrated.compacted) == clears
