"""New files stay usable by the owner of the files that they replace."""

import os

import pytest

from petcd.server.config.log_flags import Rotation
from petcd.server.observability.log_rotation import RotatedFile
from petcd.storage.files import replace_file
from petcd.storage.ownership import hand_over
from tests.support.harness.shared_group import (
    GROUP,
    OWNER,
    USER,
    as_user,
    assert_both_can_write,
    needs_root,
    shared_copy,
)

pytestmark = needs_root


@pytest.fixture
def shared(tmp_path):
    (tmp_path / "file").write_text("old")
    with shared_copy(tmp_path) as copy:
        yield copy


@pytest.mark.parametrize(("uid", "owner"), [(0, OWNER), (USER, USER)])
def test_a_replaced_file_keeps_its_group_and_mode(shared, uid, owner):
    with as_user(uid):
        replace_file(str(shared / "file"), b"new")
    found = (shared / "file").stat()
    assert (found.st_uid, found.st_gid, found.st_mode & 0o777) == (owner, GROUP, 0o660)


def test_the_permissions_of_one_group_never_go_to_another(shared):
    os.chown(shared / "file", OWNER, GROUP + 1)
    with as_user(USER):
        replace_file(str(shared / "file"), b"new")
    assert (shared / "file").stat().st_mode & 0o777 == 0o600


def test_a_rotated_log_stays_usable_by_its_owner(shared):
    with as_user(USER):
        log = RotatedFile(str(shared / "file"), Rotation(1 << 20, 0, 0, False, False))
        for _ in range(2):
            log.write("x" * 600_000)
        log.close()
    assert len(os.listdir(shared)) == 2
    assert_both_can_write(shared)


def test_files_that_their_owner_could_not_use_are_an_error(shared):
    (shared / "original").mkdir(0o700)
    os.chown(shared / "original", OWNER, GROUP)
    with as_user(USER), pytest.raises(PermissionError, match=f"to user {OWNER}; run as that user"):
        (shared / "new").mkdir()
        hand_over(shared / "new", (shared / "original").stat())


def test_a_directory_that_everyone_can_list_makes_no_file_public(shared):
    shared.chmod(0o2775)
    with as_user(USER):
        (shared / "new").mkdir(0o700)
        (shared / "new/db").touch(0o600)
        hand_over(shared / "new", shared.stat())
    assert_both_can_write(shared / "new")
