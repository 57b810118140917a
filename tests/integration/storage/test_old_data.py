"""Setting a member's data aside loses nothing, wherever it is interrupted."""

import io
import os
from contextlib import closing, suppress

import pytest

from petcd.cli import etcdutl
from petcd.cli.ctl.console import Console
from petcd.storage import old_data
from petcd.storage.datadir import DataDir
from petcd.storage.reserve import RESERVE_NAME


@pytest.mark.parametrize("syncs", range(7))
@pytest.mark.parametrize("wal", ["wal", "data/member/wal"])
def test_the_next_start_finishes_an_interrupted_move(tmp_path, monkeypatch, wal, syncs):
    def opened():
        return closing(DataDir(path=str(tmp_path / "data"), wal_dir=str(tmp_path / wal)))

    remaining = iter(range(syncs))
    with monkeypatch.context() as patch, suppress(StopIteration):
        patch.setattr(old_data, "sync_directory", lambda path: next(remaining))
        with opened() as data_dir:
            (tmp_path / wal).mkdir(exist_ok=True)
            for name in ("0.wal", "1.wal"):
                (tmp_path / wal / name).write_text(name)
            old_data.begin_setting_aside(data_dir)
        with opened() as data_dir:
            old_data.finish_setting_aside(data_dir)
    with opened() as data_dir:
        old_data.finish_setting_aside(data_dir)
    kept = tmp_path / "data/member.old-1/member/wal"
    found = {path: path.read_text() for path in tmp_path.rglob("*.wal")}
    assert found == {kept / name: name for name in ("0.wal", "1.wal")}
    assert sorted(os.listdir(tmp_path / "data")) == ["member", "member.old-1"]


def test_an_error_of_the_command_names_the_real_path(tmp_path):
    DataDir(path=str(tmp_path)).close()
    (tmp_path / "member.old-unfinished").touch()
    errors = io.BytesIO()
    console = Console(io.BytesIO(), io.BytesIO(), errors)
    assert etcdutl.run(["set-aside", f"--data-dir={tmp_path}"], {}, console) == 1
    assert f"{tmp_path}/member.old-unfinished: " in errors.getvalue().decode()


def test_the_command_moves_only_the_data_of_a_stopped_member(tmp_path):
    data, wal = tmp_path / "data", tmp_path / "wal"

    def set_aside():
        words = ["set-aside", f"--data-dir={data}", f"--wal-dir={wal}", "--timeout=1ms"]
        return etcdutl.run(words, {}, Console(io.BytesIO(), io.BytesIO(), io.BytesIO()))

    assert set_aside() == 0 and not data.exists()
    with closing(DataDir(path=str(data), wal_dir=str(wal))):
        wal.mkdir(exist_ok=True)
        (wal / "0.wal").write_text("entries")
        for directory in (wal, data / "member/snap"):
            (directory / RESERVE_NAME).touch()
        assert set_aside() == 1 and os.listdir(data) == ["member"]
    assert set_aside() == set_aside() == 0 and os.listdir(data) == ["member.old-1"]
    assert list(tmp_path.rglob("*.wal")) == [data / "member.old-1/member/wal/0.wal"]
    assert not list(tmp_path.rglob(RESERVE_NAME))
