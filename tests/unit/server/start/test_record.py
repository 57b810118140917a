"""The record in `member/identity`, and the files of petcd 0.7.0 that it replaces."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from petcd.core.cluster.startup import Candidate
from petcd.core.member.writes import Fork
from petcd.server.start import record
from petcd.server.start.identity import IdentityCheck
from petcd.server.start.opening import DataUnusable
from petcd.server.start.record import JoinRecord, Record, Recovery, read_record, update_record
from tests.support.members.startup_fakes import config_of

INITIAL = (Candidate("m1", ("http://m1:2380",), "abc", True),)
OLD_FILES = {
    "bootstrap": b'{"nonce": "abc", "initial": [["m1", ["http://m1:2380"], "abc", true]]}\n',
    "join": b'{"cluster_id": 7, "old_id": 3, "wants_vote": true}\n',
    "force": b"used\n",
    "removed": b"1f\nhttp://m2:2380\nhttp://m3:2380\n",
}
MIGRATED = Record(
    nonce="abc",
    initial=INITIAL,
    joining=JoinRecord(7, 3, True),
    had_force_flag=True,
    removed_id=0x1F,
    removed_by=("http://m2:2380", "http://m3:2380"),
)


def write(data_dir, files):
    for name, data in files.items():
        Path(data_dir.member_path, name).write_bytes(data)


def names(data_dir):
    return {*OLD_FILES, "identity"} & set(os.listdir(data_dir.member_path))


def start(data_dir, *, has_flag=True):
    IdentityCheck(config_of(force_new_cluster=has_flag), data_dir, None, Mock()).check_record()


def test_every_field_is_stored_and_an_empty_record_leaves_no_file(data_dir):
    fork = Fork(9, (2, 7), (2, 3))
    full = MIGRATED._replace(recovery=Recovery.ACCEPTED, fork=fork, replaced_by=("url",))
    assert all(value != default for value, default in zip(full, Record(), strict=True))
    update_record(data_dir, **full._asdict())
    assert read_record(data_dir) == full
    update_record(data_dir, **Record()._asdict())
    assert not names(data_dir)


def test_the_files_of_0_7_0_become_one_record_when_the_directory_opens(data_dir):
    write(data_dir, OLD_FILES)
    start(data_dir)
    assert names(data_dir) == {"identity"} and read_record(data_dir) == MIGRATED
    start(data_dir, has_flag=False)
    assert read_record(data_dir) == MIGRATED._replace(had_force_flag=False)


def test_the_files_of_0_7_0_stay_in_use_on_a_full_disk(data_dir, monkeypatch):
    monkeypatch.setattr(record, "replace_file", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    write(data_dir, OLD_FILES)
    start(data_dir)
    assert names(data_dir) == set(OLD_FILES) and read_record(data_dir) == MIGRATED


def test_a_recovery_that_0_7_0_has_abandoned_stays_abandoned(data_dir):
    write(data_dir, {"force": b"abandoned\n"})
    for has_flag in (False, True):
        with pytest.raises(DataUnusable, match=r"has split this member.*delete .*/identity$"):
            start(data_dir, has_flag=has_flag)


@pytest.mark.parametrize("data", [b"", b"\xff", b"[]", b"{}", b'{"a": null}'])
def test_a_malformed_record_stops_the_member_unless_0_7_0_would_ignore_it(data_dir, data):
    write(data_dir, dict.fromkeys(("bootstrap", "join", "removed"), data))
    assert read_record(data_dir) == Record()
    write(data_dir, {"identity": data})
    with pytest.raises(DataUnusable, match="cannot read"):
        start(data_dir)
