"""The checks of `./dev release`. The release tier runs the command itself."""

import re
import sys
import tomllib
from pathlib import Path

import pytest
import yaml

from devtools.environment import ROOT, project_table
from devtools.output import DevError
from devtools.packaging import runtime
from devtools.release import sources, steps, trial

REPOSITORY = "https://example.invalid/owner/name"
README = (ROOT / "README.md").read_text()


def test_the_sdist_links_to_files_of_the_released_commit(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(sources, "WHEEL_SOURCES", ("README.md", "pyproject.toml"))
    monkeypatch.setenv("GITHUB_SERVER_URL", "https://example.invalid")
    monkeypatch.setenv("GITHUB_REPOSITORY", "owner/name")
    monkeypatch.setenv("GITHUB_SHA", "abc")
    sources.copy_sources(tmp_path)
    targets = re.findall(r"\]\(([^)]+)\)", (tmp_path / "README.md").read_text())
    assert f"{REPOSITORY}/raw/abc/docs/getting-started/console.png" in targets
    urls = tomllib.loads((tmp_path / "pyproject.toml").read_text())["project"]["urls"]
    assert urls["Source"] == REPOSITORY
    for target in [*targets, *urls.values()]:
        assert target.startswith(("https://", "#")), target
        if found := re.match(rf"{REPOSITORY}/(?:blob|raw)/abc/([^#]+)", target):
            assert (ROOT / found[1]).is_file(), target


def test_absolute_links_and_anchors_do_not_change() -> None:
    text = "[a](https://etcd.io) [b](#limits) ![c](https://etcd.io/c.png) [d](mailto:d@e)"
    assert sources.with_absolute_links(text, REPOSITORY, "abc") == text


@pytest.mark.parametrize("html", ['<a href="docs/a.md">', '<img alt="" src="docs/a.md">'])
def test_a_remaining_relative_link_is_rejected(html: str) -> None:
    sources.check_links('<a href="#limits"> <img src="https://etcd.io/c.png">')
    with pytest.raises(DevError, match=r"docs/a\.md would break"):
        sources.check_links(html)


@pytest.mark.parametrize(
    ("tag", "heading", "readme", "error"),
    [
        ("v0.0.1", steps.VERSION, "", r"the tag is v0\.0\.1"),
        (f"v{steps.VERSION}", f"{steps.VERSION} (unreleased)", "", "lacks the heading"),
        (f"v{steps.VERSION}", steps.VERSION, "petcd is not yet on PyPI.", "is not on PyPI"),
    ],
)
def test_a_tag_needs_its_version_and_current_texts(
    tag: str, heading: str, readme: str, error: str, tmp_path: Path, monkeypatch
) -> None:
    def prepare(tag: str, heading: str, readme: str) -> None:
        monkeypatch.setenv("GITHUB_REF_NAME", tag)
        (tmp_path / "CHANGELOG.md").write_text(f"# Changelog\n\n## {heading}\n")
        (tmp_path / "README.md").write_text(readme)

    monkeypatch.setattr(steps, "ROOT", tmp_path)
    monkeypatch.setenv("GITHUB_REF_TYPE", "tag")
    prepare(f"v{steps.VERSION}", steps.VERSION, "")
    steps.check_tag()
    prepare(tag, heading, readme)
    with pytest.raises(DevError, match=error):
        steps.release(["chart"])


@pytest.mark.parametrize(
    ("arguments", "ci", "code"), [([], "", 0), ([], "true", 1), (["chart"], "", 1)]
)
def test_a_missing_tool_is_named_and_fails_only_a_required_step(
    arguments: list[str], ci: str, code: int, monkeypatch, capsys
) -> None:
    monkeypatch.setattr(steps, "STEPS", {"chart": steps.Step(pytest.fail, ("missing-helm",))})
    monkeypatch.setenv("CI", ci)
    monkeypatch.delenv("GITHUB_REF_TYPE", raising=False)
    assert steps.release(arguments) == code
    assert "chart was not built: this machine lacks missing-helm" in capsys.readouterr().err


def test_a_file_that_is_not_installed_is_reported(tmp_path: Path) -> None:
    (tmp_path / ".shellcheckrc").touch()
    trial.check_files(tmp_path, tmp_path / "installed")
    (tmp_path / "page.html").touch()
    with pytest.raises(DevError, match=r"page\.html is not installed"):
        trial.check_files(tmp_path, tmp_path / "installed")


def test_the_quickstart_runs_and_its_output_is_compared(tmp_path: Path) -> None:
    wrong = '```python\nprint("localhost:2379")  # none\n```\n'
    with pytest.raises(DevError, match=r"instead of \['none'\]"):
        trial.run_quickstart(README + wrong, Path(sys.executable).parent, tmp_path)


def test_the_workflow_publishes_only_after_every_other_job() -> None:
    jobs = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
    assert set(jobs["pypi"]["needs"]) == set(jobs) - {"pypi", "github"}


def test_the_workflows_the_image_and_the_packages_use_the_required_python() -> None:
    version = project_table()["project"]["requires-python"].removeprefix(">=")
    for path in [*ROOT.glob(".github/workflows/*"), ROOT / "Containerfile", Path(runtime.__file__)]:
        found = re.findall(r"(?i)python(?:-version)?[-:=\" (]*(3\.\d+)", path.read_text())
        assert set(found) == {version}, path
