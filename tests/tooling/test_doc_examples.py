"""The runner of the documentation's shell examples detects pages that are wrong."""

from pathlib import Path

import pytest
from doc_examples import Shell, examples, section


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
