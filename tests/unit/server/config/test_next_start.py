"""A running member reports what would fail or change its next start."""

import os
import sys

import pytest

from petcd.server.config.settings import load_config
from petcd.server.observability.log import Logger
from petcd.server.process import needed_files
from petcd.storage.datadir import INSTALLED


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def start(text="data-dir: a\n"):
        (file := tmp_path / "etcd.yaml").write_text(text)
        log = Logger(level="fatal", style="json", outputs=())
        files = needed_files.NeededFiles(load_config([f"--config-file={file}"], os.environ), log)

        def check() -> str:
            files.check()
            return "; ".join(f"{each.code}: {each.detail}" for each in log.conditions.active())

        assert not check()
        return check

    return start


def test_changed_settings_are_named_without_their_values(start, tmp_path) -> None:
    check, file = start(), tmp_path / "etcd.yaml"
    file.write_text("data-dir: b\nforce-new-cluster: true\n")
    assert check().endswith("not in effect: data-dir, force-new-cluster")
    file.write_text("# A comment\ndata-dir: a\ninitial-cluster-state: existing\n")
    assert not check()


@pytest.mark.parametrize(
    ("before", "after"), [("force-new-cluster: true", ""), ("join: http://a:1", "join: http://b:1")]
)
def test_the_edits_of_the_manual_need_no_restart(start, tmp_path, before, after) -> None:
    check = start(f"data-dir: a\n{before}\n")
    (tmp_path / "etcd.yaml").write_text(f"data-dir: a\n{after}\n\n")
    assert not check()


def test_a_disabled_unit_is_reported(start, tmp_path, monkeypatch) -> None:
    (tmp_path / INSTALLED).mkdir()
    (link := tmp_path / "link").touch()
    monkeypatch.setattr(needed_files, "BOOT_LINK", str(link))
    monkeypatch.setenv("NOTIFY_SOCKET", "notify")
    check = start()
    link.unlink()
    assert "not enabled" in check()


def test_a_deleted_program_is_reported(start, tmp_path, monkeypatch) -> None:
    (program := tmp_path / "etcd").touch(0o755)
    monkeypatch.setattr(sys, "orig_argv", ["python", str(program)])
    check = start()
    program.unlink()
    assert check().startswith("file_unusable: the executable")


@pytest.mark.parametrize("inodes", [0, 100], ids=["not counted", "used up"])
def test_a_volume_without_free_inodes_is_reported(start, monkeypatch, inodes) -> None:
    check = start()
    volume = os.statvfs_result((1, 1, 9, 9, 9, inodes, 0, 0, 0, 255))
    monkeypatch.setattr(os, "statvfs", lambda path: volume)
    assert check().startswith("inodes_exhausted: /") == bool(inodes)
