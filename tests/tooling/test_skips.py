"""In CI, every way to skip a test fails the run, unless the reason is permitted."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.harness import skips

SKIPS = {
    "call": "def test(): pytest.skip(REASON)",
    "marker": "@pytest.mark.skipif(True, reason=REASON)\ndef test(): pass",
    "fixture": "@pytest.fixture\ndef tool(): pytest.skip(REASON)\ndef test(tool): pass",
    "module": "pytest.importorskip('absent', reason=REASON)",
}


@pytest.mark.parametrize(
    ("ci", "reason", "code", "summary"),
    [
        ("", "no Go", 0, "4 skipped in"),
        ("true", "does not apply: x", 0, "4 skipped in"),
        ("true", "no Go", 1, "1 failed, 3 errors in"),
    ],
)
def test_only_a_permitted_skip_passes_in_ci(tmp_path, ci, reason, code, summary):
    for name, source in SKIPS.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\nREASON = {reason!r}\n{source}")
    env = {**os.environ, "CI": ci, "PYTHONPATH": str(Path(__file__).resolve().parents[2])}
    env["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    command = [sys.executable, "-m", "pytest", "-p", skips.__name__]
    command += ["--continue-on-collection-errors"]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True)
    assert done.returncode == code and summary in done.stdout, done


def test_this_run_uses_the_plugin(pytestconfig):
    assert pytestconfig.pluginmanager.is_registered(skips)
