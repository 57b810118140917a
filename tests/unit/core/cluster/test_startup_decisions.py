"""The decisions of a starting member: bootstrapping, and checking its identity."""

import itertools
import random

import pytest

from petcd.core.cluster import MemberInfo
from petcd.core.cluster.identity import Data, Local, Survey, confirmers, decide
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.startup import (
    Action,
    Candidate,
    RemoteCluster,
    Report,
    Silence,
    Standing,
    bootstrap_obstacle,
    decide_bootstrap,
    nonces_seen,
)

A, B, C = (Candidate(name, (f"http://{name}:2380",), name * 4) for name in "abc")
CLOSED, TIMEOUT = Silence("connection refused", is_absent=True), Silence("timeout")
EMPTY, LOADING, SURVIVOR = Report(is_empty=True), Report(), Report(cluster_id=7, member_id=2)
LED = SURVIVOR._replace(has_leader=True, is_ready=True)


def offers(*candidates):
    sees = tuple(sorted(each.nonce for each in candidates))
    return {f"u{n}": EMPTY._replace(candidate=c, sees=sees) for n, c in enumerate(candidates)}


def test_only_the_lowest_name_proposes_the_initial_members():
    actions = [decide_bootstrap(own, 3, offers(C, A, B)).action for own in (A, B, C)]
    assert actions == [Action.BOOTSTRAP, Action.WAIT, Action.WAIT]


@pytest.mark.parametrize(
    "third", [CLOSED, TIMEOUT, EMPTY, LOADING, SURVIVOR, EMPTY._replace(candidate=C)]
)
def test_any_doubt_about_one_member_prevents_the_bootstrap(third):
    assert decide_bootstrap(A, 3, {**offers(A, B, C), "u2": third}).action is Action.WAIT


@pytest.mark.parametrize("third", [B, C._replace(name="b"), C._replace(peer_urls=B.peer_urls)])
def test_the_initial_members_must_be_distinct(third):
    assert decide_bootstrap(A, 3, offers(A, B, third)).action is Action.WAIT


def test_a_wiped_initial_member_joins_instead_of_taking_its_old_id():
    responses = {"u0": LED._replace(initial=(A, B, C)), "u1": CLOSED}
    assert decide_bootstrap(C, 3, responses).initial == (A, B, C)
    assert decide_bootstrap(C._replace(nonce="new"), 3, responses).action is Action.JOIN


class Machine:
    """Polls one URL per step, so that its responses are outdated when it decides."""

    def __init__(self, name, nonce):
        self.own = Candidate(name, (name,), str(nonce))
        self.report, self.responses = EMPTY._replace(candidate=self.own), {}

    def step(self, machines, rng, loss):
        if missing := [name for name in machines if name not in self.responses]:
            name = rng.choice(missing)
            self.responses[name] = TIMEOUT if rng.random() < loss else machines[name].report
        elif self.report.is_empty:
            responses, self.responses = self.responses, {}
            self.report = self.report._replace(sees=nonces_seen(len(machines), responses))
            if initial := decide_bootstrap(self.own, len(machines), responses).initial:
                self.report = Report(cluster_id=hash(initial), initial=initial)


def test_delays_losses_and_wipes_never_leave_data_of_two_clusters():
    for seed in range(300):
        rng, nonces = random.Random(seed), itertools.count()
        machines = {name: Machine(name, next(nonces)) for name in "abc"}
        speeds = [rng.choice((1, 8)) for _ in machines]
        for step in range(800):
            (name,), has_faults = rng.choices("abc", speeds), step < 300
            if has_faults and rng.random() < (0.3 if machines[name].report.initial else 0.005):
                machines[name] = Machine(name, next(nonces))
            machines[name].step(machines, rng, 0.05 * has_faults)
            clusters = {each.report.cluster_id for each in machines.values()} - {0}
            assert len(clusters) <= 1, seed
        assert clusters, seed


