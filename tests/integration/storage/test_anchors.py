"""A member's files stay in the directories that it has locked, and it notices other directories."""

import errno
import os
from contextlib import closing

import pytest

from petcd.server.start.directory_watch import find_loss
from petcd.storage import anchors
from petcd.storage.datadir import DataDir, remove_unused_member
from petcd.storage.errors import DirectoryLost, StorageError
from petcd.storage.old_data import begin_setting_aside
from tests.support.harness.open_files import lists_open_files
from tests.support.members.member_files import PLACES, Files, replace_with_copy


@pytest.fixture
def files(tmp_path):
    with closing(Files(tmp_path)) as opened:
        yield opened


def state_of(directory):
    return {path: (*path.stat()[:7], path.stat().st_mtime_ns) for path in directory.rglob("*")}


@lists_open_files
@pytest.mark.parametrize("place", PLACES)
def test_a_member_keeps_writing_to_its_own_directory(tmp_path, files, place):
    replace_with_copy(tmp_path / place)
    before = state_of(tmp_path / place)
    for step in files.steps:
        step()
    assert state_of(tmp_path / place) == before
    assert find_loss(files.held).path == str(tmp_path / place)


@pytest.mark.parametrize("place", PLACES)
def test_without_proc_a_member_fails_instead_of_writing_elsewhere(tmp_path, monkeypatch, place):
    monkeypatch.setattr(anchors, "DESCRIPTORS", str(tmp_path / "missing"))
    with closing(Files(tmp_path)) as files:
        for step in files.steps[:-1]:
            step()
        replace_with_copy(tmp_path / place)
        before, errors = state_of(tmp_path / place), []
        for step in files.steps:
            try:
                step()
            except (StorageError, OSError) as error:
                errors.append(str(error))
    assert "replaced, or covered by a mount" in errors[0]
    assert state_of(tmp_path / place) == before


@lists_open_files
def test_a_changed_symbolic_link_redirects_no_write(tmp_path):
    for name in ("first", "second"):
        (tmp_path / name).mkdir()
    (tmp_path / "data").symlink_to("first")
    with closing(Files(tmp_path)) as files:
        (tmp_path / "data").unlink()
        (tmp_path / "data").symlink_to("second")
        for step in files.steps:
            step()
        assert find_loss(files.held).path == str(tmp_path / "data")
    assert not os.listdir(tmp_path / "second")


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("discard", [begin_setting_aside, remove_unused_member])
def test_another_directory_is_neither_set_aside_nor_removed(tmp_path, files, place, discard):
    replace_with_copy(tmp_path / place)
    before = state_of(tmp_path)
    with pytest.raises(DirectoryLost):
        discard(files.data)
    assert state_of(tmp_path) == before


@pytest.mark.parametrize("change", [os.unlink, replace_with_copy])
@pytest.mark.parametrize("pattern", ["snap/db", "wal/*.wal"])
def test_the_loss_of_a_current_file_is_found(tmp_path, files, pattern, change):
    for step in files.steps:
        step()
    path = max((tmp_path / "data/member").glob(pattern))
    change(path)
    assert f"no longer at its path: {path} was " in str(find_loss(files.held))


def test_a_check_during_the_members_own_renames_finds_no_loss(files, monkeypatch):
    def checked(call):
        def checked_call(*arguments):
            call(*arguments)
            assert find_loss(files.held) is None

        return checked_call

    for name in ("rename", "replace", "unlink"):
        monkeypatch.setattr(os, name, checked(getattr(os, name)))
    for step in files.steps:
        earlier = [files.held()]  # A check may have listed the files before the step.
        step()
        assert find_loss(lambda first=earlier: first.pop() if first else files.held()) is None


@pytest.mark.parametrize("number", [errno.EIO, errno.ESTALE, errno.EACCES, errno.ENOMEM])
def test_a_check_that_fails_finds_no_loss(files, monkeypatch, number):
    def fail(path):
        raise OSError(number, os.strerror(number))

    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", fail)
        loss = find_loss(files.held)
    assert loss is None


def test_a_relative_path_survives_a_change_of_the_working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with closing(DataDir(path="data/")) as data:
        monkeypatch.chdir("/")
        data.lock.check()
        assert (
            anchors.real_paths(f"{data.db_path}, {data.path}: x") == "data/member/snap/db, data: x"
        )
