"""The checks of the console's JavaScript in `./dev lint`."""

import subprocess
import sys
from pathlib import Path

import pytest

from devtools.environment import ROOT
from devtools.javascript.__main__ import SETTINGS, WEB, has_node, install, problems
from tests.support.harness.external_tools import missing_tool


@pytest.mark.parametrize(("ci", "code"), [("", 0), ("true", 1)])
def test_without_node_the_checks_are_skipped_except_in_ci(ci, code, tmp_path: Path) -> None:
    command, env = [sys.executable, "-m", "devtools.javascript"], {"PATH": str(tmp_path), "CI": ci}
    done = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == code
    assert "need Node.js 26" in done.stderr


def test_every_unchecked_module_exists() -> None:
    _, *names = (SETTINGS / "unchecked.txt").read_text().splitlines()
    assert [name for name in names if not (WEB / name).exists()] == []


@pytest.mark.slow
def test_both_tools_report_on_new_modules_and_not_on_the_old_ones_that_they_import(
    tmp_path: Path,
) -> None:
    if not has_node():
        missing_tool("needs Node.js 26")
    install()
    (tmp_path / "old.js").write_text("export var twice = (number) => 2 * number;")
    (tmp_path / "new.js").write_text(
        'import { twice } from "./old.js";\nexport var four = (untyped) => twice(untyped);'
    )
    found = problems(tmp_path, {"old.js"})
    assert "no-var" in found and "'untyped' implicitly has an 'any' type" in found
    assert "old.js" not in found
