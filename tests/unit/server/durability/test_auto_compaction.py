"""The policy of automatic compaction, in examples and against a model of a cluster."""

from bisect import bisect_left
from functools import partial
from math import inf
from random import Random

import pytest

from petcd.server.durability.auto_compaction import (
    FLOOR_S,
    URGENT_FLOOR_S,
    Hold,
    Usage,
    early_revision,
    regular_revision,
)
from petcd.server.durability.backup_holds import BACKUPS_MAX, STALLED_S_MAX, BackupHolds
from petcd.server.durability.quota_forecast import QuotaForecast
from petcd.server.durability.revision_ages import GAP_SHARE, RevisionAges

QUOTA = 1_000_000


def one_per_second(age_s):
    """The ages in a store that has written one revision per second, up to revision 1,000."""
    return max(0, 1000 - int(age_s))


@pytest.mark.parametrize(
    ("mode", "kept", "compacted", "idle_s", "expected"),
    [
        ("periodic", 100, 0, inf, 900),
        ("periodic", 100, 800, 100, 900),
        ("periodic", 100, 801, 99, 0),
        ("periodic", 100, 900, inf, 0),
        ("periodic", 7200, 0, inf, 0),
        ("revision", 100, 0, 0, 900),
        ("revision", 100, 599, 0, 900),
        ("revision", 100, 600, inf, 0),
        ("revision", 1000, 0, inf, 0),
    ],
)
def test_the_retention_decides_a_regular_compaction(mode, kept, compacted, idle_s, expected):
    facts = {"revision": 1000, "compact_revision": compacted, "idle_s": idle_s}
    assert regular_revision(mode, kept, one_per_second, **facts) == expected