@pytest.mark.parametrize(
    ("other", "is_allowed", "is_allowed_if_expected"),
    [
        (EMPTY, True, True),
        (CLOSED, True, False),
        *((other, False, False) for other in (TIMEOUT, LOADING, SURVIVOR, LED)),
    ],
)
def test_bootstrap_only_needs_evidence_against_a_cluster(other, is_allowed, is_allowed_if_expected):
    responses = {"own": CLOSED, "other": other}
    assert (not bootstrap_obstacle(0, responses)) == is_allowed
    assert (not bootstrap_obstacle(2, responses)) == is_allowed_if_expected


MEMBERS = [MemberInfo(n, (f"u{n}",)) for n in (1, 2, 3)]
OWN = Local(
    Data.LOADED,
    Applicant("m1", ("u1",)),
    joins=True,
    cluster_id=7,
    member_id=1,
    members=MEMBERS,
    standing=Standing.MEMBER,
    last_index=50,
    term=4,
    voters=frozenset((1, 2, 3)),
    process_id="own",
)
CLONE, ALONE = OWN._replace(standing=Standing.OTHER), OWN._replace(members=MEMBERS[:1])
EVICTED = LED._replace(standing=Standing.REMOVED_AUTOMATICALLY)
WITNESS = LED._replace(acknowledged=51, last_term=4)
FORCED = LED._replace(standing=Standing.REMOVED)


def survey_of(reports, **fields):
    return Survey({f"r{n}": report for n, report in enumerate(reports)}, **fields)


def action_of(local, reports, **fields):
    return decide(local, survey_of(reports, **fields)).action


@pytest.mark.parametrize(
    ("stored", "reports", "action"),
    [
        (OWN, [], Action.RUN),
        (OWN, [WITNESS._replace(acknowledged=50, lists_urls=True)], Action.RUN),
        (OWN, [WITNESS], Action.CONFIRM),
        (OWN, [WITNESS._replace(last_term=3)], Action.RUN),
        (OWN, [WITNESS, LED._replace(member_id=1)], Action.REFUSE),
        (OWN, [EVICTED], Action.CONFIRM),
        (OWN, [EVICTED._replace(cluster_id=8)], Action.RUN),
        (OWN, [FORCED], Action.REMOVED),
        (CLONE, [], Action.CONFIRM),
        (CLONE, [LED._replace(cluster_id=8)], Action.CONFIRM),
        (CLONE, [LED._replace(member_id=1)], Action.CONFIRM),
        (CLONE, [LED._replace(standing=Standing.MEMBER)], Action.RUN),
        (ALONE, [WITNESS._replace(lists_urls=True)], Action.REFUSE),
        (ALONE, [LED._replace(lists_urls=True, cluster_id=8)], Action.REFUSE),
        (ALONE, [SURVIVOR._replace(lists_urls=True)], Action.RUN),
    ],
)
def test_a_member_with_data_checks_its_identity(stored, reports, action):
    assert action_of(stored, reports) is action
    is_running = any(report.member_id == stored.member_id for report in reports)
    without_join = action_of(stored._replace(joins=False), reports)
    assert without_join is (Action.REFUSE if is_running else Action.RUN)


def test_data_that_does_not_name_its_member_yet_runs_only_once_the_cluster_confirms_the_id():
    stored = Local(Data.LOADED, OWN.applicant, joins=True, cluster_id=7, member_id=1)
    cases = ([], [LED], [LED._replace(standing=Standing.MEMBER)], [Report(is_ready=True)])
    actions = [action_of(stored, reports) for reports in cases]
    assert actions == [Action.WAIT, Action.WAIT, Action.RUN, Action.RUN]


@pytest.mark.parametrize(
    ("stored", "report", "confirmed", "action"),
    [
        (CLONE, LED, Standing.OTHER, Action.REJOIN),
        (CLONE, LED, Standing.MEMBER, Action.RUN),
        (CLONE, LED, Standing.UNKNOWN, Action.CONFIRM),
        (CLONE, FORCED, Standing.UNKNOWN, Action.REJOIN),
        (OWN, WITNESS, Standing.MEMBER, Action.REJOIN),
        (OWN, WITNESS, Standing.UNKNOWN, Action.CONFIRM),
        (OWN, EVICTED, Standing.UNKNOWN, Action.REJOIN),
        (OWN, EVICTED, Standing.MEMBER, Action.RUN),
    ],
)
def test_only_a_confirmed_member_list_lets_a_member_rejoin(stored, report, confirmed, action):
    assert action_of(stored, [report]) is Action.CONFIRM
    assert action_of(stored, [report], confirmed=confirmed) is action


