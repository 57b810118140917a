"""Complete simulation runs are deterministic, detect violations, and fail without traffic."""

import gc
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from petcd.core.lease import Lessor
from petcd.server.durability.wal_writer import WRITING
from sim.bounds import applied_bounds
from sim.campaign_report import Reporter, command_of, failure_lines
from sim.cluster import running
from sim.cluster_suite import run_seed, saved_regressions
from sim.disk import Disk, Inode
from sim.features import CHANCES, features_of
from sim.options import Options
from sim.outcome import Outcome
from sim.simulation import Simulation

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]
SHORT = Options(duration_s=15.0)
SMALL = "production,steps.STEP_ROWS=1,snapshot_count=10,snapshot_catchup_entries=2"


@pytest.fixture(autouse=True)
def _rare_garbage_collections() -> Iterator[None]:
    """A run keeps its whole history, so frequent collections would free almost nothing."""
    thresholds = gc.get_threshold()
    gc.set_threshold(200_000)
    yield
    gc.set_threshold(*thresholds)


@pytest.fixture(scope="module")
def outcome() -> Outcome:
    return run_seed(SHORT._replace(seed=7))


def finished(options: Options) -> Simulation:
    with applied_bounds(options):
        sim = Simulation(options)
        sim.run()
    return sim


def digest_of(hash_seed: str, seed: int, *more: str) -> str:
    """The digest that `python -m sim` prints, in a process of its own."""
    words = ["-m", "sim", "--seed", str(seed), "--duration-s", "15", *more]
    path = os.pathsep.join((str(ROOT / "src"), str(ROOT)))
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": path}
    ended = subprocess.run(
        [sys.executable, *words], env=environment, capture_output=True, text=True, timeout=60
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = re.search(r"^digest (\w+)$", ended.stdout, re.MULTILINE)
    assert found, ended.stdout
    return found[1]


def test_a_seed_gives_the_same_run_in_any_process(outcome: Outcome) -> None:
    first = digest_of("1", seed=5)
    assert digest_of("2", seed=5) == first
    assert f"{run_seed(SHORT._replace(seed=5)).digest:x}" == first
    assert f"{outcome.digest:x}" != first


def test_the_seed_determines_passwords_and_tokens() -> None:
    with_users = ("--features", "users", "--members", "3")
    assert digest_of("1", 12, *with_users) == digest_of("2", 12, *with_users)


def test_a_run_passes_and_reports_its_statistics(outcome: Outcome) -> None:
    assert outcome.failure == ""
    assert outcome.answered > 300
    assert outcome.revisions > 100
    assert sum(outcome.faults.values()) > 0


def test_a_term_that_is_not_yet_durable_is_not_sampled() -> None:
    sim = Simulation(SHORT._replace(seed=7, duration_s=2.0))
    sim.run()
    members, slots = sim.history.members, running(sim.slots)
    assert len(slots) > 1
    members.clear()
    engine = slots[0].engine
    assert engine is not None
    engine.replication.wal_writer._state = WRITING
    sim._sample()
    assert {sample.member for sample in members} == {slot.number for slot in slots[1:]}


@pytest.mark.parametrize("members", [1, 5])
def test_clusters_may_have_other_sizes(members: int) -> None:
    assert run_seed(SHORT._replace(seed=8, members=members)).failure == ""


def test_members_pause_and_crash_in_the_middle_of_entries() -> None:
    options = SHORT._replace(features="small-steps", kinds="crash-while-applying", interval_s=1.0)
    sim = finished(options._replace(bounds=SMALL))
    assert sim.small_steps.pauses > 100
    assert any(slot.run is not None and slot.run.number > 1 for slot in sim.slots)


@pytest.mark.parametrize("clients", ["v2", "users"])
def test_backups_match_the_cluster_across_crashes_and_snapshots(clients: str) -> None:
    options = SHORT._replace(
        members=3,
        features=f"backup,small-steps,{clients}",
        kinds="crash-while-applying,isolated-while-applying,power-cut",
        interval_s=3.0,
        bounds=SMALL,
        duration_s=20.0,
    )
    sim = finished(options)
    assert sim.backups is not None and sim.backups.snapshots > 5
    assert any(slot.runs > 1 for slot in sim.slots)


def test_the_cluster_version_rises_and_falls_under_faults() -> None:
    for seed in range(2, 7):  # not every seed completes a downgrade
        sim = Simulation(SHORT._replace(seed=seed, features="versions", duration_s=40.0))
        sim.run()
        operator = sim.version_operator
        assert operator is not None
        if operator.accepted and operator.seen >= {"3.6.0", "3.7.0"}:
            return
    pytest.fail("no run has both versions")


def test_snapshots_are_sent_and_received_in_the_middle_of_entries() -> None:
    options = SHORT._replace(
        members=3,
        features="small-steps",
        kinds="isolated-while-applying",
        interval_s=4.0,
        bounds=SMALL,
        duration_s=30.0,
    )
    sending = receiving = 0
    for seed in range(1, 11):  # not every seed reaches both cases
        sim = finished(options._replace(seed=seed))
        sending += sim.small_steps.pauses_while_sending
        receiving += sim.small_steps.pauses_while_receiving
        if sending and receiving:
            break
    assert sending and receiving


def test_the_seed_draws_members_and_features() -> None:
    drawn = [features_of(Options(seed=seed)) for seed in range(1, 105)]
    assert Counter(each.members for each in drawn) == {1: 8, 2: 24, 3: 24, 4: 24, 5: 24}
    for name in CHANCES.keys() - {"old-credentials"}:
        assert 3 < sum(each.has(name) for each in drawn) < 90, name
    plain = features_of(Options(seed=1, members=4, features="none"))
    assert plain.members == 4 and not any(plain[1:])
    chosen = features_of(Options(seed=1, features="v2,quota"))
    assert chosen.quota_bytes > 0 and chosen.names == {"v2", "quota"}
    with pytest.raises(ValueError, match="no such feature: v4"):
        features_of(Options(features="v2,v4"))
    with pytest.raises(ValueError, match="v2 and users cannot be combined"):
        features_of(Options(features="v2,users"))
    with pytest.raises(ValueError, match="old-credentials needs the feature users"):
        features_of(Options(features="old-credentials"))


def test_a_run_with_authentication_passes_and_rejects_some_requests() -> None:
    sim = Simulation(SHORT._replace(seed=9, members=3, features="quota,slow-watchers,users"))
    sim.run()
    reasons = {getattr(op.response, "reason", "") for op in sim.history.operations}
    assert {"permission denied", "user name is empty"} <= reasons
    assert sim.users is not None and len(sim.users.record.moments()) > 15


def test_a_run_with_a_quota_slow_watchers_and_v2_passes() -> None:
    everything = SHORT._replace(seed=9, members=3, features="quota,slow-watchers,v2")
    assert run_seed(everything).failure == ""


def test_a_disk_that_ignores_syncs_causes_a_reproducible_failure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def lie(self: Disk, path: str, inode: Inode) -> None:
        """Report success without syncing."""

    monkeypatch.setattr(Disk, "sync", lie)
    runs = [
        Options(seed=seed, duration_s=30.0, kinds="power-cut-of-all", interval_s=3.0)
        for seed in range(1, 11)
    ]
    outcomes = (run_seed(options) for options in runs)
    failed = next(outcome for outcome in outcomes if outcome.failure)
    words = command_of(failed.options).split()[2:]
    again = run_seed(Options.parse(words))
    assert (again.failure, again.digest) == (failed.failure, failed.digest)
    assert failure_lines(failed)[-1].endswith(command_of(failed.options))


def test_no_disk_fault_is_injected_until_all_members_have_applied_a_promotion(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sim = Simulation(SHORT._replace(seed=7, members=3, duration_s=2.0, kinds="disk-lost"))
    sim.run()
    admin, behind = sim.admin, sim.slots[0].engine
    assert admin is not None and behind is not None and admin.can_spare_a_disk()
    known = behind.member.membership.members()
    not_promoted = [replace(known[0], is_learner=True), *known[1:]]
    monkeypatch.setattr(behind.member.membership, "members", lambda: not_promoted)
    monkeypatch.setattr(admin, "membership", lambda: sim.slots[1].engine.member.membership)
    assert not admin.can_spare_a_disk()


def test_an_undecided_run_is_reported(outcome: Outcome, capsys: pytest.CaptureFixture[str]) -> None:
    options = outcome.options
    for each in (outcome, outcome._replace(undecided=True)):
        Reporter(runs=9).add(each)
    told = capsys.readouterr().out
    assert told.startswith("UNDECIDED") and told.endswith(f"{options.text()} --search-factor 20\n")
    assert Options.parse(told.split("./dev sim ")[1].split()) == options._replace(search_factor=20)


def test_a_run_without_traffic_is_invalid() -> None:
    outcome = run_seed(SHORT._replace(clients=0, faults=False))
    assert "invalid run" in outcome.failure


def test_options_round_trip_through_their_text_form() -> None:
    options = Options(
        seed=9, members=5, faults=False, duration_s=1.5, kinds="split,power-cut", bounds="tiny"
    )
    assert Options.parse(options.text().split()) == options
    assert Options(seed=3).text() == "--seed 3"
    with pytest.raises(ValueError, match="unknown option --colour"):
        Options.parse(["--colour", "fine"])


# `./dev sim --regressions` also runs the long ones.
SHORT_REGRESSIONS = [options for options in saved_regressions() if options.duration_s <= 60]


@pytest.mark.parametrize("options", SHORT_REGRESSIONS, ids=Options.text)
def test_saved_regressions_pass(options: Options) -> None:
    outcome = run_seed(options)
    assert outcome.failure == "", "\n".join(failure_lines(outcome))


def test_a_renewal_that_returns_the_leaders_minimum_ttl_is_a_violation(monkeypatch) -> None:
    renew = Lessor.renew
    monkeypatch.setattr(
        Lessor,
        "renew",
        lambda self, *args: (ttl := renew(self, *args)) and max(ttl, self.ttl_s_min),
    )
    options = SHORT._replace(
        features="mixed-timeouts,shared-leases", kinds="leadership-transfer", interval_s=1.0
    )
    failures = (run_seed(options._replace(seed=seed)).failure for seed in range(2, 10))
    assert "promises more than the granted TTL" in next(filter(None, failures), "")
