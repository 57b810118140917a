"""Setting a member's data aside loses nothing, wherever it is interrupted."""

import os
from contextlib import closing, suppress

import pytest

from petcd.storage import old_data
from petcd.storage.datadir import DataDir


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
