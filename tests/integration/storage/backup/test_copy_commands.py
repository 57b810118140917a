"""Runs the manual's copy commands while a writer renews markers, merges and applies retention."""

import re
import subprocess
from pathlib import Path

import pytest

from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.retention import expire
from petcd.storage.backup.verification import verify
from testkit.polling import wait_until
from tests.support.harness.external_tools import require_tool
from tests.support.tools.backup_histories import Backup, random_history

MANUAL = Path(__file__).parents[4] / "docs/operating/backup.md"
HISTORY = random_history(3, 60)
# The first file of the copy takes over a second, and the others wait for that file.
SLOW = {"rsync": "--bwlimit=1m"}


def start_copy(tool: str, source: Path, target: Path) -> subprocess.Popen[str]:
    """Start the manual's script for `tool`, with local paths and a slow link."""
    require_tool(tool)
    blocks = re.findall(r"```sh\n(.*?)```", MANUAL.read_text(), re.DOTALL)
    (script,) = (block for block in blocks if re.search(f"^{tool} ", block, re.MULTILINE))
    script, count = re.subn(
        r"/var/backups/etcd(/?) \S+:\S+", rf"{SLOW[tool]} {source}\1 {target}\1", script
    )
    assert count == 1
    return subprocess.Popen(["sh", "-c", script], stderr=subprocess.PIPE, text=True)


@pytest.mark.parametrize("tool", SLOW)
def test_a_copy_succeeds_and_restores_although_files_vanish(tmp_path: Path, tool: str) -> None:
    source, target = tmp_path / "backups", tmp_path / "copy"
    source.mkdir()
    backup = Backup(source, HISTORY)
    backup.snapshot(0)
    backup.segments(0, 20, size=4)
    backup.snapshot(20)
    backup.segments(20, 40, size=4)
    backup.writer.mark_alive(backup.mark(40))
    (source / "t" / "a-large-file").write_bytes(bytes(3 << 19))
    with start_copy(tool, source, target) as copy:
        wait_until(lambda: any(target.glob("t/*a-large-file*")) or copy.poll() is not None)
        backup.segments(40, 60, size=4)
        backup.writer.mark_alive(backup.mark(60))
        assert expire(backup.writer.branch(), None, age_ms=0, count=1)
        merge_segments(backup.writer, 1 << 60, lambda path: None)
        errors = copy.communicate()[1]
    assert copy.returncode == 0, errors
    assert {path.suffix for path in target.glob("t/s*")} <= {".backup", ".oldest"}
    assert verify(str(target), None).problems == []
    with open_state(str(target), Target(), None) as state:
        assert state.index >= 40  # On a busy machine, the copy can end before the writer continues.
        assert sorted(state.keys(b"", b"")) == sorted(HISTORY[state.index].keys)


@pytest.mark.parametrize("tool", SLOW)
def test_a_copy_of_a_missing_directory_fails(tmp_path: Path, tool: str) -> None:
    with start_copy(tool, tmp_path / "missing", tmp_path / "copy") as copy:
        assert copy.communicate()[1] and copy.returncode
