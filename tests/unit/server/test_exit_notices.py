"""A member's exit notice carries the fault of its error, whatever the error's text says."""

import errno
from unittest.mock import Mock, patch

import pytest

from petcd.base.data_faults import Fault, fault_of
from petcd.core.cluster import MemberInfo
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import default_config
from petcd.server.health.exit_notices import ExitNotices, Notice, notice_of
from petcd.server.start.identity import MemberRemoved
from petcd.storage.errors import BackendCorrupt, DirectoryLost, StorageFailed


def after_full_disk(error: Exception) -> Exception:
    error.__cause__ = OSError(errno.ENOSPC, "full")
    return error


def received(config, body: bytes) -> Notice:
    engine = Mock()
    sender = MemberInfo(2, config.initial_advertise_peer_urls)
    engine.member.membership.members.return_value = [sender]
    notices = ExitNotices(engine, Mock())
    notices.record(body)
    return notices.by_id[2]


@pytest.mark.parametrize(
    ("error", "kind", "case"),
    [
        (BackendCorrupt("/is no longer at its path/db", "why"), "corrupt", "corrupt"),
        (ConfigError("the private key is corrupt\ncase: corrupt"), "other", "other"),
        (MemberRemoved(), "other", "needs_new_id"),
        (StorageFailed("/wal", "I/O error"), "disk_failed", "disk_failed"),
        (after_full_disk(StorageFailed("/wal", "why")), "disk_full", "disk_full"),
        (after_full_disk(DirectoryLost("/data", "moved")), "displaced", "displaced"),
    ],
)
def test_a_peer_learns_the_fault(tmp_path, error, kind, case) -> None:
    config = default_config(str(tmp_path))
    notice = received(config, notice_of(config, str(error), fault_of(error)))
    assert (notice.fault, notice.case, notice.denied_dir) == (kind, case, "")
    assert notice.error.split() == str(error).split()


def test_a_peer_learns_that_the_data_directory_is_denied(tmp_path) -> None:
    config = default_config(str(tmp_path))
    with patch("os.access", return_value=False):
        notice = received(config, notice_of(config, "cannot start", Fault.OTHER))
    assert notice.denied_dir == str(tmp_path)
