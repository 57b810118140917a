"""The off-site copy with the real rclone and a local destination, and its download."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from petcd.server.config.settings import load_config
from petcd.storage.backup import remote_copy
from petcd.storage.backup.housekeeping import merge_segments
from petcd.storage.backup.planning import Target
from petcd.storage.backup.remote_copy import RemoteCopy
from petcd.storage.backup.replay import open_state
from petcd.storage.backup.verification import verify
from petcd.tools import ToolError
from petcd.tools.apply import offsite
from petcd.tools.apply.ssh import Login
from testkit.polling import wait_until
from tests.support.harness.external_tools import require_tool
from tests.support.tools.backup_histories import Backup, random_history
from tests.support.tools.local_ssh import Programs

HISTORY = random_history(3, 30)


@pytest.fixture
def backup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Backup:
    require_tool("rclone")
    monkeypatch.setattr(remote_copy, "PAUSE_S", 0.05)
    monkeypatch.setattr(offsite, "DOWNLOADS_DIR", str(tmp_path / "downloads"))
    (tmp_path / "local").mkdir()
    (tmp_path / "bin").mkdir()
    Programs(tmp_path / "bin", monkeypatch)
    found = Backup(tmp_path / "local", HISTORY)
    found.snapshot(0)
    found.segments(0, 20, size=4)
    return found


@contextmanager
def copying(tmp_path: Path, destination: object, report=pytest.fail) -> Iterator[RemoteCopy]:
    copy = RemoteCopy(str(tmp_path / "local"), str(destination), report)
    try:
        yield copy
    finally:
        copy.close(60)


def files(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.glob("t/*.backup")}


def download(destination: object) -> str:
    config = load_config(["--backup-dir=/backup", f"--backup-remote={destination}"], {})
    member = Login("h1")
    site = SimpleNamespace(members=[member], configs={member: config}, login=lambda login: login)
    return offsite.download(site, print)


def test_a_start_copies_what_the_last_process_left_and_a_stop_copies_the_last_files(
    tmp_path: Path, backup: Backup
) -> None:
    name, content = min(files(tmp_path / "local").items())
    (tmp_path / "far/t").mkdir(parents=True)
    (tmp_path / "far/t" / name).write_bytes(content[:10])  # an interrupted transfer
    with copying(tmp_path, tmp_path / "far") as copy:
        wait_until(lambda: copy.facts().has_copied)
        assert files(tmp_path / "far") == files(tmp_path / "local")
        backup.segments(20, 30)
    assert files(tmp_path / "far") == files(tmp_path / "local")


def test_a_failure_is_reported_without_credentials_and_leaves_no_gap(
    tmp_path: Path, backup: Backup
) -> None:
    reports: list[str] = []
    (tmp_path / "far").write_text("not a directory")
    with copying(tmp_path, f":local,token=s3cret:{tmp_path}/far/a", reports.append) as copy:
        wait_until(lambda: reports)
        assert "not a directory" in reports[0] and "s3cret" not in reports[0]
        assert copy.facts().failure.startswith("exit code") and not copy.facts().has_copied
        (tmp_path / "far").unlink()
        wait_until(lambda: not copy.facts().failure)
    assert files(tmp_path / "far/a") == files(tmp_path / "local")


def test_a_lost_copy_is_made_again_and_a_lost_disk_erases_nothing(
    tmp_path: Path, backup: Backup, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remote_copy, "RECHECK_S", 0)
    expected = files(tmp_path / "local")
    with copying(tmp_path, tmp_path / "far", print) as copy:
        wait_until(lambda: copy.facts().has_copied)
        (tmp_path / "far").rename(tmp_path / "lost")
        wait_until(lambda: len(list(tmp_path.glob("far/t/*.backup"))) == len(expected))
    shutil.rmtree(tmp_path / "local/t")
    with copying(tmp_path, tmp_path / "far") as copy:
        pass
    assert files(tmp_path / "far") == expected and not copy.facts().has_copied


def test_the_download_omits_merged_parts_and_restores_the_last_state(
    tmp_path: Path, backup: Backup
) -> None:
    far = tmp_path / "it's $far"
    with copying(tmp_path, far) as copy:
        wait_until(lambda: copy.facts().has_copied)
        merge_segments(backup.writer, 1 << 60, lambda path: None)
        backup.segments(20, 30, size=5)
    directory = download(far)
    assert files(Path(directory)) == files(tmp_path / "local") != files(far)
    assert verify(directory, None).problems == []
    with open_state(directory, Target(), None) as state:
        assert sorted(state.keys(b"", b"")) == sorted(HISTORY[30].keys)


@pytest.mark.parametrize("name", ["bin", "missing"])
def test_an_empty_or_missing_destination_stops_the_recovery(tmp_path, backup, name) -> None:
    with pytest.raises(ToolError, match=r"(?s)may be the most recent.*--backup-dir /backup"):
        download(tmp_path / name)
