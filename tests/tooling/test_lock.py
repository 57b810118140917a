"""`constraints.txt` locks every requirement of `pyproject.toml`, and `.venv` follows it."""

import itertools
from importlib.metadata import requires, version

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from devtools.environment import LOCK, project_table, requirements

TABLE = project_table()
DECLARED = [
    *(line for group in ("runtime", *TABLE["dependency-groups"]) for line in requirements(group)),
    *itertools.chain(*TABLE["project"]["optional-dependencies"].values()),
    *TABLE["build-system"]["requires"],
]


def applicable(lines, **environment):
    found = [Requirement(line) for line in lines if not line.startswith("#")]
    return [each for each in found if not each.marker or each.marker.evaluate(environment)]


def locked(**environment):
    """Also rejects options and URLs, which could name an index."""
    pins = applicable(LOCK.read_text().splitlines(), **environment)
    assert all(str(pin.specifier).startswith("==") for pin in pins)
    return {canonicalize_name(pin.name): str(pin.specifier)[2:] for pin in pins}


@pytest.mark.parametrize("system", ["linux x86_64", "linux aarch64", "darwin arm64"])
def test_each_requirement_has_a_locked_version_in_its_range(system):
    environment = dict(zip(("sys_platform", "platform_machine"), system.split(), strict=True))
    versions = locked(**environment)
    for wanted in applicable(DECLARED, **environment):
        found = versions.get(canonicalize_name(wanted.name))
        assert found and found in wanted.specifier, f"{wanted}: run ./dev lock"


def test_the_dependencies_that_the_packages_copy_have_their_locked_versions():
    versions, needed = locked(), applicable(requirements("runtime"))
    for each in needed:
        assert version(each.name) == versions[canonicalize_name(each.name)], each
        needed += applicable(requires(each.name) or [])
