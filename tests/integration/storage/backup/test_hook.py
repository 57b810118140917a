"""The hook command: arguments, retries, timeouts."""

import os
import sys
from pathlib import Path

import pytest

from petcd.storage.backup import hook
from petcd.storage.backup.hook import Hook, parse_command
from testkit.polling import wait_until

APPEND = "import os, sys; print(sys.argv[2], os.environ['PETCD_BACKUP_NAME'], file=open(sys.argv[1], 'a'))"  # noqa: E501


def test_a_file_name_reaches_the_command_without_a_shell(tmp_path: Path) -> None:
    file, seen = tmp_path / "a b;$(echo x)*", tmp_path / "seen"
    file.touch()
    runner = Hook([sys.executable, "-c", APPEND, str(seen)], timeout_s=60, report=pytest.fail)
    runner.submit(str(tmp_path / "merged meanwhile"))
    runner.submit(str(file))
    runner.close(60)
    assert seen.read_text() == f"{file} {tmp_path.name}/{file.name}\n"
    assert runner.pending == 0


def test_a_failed_file_is_retried_and_does_not_hold_up_other_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hook, "RETRY_S_MIN", 0.01)
    bad, good = tmp_path / "bad", tmp_path / "good"
    bad.touch()
    good.write_text("data")
    reports: list[str] = []
    script = 'test -s "$1" || { echo empty; exit 3; }; touch "$1.sent"'
    runner = Hook(["sh", "-c", script, "sh"], timeout_s=60, report=reports.append)
    runner.submit(str(bad))
    runner.submit(str(good))
    wait_until((tmp_path / "good.sent").exists)
    assert reports[0] == f"{bad}: exit code 3: empty"
    bad.write_text("data")
    wait_until((tmp_path / "bad.sent").exists)
    runner.close(60)
    assert runner.failures == len(reports)


def test_a_hanging_command_is_killed(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch()
    reports: list[str] = []
    runner = Hook(["sh", "-c", "exec sleep 600"], timeout_s=0.1, report=reports.append)
    runner.submit(str(file))
    wait_until(lambda: reports)
    runner.close(60)
    assert reports[0] == f"{file}: killed after 0.1s"
    assert runner.pending == 1


def test_a_missing_program_is_reported(tmp_path: Path) -> None:
    reports: list[str] = []
    runner = Hook([str(tmp_path / "absent")], timeout_s=60, report=reports.append)
    runner.submit(os.devnull)
    runner.close(60)
    assert reports == [f"{os.devnull}: cannot run {tmp_path}/absent: No such file or directory"]


def test_a_command_is_split_by_quoting_rules() -> None:
    assert parse_command("cp -t 'my dir' $HOME") == ("cp", "-t", "my dir", "$HOME")
    with pytest.raises(ValueError, match="no closing quotation"):
        parse_command("cp 'a")


def test_the_command_inherits_no_etcd_credentials(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for prefix in ("ETCD_JOIN", "ETCD_DISCOVERY", "ETCDCTL"):
        monkeypatch.setenv(f"{prefix}_PASSWORD", "s3cret")
        monkeypatch.setenv(f"{prefix}_USER", "root:s3cret")
    monkeypatch.setenv("ETCD_JOIN", "http://root:s3cret@localhost:2379")
    monkeypatch.setenv("ETCD_NAME", "m1")
    monkeypatch.setenv("RESTIC_PASSWORD", "needed")
    seen = tmp_path / "seen"
    seen.touch()
    script = 'env | grep -e ^ETCD -e ^RESTIC > "$0"'
    runner = Hook(["sh", "-c", script], timeout_s=60, report=pytest.fail)
    runner.submit(str(seen))
    runner.close(60)
    assert "s3cret" not in seen.read_text()
    assert {"ETCD_NAME=m1", "RESTIC_PASSWORD=needed"} <= set(seen.read_text().splitlines())
