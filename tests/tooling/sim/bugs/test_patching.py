"""The patches of seeded bugs apply, revert, and detect a target that has changed."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from typing import Any

import pytest

from petcd.core.raft.log import RaftLog
from petcd.core.raft.roles import candidate, election
from sim.bugs import SEEDED_BUGS, expected, injected, names
from sim.bugs.patching import Patch, StalePatch, applied, everywhere

pytestmark = pytest.mark.slow

State = dict[tuple[str, Any], dict[str, Any]]


def state() -> State:
    """Everything that can be patched: attributes of modules and of their classes."""
    return {(module, owner): vars(owner).copy() for module, owner in owners()}


def changed_modules(before: State) -> set[str]:
    """Return the modules in which an attribute has been added, removed or replaced."""
    return {
        module
        for (module, owner), old in before.items()
        if vars(owner) != old and without_dunders(vars(owner)) != without_dunders(old)
    }


def without_dunders(attributes: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in attributes.items() if not name.startswith("__")}


def owners() -> Iterator[tuple[str, Any]]:
    for key, module in sorted(sys.modules.items()):
        if key.startswith(("petcd.", "sim.")):
            yield key, module
            for one in list(vars(module).values()):
                if isinstance(one, type) and one.__module__ == key:
                    yield key, one


def test_there_are_enough_seeded_bugs_and_each_is_documented() -> None:
    assert len(names()) >= 40
    for bug in SEEDED_BUGS.values():
        assert bug.source
        assert bug.breaks.endswith(".")
        assert expected(bug.name) == bug.violated
        assert bug.violated
        assert bug.seeds <= 200


@pytest.mark.parametrize("name", names())
def test_a_seeded_bug_is_applied_and_fully_reverted(name: str) -> None:
    """`StalePatch` means that the code has changed, and that the seeded bug must be updated."""
    injected(name)  # everything it needs is imported
    before = state()
    with injected(name):
        changed = changed_modules(before)
    assert not changed_modules(before)
    assert changed
    assert any(module.startswith("petcd.") for module in changed) or name.startswith(
        ("wiped disk", "install not finished", "corrupt WAL recreated")
    )


def test_a_seeded_bug_is_reverted_after_an_error() -> None:
    before = state()
    with pytest.raises(ZeroDivisionError), injected("torn tail accepted"):
        assert changed_modules(before)
        raise ZeroDivisionError
    assert not changed_modules(before)


def test_a_function_is_replaced_under_every_name() -> None:
    def poll(r: Any, voter: int, kind: int, granted: bool) -> int:
        return 0

    with applied(everywhere(election, "poll", poll)):
        assert candidate.poll is poll  # type: ignore[attr-defined]
        assert election.poll is poll
    assert candidate.poll is election.poll  # type: ignore[attr-defined]
    assert election.poll is not poll


@pytest.mark.parametrize(
    "patch",
    [
        Patch(RaftLog, "is_gone", lambda self: True),
        Patch(RaftLog, "is_up_to_date", lambda self: True),
        Patch(RaftLog, "is_up_to_date", 5),
        Patch(election, "PRE_ELECTION", lambda: None),
    ],
)
def test_a_patch_that_does_not_match_its_target_is_rejected(patch: Patch) -> None:
    with pytest.raises(StalePatch):
        applied([patch])
