"""--bootstrap-expect publishes and stores each step of the agreement."""

import asyncio
from contextlib import closing
from unittest.mock import Mock

import pytest

from petcd.core.cluster.startup import Action, Candidate, Report, decide_bootstrap
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.start.bootstrap_expect import (
    agree_on_members,
    confirm_members,
    was_in_cluster,
    with_members,
)
from petcd.storage.datadir import DataDir
from tests.support.harness.skipping_loop import run_skipping
from tests.support.members.startup_fakes import (
    JOIN_URL,
    Peers,
    config_of,
    initial_cluster,
    report,
    url,
)


@pytest.fixture
def config():
    return config_of(bootstrap_expect=1)


@pytest.fixture
def data(tmp_path):
    with closing(DataDir(path=str(tmp_path))) as directory:
        yield directory


def test_the_agreed_members_are_stored_and_the_nonce_is_used_once(config, data, monkeypatch):
    peers, state = Peers(monkeypatch), MemberState()
    state.is_empty = True

    async def scenario():
        agreement = asyncio.create_task(agree_on_members(config, data, None, state, Mock()))
        for _ in range(2):
            await asyncio.sleep(1)
            assert state.is_empty and not agreement.done()
            peers.reports[JOIN_URL] = Report(True, candidate=state.candidate, sees=state.sees)
        assert await asyncio.wait_for(agreement, 1) == (state.candidate,)

    run_skipping(scenario())
    assert not state.is_empty and not was_in_cluster(data)
    assert confirm_members(data) == (state.candidate,)
    assert was_in_cluster(data)


def test_a_member_joins_a_ready_cluster_and_keeps_its_nonce_across_restarts(
    config, data, monkeypatch
):
    Peers(monkeypatch).reports[JOIN_URL] = report()
    first, second = MemberState(), MemberState()
    for state in (first, second):
        assert asyncio.run(agree_on_members(config, data, None, state, Mock())) == ()
        assert state.why_not_ready() == Phase.BOOTSTRAPPING
    assert first.candidate == second.candidate


def test_only_an_agreed_member_gets_the_static_configuration(config):
    one, two = (Candidate(f"m{n}", (url(n),), f"nonce{n}") for n in (1, 2))
    assert with_members(config, (two,)) is config
    assert with_members(config, (one, two)).initial_cluster == initial_cluster(1, 2)


@pytest.mark.parametrize("second_has_password", [False, True])
def test_all_initial_members_need_the_root_password_if_one_has_it(second_has_password):
    one = Candidate("m1", (url(1),), "a", True)
    two = Candidate("m2", (url(2),), "b", second_has_password)
    responses = {each.name: Report(True, candidate=each, sees=("a", "b")) for each in (one, two)}
    decision = decide_bootstrap(one, 2, responses)
    assert (decision.action is Action.BOOTSTRAP) == second_has_password
    assert decision.reason.startswith("m2 must have") != second_has_password


@pytest.mark.parametrize(
    ("other", "reason"),
    [
        (Report(cluster_id=7), "has data of the cluster 7"),
        (Report(True, candidate=Candidate("m2", ("u1",), "a")), "its own --name"),
        (Report(True, candidate=Candidate("m1", ("u2",), "a")), "its own --name"),
        (Report(), "is loading its data"),
        (Report(True), "runs without --bootstrap-expect"),
        (Report(True, candidate=Candidate("m2", ("u2",), "b")), "lead to 1 members"),
        (Report(True, candidate=Candidate("m1", ("u1",), "a")), "m1 must reach the same"),
        (Report(True, candidate=Candidate("m1", ("u1",), "a"), sees=("a", "b")), "m1 is about to"),
    ],
)
def test_a_waiting_member_names_its_obstacle(other, reason):
    own = Report(True, candidate=Candidate("m2", ("u2",), "b"), sees=("a", "b"))
    assert reason in decide_bootstrap(own.candidate, 2, {"own": own, "other": other}).reason
