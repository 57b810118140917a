"""The current code offers every documented interface of the releases since 0.7.0."""

import pytest

from devtools.interfaces import ROOT, STORED, incompatibilities, list_interfaces
from devtools.interfaces.names import Names
from testkit.releases import RELEASES

LISTS = {file.stem: file.read_text().splitlines() for file in STORED.glob("*.txt")}
# The changelog names each of these changes.
ACCEPTED = (
    "command etcdutl remove-checksums is gone",
    *(f"name petcd.{kind}Watch.has_news is gone" for kind in ("", "Async")),
    *(f"name petcd.{kind}Lease.tell is gone" for kind in ("", "Async")),
    *(
        f"route peer /petcd/{name} is gone"
        for name in ("facts", "leadership", "log-position", "status")
    ),
)


@pytest.mark.timeout(600)
def test_no_released_name_parameter_command_flag_or_route_is_gone():
    assert LISTS.keys() == RELEASES.keys()
    routes = {line for lines in LISTS.values() for line in lines if line.startswith("route ")}
    current = list_interfaces(ROOT / "src", {line.split()[2] for line in routes})
    found = [
        f"{version}: {problem}"
        for version, lines in LISTS.items()
        for problem in incompatibilities(lines, current)
        if problem not in ACCEPTED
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
