"""A campaign's result is written into the manual only with the commit that was tested."""

import subprocess

import pytest

from testkit.results import CannotRecord, ResultSection


def git(*words: str) -> str:
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    return subprocess.check_output(["git", *identity, *words], text=True)


@pytest.fixture
def page(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    git("init", "-q")
    git("commit", "-q", "--allow-empty", "--no-gpg-sign", "-m", "start")
    path = tmp_path / "docs/page.md"
    path.parent.mkdir()
    path.write_text("before\n<!-- run:begin -->outdated<!-- run:end -->\nafter")
    git("add", ".")
    return path


def test_the_section_gets_the_command_the_commit_and_the_summary(page):
    ResultSection("docs/page.md", "run", "./dev sim").write(["violations 0"])
    title = f"`./dev sim` at commit `{git('rev-parse', 'HEAD')[:8]}`:"
    body = f"\n\n{title}\n\n```text\nviolations 0\n```\n\n"
    assert page.read_text() == f"before\n<!-- run:begin -->{body}<!-- run:end -->\nafter"


def test_a_missing_section_and_uncommitted_code_are_rejected_before_the_run(page):
    with pytest.raises(CannotRecord, match="no section"):
        ResultSection("docs/page.md", "other", "./dev sim")
    page.with_name("code.py").touch()
    with pytest.raises(CannotRecord, match="commit your changes"):
        ResultSection("docs/page.md", "run", "./dev sim")
