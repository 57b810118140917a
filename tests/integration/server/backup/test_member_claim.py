"""A member's temporary copies of its database do not reduce the space of its backup."""

import os
from types import SimpleNamespace

import pytest

from petcd.server.backup.member_claim import MemberClaim
from petcd.server.config.settings import default_config
from petcd.storage.disk_space import Disk, file_sizes

MIB = 1 << 20


@pytest.mark.parametrize("name", ["data/member/snap/db.new", "scratch/restore/db"])
def test_a_copy_uses_the_space_that_the_member_has_claimed(tmp_path, name):
    for directory in ("data/member/snap", "data/member/wal", "scratch/restore"):
        (tmp_path / directory).mkdir(parents=True)
    backend = SimpleNamespace(size=lambda: 4 * MIB, size_packed=lambda: 4 * MIB)
    verifier = SimpleNamespace(scratch=str(tmp_path / "scratch"))
    config = default_config(str(tmp_path / "data"))
    claim = MemberClaim(str(tmp_path), config, backend, 8 * MIB, verifier)
    before = claim(Disk(100 * MIB, 50 * MIB), 40 * MIB)
    (copy := tmp_path / name).write_bytes(os.urandom(3 * MIB))
    used = file_sizes(str(copy.parent))[copy.name]
    during = claim(Disk(100 * MIB, 50 * MIB - used), 40 * MIB)
    assert before.wanted_bytes - during.wanted_bytes == used
    assert before.needed_bytes - during.needed_bytes == used
