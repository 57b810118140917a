"""The order of a rollout, checked against a model of the cluster for generated situations."""

import random
from collections import Counter
from dataclasses import replace
from itertools import combinations

import pytest

from petcd.tools import ToolError
from petcd.tools.apply.ordering import Action, Listed, Program, State, Step, Target, plan


def healthy(number: int, name: str = "") -> State:
    target = Target(name or f"m{number}", f"h{number}", f"https://h{number}:2380")
    return State(target, Program.CURRENT, is_installed=True, is_serving=True, has_traces=True)


def empty(number: int, name: str = "") -> State:
    return State(healthy(number, name).target, Program.CURRENT, differs=True)


def down(number: int) -> State:
    return replace(empty(number), program=Program.UNREACHABLE)


class Model:
    """Hosts and a member list. `run` fails for a step that is impossible or costs the quorum."""

    def __init__(self, voters: list[State], new: list[State]) -> None:
        self.states = {each.target: each for each in (*voters, *new)}
        self.voters = [each.target for each in voters]

    def has_quorum(self, without: Target | None = None) -> bool:
        up = [each for each in self.voters if self.states[each].is_serving and each != without]
        if not any(self.states[each].cut_off_from for each in up):
            return 2 * len(up) > len(self.voters)
        return any(map(self.is_connected, combinations(up, len(self.voters) // 2 + 1)))

    def is_connected(self, group: tuple[Target, ...]) -> bool:
        urls = {each.peer_url for each in group}
        return all(urls.isdisjoint(self.states[each].cut_off_from) for each in group)

    def plan(self) -> list[Step]:
        listed = [Listed(each.name, (each.peer_url,)) for each in self.voters]
        return plan(list(self.states.values()), listed, may_create=True)

    def run(self, action: Action, target: Target) -> None:
        state = self.states[target]
        assert action is Action.REMOVE or state.program is not Program.UNREACHABLE
        assert action in (Action.REMOVE, Action.PACKAGE) or state.program is Program.CURRENT
        restarts = action is Action.INSTALL and state.restarts
        if state.is_serving and (restarts or action in (Action.PACKAGE, Action.RESTART)):
            is_whole = all(self.states[each].is_serving for each in self.voters)
            assert self.has_quorum(without=target) or (is_whole and len(self.voters) <= 2)
        if action is Action.PACKAGE:
            state = replace(state, program=Program.CURRENT, needs_package=False)
        elif action is Action.INSTALL:
            sharing = [each for each in self.states if each.host == target.host and each != target]
            assert not any(
                self.states[each].is_installed or each in self.voters for each in sharing
            )
            assert not state.is_retired and (target in self.voters or not state.was_retired)
            self.voters += [target] * (target not in self.voters)
            state = replace(
                state, is_installed=True, is_serving=True, differs=False, restarts=False
            )
        elif action is Action.RESTART:
            state = replace(state, needs_restart=False)
        elif action is Action.READMIT:
            self.voters.append(target)
        elif action is Action.REMOVE:
            assert state.is_retired
            self.voters.remove(target)
            state = replace(state, is_serving=False)
        else:
            assert action is Action.CLEAN and target not in self.voters
            state = replace(state, is_installed=False)
        self.states[target] = state
        assert self.has_quorum()


def generated(rng: random.Random) -> Model:
    voters, new, upgrades = [], [], rng.random() < 0.4
    for number in range(rng.randint(1, 7)):
        state = healthy(number)
        if number and rng.random() < 0.3:
            state = rng.choice([down(number), empty(number), replace(state, is_serving=False)])
        if number and rng.random() < 0.25:
            state = replace(state, is_retired=True, differs=False)
            if state.program is Program.CURRENT and rng.random() < 0.3:
                new.append(empty(number, f"successor{number}"))
        elif state.is_installed:
            change = rng.randrange(4)
            state = replace(state, differs=change > 1, restarts=change == 3)
            state = replace(state, needs_restart=change == 1, needs_package=upgrades)
        if number and state.is_serving and rng.random() < 0.15:
            peer = rng.choice(voters)
            if peer.is_serving:
                state = replace(state, cut_off_from=frozenset([peer.target.peer_url]))
        voters.append(state)
    for number in range(10, 10 + rng.randrange(3)):
        state = replace(empty(number), was_retired=rng.random() < 0.3, needs_package=upgrades)
        new.append(replace(state, program=Program.MISSING) if upgrades else state)
    return Model(voters, new)


def roll_out(model: Model, rng: random.Random) -> str:
    """Runs a random part of each plan, as an interrupted rollout does."""
    for _ in range(60):
        try:
            steps = model.plan()
        except ToolError as error:
            is_degraded = not all(model.states[each].is_serving for each in model.voters)
            is_degraded |= any(model.states[each].cut_off_from for each in model.voters)
            assert is_degraded or "under a new name" in str(error)
            return "refused"
        if not steps:
            break
        for step in steps[: rng.randint(1, len(steps))]:
            model.run(*step)
    assert not model.plan()
    for target, state in model.states.items():
        assert (target in model.voters) != state.is_retired
        if state.program is not Program.UNREACHABLE:
            assert state.is_installed == state.is_serving != state.is_retired
            assert not (state.differs or state.needs_package or state.needs_restart)
    return "converged"


def test_interrupted_rollouts_keep_the_quorum_and_converge() -> None:
    outcomes: Counter[str] = Counter()
    for seed in range(2000):
        model = generated(rng := random.Random(seed))
        try:
            outcomes[roll_out(model, rng) if model.has_quorum() else "no quorum"] += 1
        except AssertionError as error:
            raise AssertionError(f"seed {seed}") from error
    assert outcomes["converged"] > 1200 and outcomes["refused"] > 50, outcomes


def words(steps: list[Step]) -> str:
    return ", ".join(f"{action.name.lower()} {target.name}" for action, target in steps)


@pytest.mark.parametrize(
    ("old", "expected"),
    [(down(3), "remove m3, install m4"), (healthy(3), "install m4, remove m3, clean m3")],
)
def test_only_a_dead_member_leaves_before_its_successor_joins(old: State, expected: str) -> None:
    model = Model([healthy(1), healthy(2), replace(old, is_retired=True)], [empty(4)])
    assert words(model.plan()) == expected


def test_the_only_member_that_both_others_reach_neither_restarts_nor_leaves() -> None:
    cut = [healthy(2), replace(healthy(3), cut_off_from=frozenset([healthy(2).target.peer_url]))]
    for change in "needs_restart", "needs_package", "restarts", "is_retired":
        with pytest.raises(ToolError, match="the link between m2 and m3 is broken"):
            Model([replace(healthy(1), **{change: True}), *cut], []).plan()
    cut[0] = replace(cut[0], needs_restart=True)
    assert words(Model([replace(healthy(1), differs=True), *cut], []).plan()) == (
        "install m1, restart m2"
    )


def test_a_broken_member_is_updated_first() -> None:
    states = [
        replace(healthy(n), differs=True, restarts=True, is_serving=n != 2) for n in (1, 2, 3)
    ]
    assert words(Model(states, []).plan()) == "install m2, install m1, install m3"


@pytest.mark.parametrize("may_create", [False, True])
@pytest.mark.parametrize("traces", range(8))
def test_any_trace_of_a_cluster_prevents_a_new_one(may_create: bool, traces: int) -> None:
    states = [replace(empty(n), has_traces=bool(traces >> n & 1)) for n in range(3)]
    last = "create" if may_create and not traces else "install"
    assert words(plan(states, [], may_create=may_create)) == f"install m0, install m1, {last} m2"


def test_a_new_cluster_needs_every_host() -> None:
    with pytest.raises(ToolError, match="all of its hosts"):
        plan([down(1), empty(2), empty(3)], [], may_create=True)


def test_an_unknown_voter_is_refused_and_an_unknown_learner_is_left_alone() -> None:
    known, other = Listed("m1", ("https://h1:2380",)), Listed("x", ("https://x:2380",))
    assert not plan([healthy(1)], [known, other._replace(is_learner=True)], may_create=False)
    with pytest.raises(ToolError, match="does not describe"):
        plan([healthy(1)], [known, other], may_create=False)
