"""The current code offers every interface of every release."""

import pytest

from devtools.interfaces import ROOT, STORED, incompatibilities, list_interfaces
from devtools.interfaces.names import Names
from tests.support.harness.released import RELEASES

LISTS = {file.stem: file.read_text().splitlines() for file in STORED.glob("*.txt")}


@pytest.mark.timeout(600)
def test_no_released_name_parameter_command_flag_or_route_is_gone():
    assert LISTS.keys() >= {"abdf734", *RELEASES.values()}
    routes = {line for lines in LISTS.values() for line in lines if line.startswith("route ")}
    current = list_interfaces(ROOT / "src", {line.split()[2] for line in routes})
    found = [
        f"{commit}: {problem}"
        for commit, lines in LISTS.items()
        for problem in incompatibilities(lines, current)
    ]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        (lambda a=0, b=1, c=2, *, d=3: None, None),
        (lambda a: None, "b is gone"),
        (lambda a, b: None, "b lost optional"),
        (lambda a, c=2, b=1: None, "b lost position=1"),
        (lambda a, *, b=1: None, "b lost position=1"),
        (lambda a, b=1, *, c: None, "c is new and required"),
    ],
)
def test_a_signature_may_change_only_if_old_calls_keep_working(changed, problem):
    before, after = Names(), Names()
    before.describe("f", lambda a, b=1: None)
    after.describe("f", changed)
    expected = [f"parameter f {problem}"] if problem else []
    assert incompatibilities(before.lines, after.lines) == expected
