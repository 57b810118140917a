"""The runner of the documentation's shell examples detects wrong pages, and misses no block."""

import re
from pathlib import Path

import pytest

from tests.support.docs.examples import DOCS, Shell, blocks, examples, section
from tests.support.docs.pages import follow


def block(text: str) -> str:
    return f"```console\n{text}\n```\n"


def test_variables_wildcards_continuations_and_exit_codes_work(tmp_path: Path) -> None:
    page = block("$ A=PORT\n$ echo $A \\\n  b c\nPORT ... c\n$ exit 3  # exit code 3")
    with Shell(tmp_path, replace={"PORT": "7"}) as shell:
        shell.check(page)
        assert shell.run("echo $A") == (0, "7\n")


@pytest.mark.parametrize("text", ["$ echo a\nb", "$ echo a", "$ false", "$ false | cat", "text"])
def test_a_wrong_example_fails(tmp_path: Path, text: str) -> None:
    with Shell(tmp_path) as shell, pytest.raises(AssertionError):
        shell.check(block(text))


def test_a_section_includes_its_subsections() -> None:
    page = "## A\n### B\n1. Step\n\n   ```console\n   $ b\n   ```\n## C\n" + block("$ c")
    assert [example.command for example in examples(section(page, "A"))] == ["b"]


def test_sh_blocks_run_unless_they_are_exempt_or_could_change_the_host() -> None:
    page = "```sh\netcd \\\n  a\npetcd b\n```\n<!-- Not run: needs root. -->\n```sh\napt c\n```\n"
    assert [example.command for example in examples(page)] == ["etcd \\\n  a", "petcd b"]
    with pytest.raises(AssertionError, match="not run"):
        examples("```sh\napt c\n```\n")


def test_a_test_cannot_skip_the_end_of_its_page(tmp_path: Path) -> None:
    path = tmp_path / "page.md"
    path.write_text(block("$ true\n$ false"))
    with pytest.raises(AssertionError, match="exit code 1"), follow(str(path), tmp_path) as page:
        page.run_until("false")


RUNNERS = {"console": "follow", "sh": "follow", "python": "programs"}
FILES_AND_OUTPUT = ("text", "json", "yaml", "toml", "ini")


def untested(name: str, markdown: str, tests: str) -> list[str]:
    """Return the blocks of a page that no call in `tests` runs, and that have no reason."""
    found = []
    for language, text, exemption in blocks(markdown):
        if exemption.startswith("Run by "):
            is_covered = name in (DOCS.parent / exemption.removeprefix("Run by ")).read_text()
        elif language in FILES_AND_OUTPUT:
            is_covered = not text.startswith("$ ")
        else:
            is_covered = exemption or re.search(rf'{RUNNERS.get(language)}\(\s*"{name}"', tests)
        if not is_covered:
            found.append(f"{name}: {text}")
    return found


def test_every_example_runs_or_states_why_it_cannot() -> None:
    sources = (path.read_text() for path in (DOCS.parent / "tests").rglob("test_*.py"))
    tests = "".join(source for source in sources if "from tests.support.docs." in source)
    names = {"../README.md", *(str(path.relative_to(DOCS)) for path in DOCS.rglob("*.md"))}
    names.remove("reference/performance.md")  # Its commands are the full benchmarks.
    assert not [each for name in names for each in untested(name, (DOCS / name).read_text(), tests)]


@pytest.mark.parametrize("language", ["console", "sh", "bash", "python", "text", ""])
def test_an_example_without_a_test_is_found(language: str) -> None:
    assert untested("new.md", f"```{language}\n$ etcd\n```\n", 'follow("old.md")')
