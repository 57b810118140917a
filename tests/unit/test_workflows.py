"""The GitHub workflows: when a release is published, and that its files have distinct names."""

import itertools
import re
import sysconfig
import tomllib
from fnmatch import fnmatch
from pathlib import Path

import pytest
import yaml

from petcd.tools.compiling.platform_tag import platform_tag

ROOT = Path(__file__).resolve().parents[2]
RELEASE, TEST = (
    yaml.load((ROOT / f".github/workflows/{name}.yml").read_text(), yaml.BaseLoader)
    for name in ("release", "test")
)
# The first bytes of a library, by the architectures that it was compiled for.
MACH_O = {
    "arm64": bytes.fromhex("cffaedfe0c000001"),
    "x86_64": bytes.fromhex("cffaedfe07000001"),
    "both": bytes.fromhex("cafebabe00000002"),
}


@pytest.fixture
def macos_tag(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def tag(python_platform: str, compiled_for: str) -> str:
        monkeypatch.setattr(sysconfig, "get_platform", lambda: python_platform)
        (tmp_path / "library.so").write_bytes(MACH_O[compiled_for] + bytes(24))
        return platform_tag([tmp_path / "library.so"])

    return tag


def holds(condition: str, **github: str) -> bool:
    """Evaluates a job's `if`, which must have the form `github.a == 'x' && github.b == 'y'`."""
    terms = [re.fullmatch(r"github\.(\w+) == '(\w+)'", term) for term in condition.split(" && ")]
    assert all(terms), condition
    return all(github[term[1]] == term[2] for term in terms)


def expand(text: str, machine: dict[str, str]) -> str:
    return re.sub(r"\$\{\{ matrix\.machine\.(\w+) }}", lambda match: machine[match[1]], text)


def test_only_a_pushed_tag_publishes_a_release() -> None:
    condition = RELEASE["jobs"]["publish"]["if"]
    published = [
        (event, ref)
        for event, ref in itertools.product(RELEASE["on"], ("tag", "branch"))
        if holds(condition, event_name=event, ref_type=ref)
    ]
    assert "workflow_dispatch" in RELEASE["on"] and published == [("push", "tag")]


def test_a_release_waits_for_the_tests_and_all_builds() -> None:
    jobs = RELEASE["jobs"]
    assert set(jobs["publish"]["needs"]) == set(jobs) - {"publish"}
    assert jobs["test"]["uses"] == "./.github/workflows/test.yml"
    assert {"pull_request", "workflow_call"} <= set(TEST["on"])
    assert TEST["jobs"]["test"]["steps"][-1] == {"run": "bash .ci/run"}


def test_ci_runs_on_the_oldest_and_the_newest_python_that_get_a_wheel() -> None:
    released = RELEASE["jobs"]["macos"]["strategy"]["matrix"]["python"]
    assert TEST["jobs"]["test"]["strategy"]["matrix"]["python"] == [released[0], released[-1]]
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == f">={released[0]}"


def test_each_macos_runner_uploads_a_wheel_with_its_own_name(macos_tag) -> None:
    job = RELEASE["jobs"]["macos"]
    names = []
    for machine in job["strategy"]["matrix"]["machine"]:
        compiled_for = expand(job["env"]["ARCHFLAGS"], machine).removeprefix("-arch ")
        tag = macos_tag("macosx-10.9-universal2", compiled_for)
        names.append(f"dist/petcd-1.0-cp311-cp311-{tag}.whl")
        assert fnmatch(names[-1], expand(job["steps"][-1]["with"]["path"], machine))
    assert len(set(names)) == len(names) == 2


@pytest.mark.parametrize(
    ("python_platform", "compiled_for", "expected"),
    [
        ("macosx-10.9-universal2", "arm64", "macosx_11_0_arm64"),
        ("macosx-10.13-universal2", "x86_64", "macosx_10_13_x86_64"),
        ("macosx-10.13-universal2", "both", "macosx_10_13_universal2"),
        ("macosx-14.4-arm64", "arm64", "macosx_14_0_arm64"),
        ("macosx-15-x86_64", "x86_64", "macosx_15_0_x86_64"),
    ],
)
def test_a_macos_tag_names_what_was_compiled_in_a_form_that_pip_accepts(
    macos_tag, python_platform: str, compiled_for: str, expected: str
) -> None:
    assert macos_tag(python_platform, compiled_for) == expected
