"""Acts as a user who can write another user's files only through their group, as with `fsGroup`."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

OWNER, USER, GROUP = 61001, 61002, 61003
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as other users")


@contextmanager
def shared_copy(source: Path) -> Iterator[Path]:
    """Yield a copy of a directory that OWNER owns, and that GROUP can write."""
    with tempfile.TemporaryDirectory() as parent:
        os.chmod(parent, 0o755)
        copy = Path(shutil.copytree(source, f"{parent}/data"))
        for path in (copy, *copy.rglob("*")):
            os.chown(path, OWNER, GROUP)
            path.chmod(0o770 if path.is_dir() else 0o660)
        yield copy


@contextmanager
def as_user(uid: int) -> Iterator[None]:
    """Use a user ID whose primary group is not GROUP, and whose only other group is GROUP."""
    gid, groups = os.getegid(), os.getgroups()
    os.setgroups([GROUP])
    os.setegid(uid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(gid)
        os.setgroups(groups)


def assert_both_can_write(directory: Path) -> None:
    paths = [directory, *directory.rglob("*")]
    for uid in (OWNER, USER):
        with as_user(uid):
            for path in paths:
                assert os.access(path, os.R_OK | os.W_OK, effective_ids=True), (uid, path)
    assert not [path for path in paths if path.stat().st_mode & 0o007]
