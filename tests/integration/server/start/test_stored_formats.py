"""Data directories of every released format open with all their data, and accept writes."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from petcd.client import methods
from petcd.core.member.meta import load_applied
from petcd.storage.data_format import FORMAT
from petcd.storage.files import OsFiles
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.wal.segment import list_segments
from petcd.wire.auth import AuthUserGetRequest, AuthUserGetResponse
from petcd.wire.kv import PutRequest, PutResponse
from tests.support.members.member_content import describe
from tests.support.members.stored_data import stored_names, unpack, v2_keys


@pytest.mark.parametrize("number", range(1, FORMAT + 1))
def test_a_data_directory_of_each_stored_format_opens_with_all_its_data(
    start: Callable[..., Any], tmp_path: Path, number: int
) -> None:
    told = unpack(f"format-{number}", tmp_path / "m")
    wanted_v2 = told.pop("v2")
    assert len(list_segments(OsFiles(), str(tmp_path / "m" / "member" / "wal"))) > 2
    for _ in range(2):
        member = start("m")
        assert describe(member.call) == told
        assert v2_keys(member) == wanted_v2
        member.stop()
    member = start("m")
    put = member.call(methods.PUT, PutRequest(key=b"new", value=b"v"), PutResponse)
    assert put.header.revision == told["revision"] + 1
    member.stop()


def applied_index(directory: Path) -> int:
    with closing(LmdbBackend(str(directory / "member/snap/db"))) as backend:
        return load_applied(backend)[0]


@pytest.mark.parametrize("name", stored_names("member"))
def test_a_killed_member_of_each_release_replays_its_log_to_the_same_data(
    start: Callable[..., Any], tmp_path: Path, name: str
) -> None:
    told = unpack(name, tmp_path / "m")
    stored_index = applied_index(tmp_path / "m")
    member = start("m")
    assert describe(member.call) | {"v2": v2_keys(member)} == told
    alice = member.call(methods.USER_GET, AuthUserGetRequest(name="alice"), AuthUserGetResponse)
    assert alice.roles == ["reader"]
    member.stop()
    assert applied_index(tmp_path / "m") > stored_index + 10