def test_a_member_of_another_cluster_or_history_confirms_nothing():
    others = [SURVIVOR, LED._replace(cluster_id=8), LED._replace(standing=Standing.OTHER_HISTORY)]
    assert not confirmers(OWN, survey_of(others))
    assert len(confirmers(OWN, survey_of([LED, EVICTED, Report(is_ready=True)]))) == 3


def test_one_report_of_the_same_cluster_proves_a_removal():
    own = OWN._replace(data=Data.RUNNING, is_serving=True)
    serving = LED._replace(member_id=3, standing=Standing.MEMBER)
    for report, action in ((FORCED, Action.REMOVED), (EVICTED, Action.RESTART)):
        assert action_of(own, [serving, report]) is action
        assert action_of(own, [report._replace(cluster_id=8)]) is Action.RUN


@pytest.mark.parametrize("data", [Data.LOADED, Data.RUNNING])
def test_a_provisional_recovery_stops_no_member_that_serves_clients_or_has_later_writes(data):
    own, forced = OWN._replace(data=data), FORCED._replace(is_provisional=True, last_write=(3, 40))
    for written, stops in (((3, 40), True), ((2, 50), True), ((3, 41), False), ((4, 9), False)):
        assert (action_of(own._replace(last_write=written), [forced]) is Action.REMOVED) == stops
    serving = LED._replace(member_id=3, standing=Standing.MEMBER)
    assert action_of(own, [forced, serving._replace(is_ready=False)]) is Action.REMOVED
    assert action_of(own, [forced, serving]) is Action.RUN
    assert action_of(own._replace(is_serving=True), [forced]) is Action.RUN


@pytest.mark.parametrize(
    ("voters", "running", "is_rejected"),
    [
        ((1, 2, 3), (), False),
        ((1, 2, 3), (2,), True),
        ((1, 2, 3, 4, 5), (2,), False),
        ((1, 2, 3, 4, 5), (2, 3), True),
        ((1, 2, 3), (9,), False),  # a learner
        ((1,), (9,), False),
        ((2, 3, 4), (2,), False),
        ((2, 3, 4), (2, 4), True),
        ((2,), (2,), True),
    ],
)
def test_force_new_cluster_is_rejected_if_the_survivors_are_a_quorum(voters, running, is_rejected):
    members = [MemberInfo(n, (f"u{n}",), is_learner=n == 9) for n in (*voters, 9)]
    lists = {f"u{n}": RemoteCluster(7, tuple(members)) for n in running}
    action = action_of(OWN._replace(data=Data.FLAGGED), [], lists=lists)
    assert action is (Action.REJECT_FLAG if is_rejected else Action.FORCE)


def test_only_voters_that_list_a_forced_member_are_its_former_quorum():
    def are_a_quorum(reports):
        return action_of(ALONE._replace(data=Data.PROVISIONAL), reports) is Action.HOLD

    working = LED._replace(lists_urls=True, voters=frozenset({1, 2, 3}))
    own, two, three = (working._replace(member_id=n) for n in (1, 2, 3))
    assert are_a_quorum([two, three])
    changes = ({"lists_urls": False}, {"cluster_id": 8}, {"member_id": 9})
    replaced = [working._replace(member_id=n, voters=frozenset({1, 2, 4})) for n in (2, 4)]
    assert are_a_quorum(replaced)
    five = [working._replace(member_id=n, voters=frozenset(range(1, 6))) for n in (2, 3, 4)]
    assert are_a_quorum(five) and not are_a_quorum(five[:2])
    for third in (own, two, *(three._replace(**change) for change in changes)):
        assert not are_a_quorum([two, third])


def test_an_initial_member_waits_while_the_join_urls_lead_to_two_clusters():
    responses = {"u1": Report(cluster_id=7, initial=(A, B, C))}
    assert decide_bootstrap(A, 3, responses).action is Action.BOOTSTRAP
    assert decide_bootstrap(A, 3, {**responses, "u2": Report(cluster_id=8)}).action is Action.WAIT