@pytest.mark.parametrize(
    ("percent", "facts", "expected"),
    [
        (74, {}, 0),
        (75, {}, 250),
        (90, {}, 500),
        (89, {"compact_revision": 680}, 700),
        (90, {"compact_revision": 680}, 760),
        (150, {"compact_revision": 760}, 0),
        (82, {"settled_bytes": 780_000}, 0),
        (84, {"settled_bytes": 780_000}, 250),
        (90, {"settled_bytes": 900_000}, 500),
        (75, {"holds": [Hold(100, False)]}, 100),
        (90, {"holds": [Hold(100, False)]}, 500),
        (150, {"holds": [Hold(100, True)]}, 100),
        (150, {"holds": [Hold(100, True)], "compact_revision": 100}, 0),
        (90, {"holds": [Hold(99, True)], "compact_revision": 100}, 550),
        (91, {"settled_bytes": 909_000, "compact_revision": 759}, 0),
        (92, {"settled_bytes": 909_000, "compact_revision": 759}, 760),
        (91, {"settled_bytes": 909_000, "compact_revision": 759, "has_alarm": True}, 760),
        (93, {"v2_bytes": 60_000, "has_alarm": True}, 500),
        (150, {"v2_bytes": 9_000}, 0),
        (80, {"v2_bytes": 190_000}, 0),
        (80, {"v2_bytes": 200_000}, 250),
        (99, {"v2_bytes": 10_000, "compact_revision": 998}, 999),
    ],
)
def test_the_use_of_the_quota_decides_an_early_compaction(percent, facts, expected):
    usage = Usage(1000, 0, percent * QUOTA // 100, 0, QUOTA)._replace(**facts)
    assert early_revision(usage, one_per_second) == expected


class Process:
    """One run of a member, whose monotonic clock has an arbitrary origin."""

    def __init__(self, random, now_s, stored, revision):
        self.offset_s = random.uniform(-1e9, 1e9)
        self.ages = RevisionAges()
        self.ages.merge(now_s + self.offset_s, stored, revision)
        self.stored = stored


class Model:
    """Three members that crash, are replaced and change roles, in steps of a second.

    The members share one store, in which each revision overwrites a key. A compaction frees its
    bytes after a delay. A leader change stops all compactions for some seconds.
    """

    def __init__(self, seed):
        self.random = Random(seed)
        self.now_s = self.leaderless_s = self.freed_s = 0.0
        self.written_s, self.total_bytes = [0.0, 0.0], [0, 0]  # by revision
        self.compacted = self.freed = 0
        self.members = [Process(self.random, 0, [], 1) for _ in range(3)]
        self.leader = 0

    @property
    def revision(self):
        return len(self.written_s) - 1

    @property
    def history_bytes(self):
        return self.total_bytes[-1] - self.total_bytes[self.freed]

    def step(self, written_bytes):
        """Return the leader's `Reached`, or None while there is no leader or rows are deleted."""
        self.now_s += 1
        for _ in range(count := self.random.randint(1, 4)):
            self.written_s.append(self.now_s)
            self.total_bytes.append(self.total_bytes[-1] + written_bytes / count)
        for member in self.members:
            self._sample(member)
        if self.random.random() < 0.01:
            self._restart(self.random.randrange(3))
        if self.now_s >= self.freed_s:
            self.freed = self.compacted
        if self.now_s < self.leaderless_s or self.freed < self.compacted:
            return None
        leader = self.members[self.leader]
        return partial(leader.ages.reached, self.now_s + leader.offset_s)

    def _sample(self, member):
        own_s = self.now_s + member.offset_s
        member.ages.add(own_s, self.revision)
        if self.now_s % 5 == 0:
            member.ages.thin(own_s, self.compacted)
            member.stored = member.ages.samples(own_s)
            assert len(member.stored) < 1000
        if self.now_s % 15 == 0:
            self._poll(member)

    def _poll(self, member):
        for peer in self.members:
            samples = peer.ages.samples(self.now_s + peer.offset_s)
            member.ages.merge(self.now_s + member.offset_s, samples, self.revision)

    def _restart(self, number):
        stored = self.random.choice([self.members[number].stored, []])
        self.members[number] = Process(self.random, self.now_s, stored, self.revision)
        self._poll(self.members[number])
        if number == self.leader:
            self.leader, self.leaderless_s = self.random.randrange(3), self.now_s + 5

    def compact(self, revision):
        """Return the true age of the revision."""
        assert self.compacted < revision <= self.revision
        self.compacted, self.freed_s = revision, self.now_s + self.random.uniform(1, 20)
        return self.now_s - self.written_s[revision]


@pytest.mark.parametrize("seed", range(6))
def test_no_write_is_rejected_if_the_floor_fits(seed):
    model, settled_bytes = Model(seed), 0
    live_bytes = model.random.choice([0, 0.25, 0.499]) * QUOTA
    rates = [(QUOTA - live_bytes) / FLOOR_S * model.random.choice([1, 1, 0.7, 0.1]) for _ in "ab"]
    for rate in rates:
        for _ in range(900):
            freed, reached = model.freed, model.step(rate)
            used_bytes = live_bytes + model.history_bytes
            assert used_bytes < QUOTA
            settled_bytes = used_bytes if model.freed > freed else settled_bytes
            usage = Usage(model.revision, model.compacted, used_bytes, settled_bytes, QUOTA)
            if reached and (revision := early_revision(usage, reached)):
                assert used_bytes >= 0.75 * QUOTA
                floor_s = FLOOR_S if used_bytes < 0.9 * QUOTA else URGENT_FLOOR_S
                assert model.compact(revision) >= floor_s - 1e-3


@pytest.mark.parametrize("seed", range(2))
def test_a_retention_is_kept_and_bounds_the_history_through_restarts(seed):
    model, kept_s = Model(seed), 400.0
    for _ in range(1500):
        reached = model.step(1)
        facts = {"revision": model.revision, "compact_revision": model.compacted, "idle_s": inf}
        if reached and (revision := regular_revision("periodic", kept_s, reached, **facts)):
            assert model.compact(revision) >= kept_s - 1e-3
        assert model.compacted >= bisect_left(model.written_s, model.now_s - kept_s - 50) - 1


def test_a_month_of_samples_stays_small_and_precise():
    ages, now_s = RevisionAges(), 30 * 86_400
    for revision, time_s in enumerate(range(0, now_s + 1, 60), 2):
        ages.add(time_s, revision)
        if revision % 100 == 0:
            ages.thin(time_s, 0)
    assert len(ages.samples(now_s)) < 1000
    for age_s in (300, 43_200, now_s // 2):
        found_s = now_s - (ages.reached(now_s, age_s) - 2) * 60
        assert age_s <= found_s <= age_s * (1 + GAP_SHARE) + 60


def test_samples_of_revisions_that_the_store_lacks_are_ignored():
    ages = RevisionAges()
    ages.merge(0, [(30, 5), (20, 6), (10, 7)], 6)
    assert ages.reached(100, 0) == 6


def test_a_backup_runs_while_it_is_current_or_makes_progress():
    holds = BackupHolds()
    holds.note(b"gone", 5, STALLED_S_MAX - URGENT_FLOOR_S, is_current=True)
    for now_s in (0, STALLED_S_MAX):
        holds.note(b"idle", 9, now_s, is_current=True)
        holds.note(b"slow", 2 + bool(now_s), now_s, is_current=False)
        holds.note(b"stalled", 1, now_s, is_current=False)
    found = {each.revision: each.running_ms > 0 for each in holds.report(STALLED_S_MAX)}
    assert found == {5: False, 9: True, 3: True, 1: False}
    for number in range(BACKUPS_MAX):
        holds.note(b"%d" % number, 20, 1000, is_current=False)
    assert [each.revision for each in holds.report(1000)] == [20] * BACKUPS_MAX


def test_the_forecast_warns_once_per_tenth_with_the_recent_rate():
    forecast, warnings = QuotaForecast(0, 0), []
    use = [*range(0, 750, 10), *range(400, 750, 10), *range(750, 850, 5)]
    for now_s, used_bytes in enumerate(use, 86_400):  # after an idle day
        if forecast.observe(now_s, used_bytes, 1000, 0.5):
            warnings.append((used_bytes, forecast.full_in_s(now_s, used_bytes, 1000)))
    assert warnings == [(500, 50), (600, 40), (700, 30), (800, 30)]


def test_the_forecast_ends_with_the_growth():
    forecast, left_s = QuotaForecast(0, 0), []
    for now_s, used_bytes in enumerate([*range(0, 850, 10), *[850] * 70]):
        forecast.observe(now_s, used_bytes, 1000, 0.5)
        left_s.append(forecast.full_in_s(now_s, used_bytes, 1000))
    assert left_s[90] and not left_s[-1]


@pytest.mark.parametrize("period_s", [90, 300, 3600])
def test_the_forecast_outlasts_the_pauses_of_a_batch_job(period_s):
    forecast, left_s = QuotaForecast(0, 0), []
    for now_s in range(12 * period_s):
        used_bytes = 50 * min(8, now_s // period_s)
        forecast.observe(now_s, used_bytes, 1000, 0.5)
        left_s.append(forecast.full_in_s(now_s, used_bytes, 1000))
    assert all(left_s[3 * period_s : 9 * period_s]) and not left_s[-1]
