"""`etcdctl member replace` changes nothing when that could stop the cluster or harm a member."""

from pathlib import Path
from typing import Any, cast

import pytest

from petcd.cli.ctl import member_replace
from petcd.cli.ctl.exits import CommandError
from petcd.cli.ctl.output.printers import Health
from petcd.storage.datadir import DataDir
from petcd.storage.wal.log import Wal
from petcd.tools import ToolError, replaced_data
from petcd.wire.cluster import Member
from petcd.wire.internal import Metadata

OLD = Member(ID=1, name="m1", peerURLs=["http://m1:2380"])
OTHERS = [Member(ID=number, clientURLs=[f"http://m{number}:2379"]) for number in (2, 3)]


def plan_moves(data_dir: str, wal_dir: str, member_id: int) -> list[tuple[str, str]]:
    with replaced_data.plan_moves(data_dir, wal_dir, member_id) as moves:
        return moves


@pytest.mark.parametrize(
    ("errors", "is_refused"),
    [
        (["", ""], False),
        (["", "CORRUPT"], False),
        (["", "context deadline exceeded"], True),
        ([""], True),
        ([], True),
    ],
    ids=["both run", "an alarm", "one is down", "two members", "alone"],
)
def test_the_others_must_be_a_majority(
    monkeypatch: pytest.MonkeyPatch, errors: list[str], is_refused: bool
) -> None:
    def probe_all(session: Any, endpoints: list[str]) -> list[Health]:
        found = zip(endpoints, errors, strict=True)
        return [
            Health(endpoint, not error, "1ms", error, has_alarms=error == "CORRUPT")
            for endpoint, error in found
        ]

    monkeypatch.setattr(member_replace, "probe_all", probe_all)
    others = OTHERS[: len(errors)]
    if is_refused:
        with pytest.raises(CommandError, match="the cluster would lose quorum"):
            member_replace._check_others(cast(Any, None), others, OLD)
    else:
        member_replace._check_others(cast(Any, None), others, OLD)


def test_data_of_a_running_member_is_not_moved(tmp_path: Path) -> None:
    with pytest.raises(ToolError, match="is not a member's data directory"):
        plan_moves(str(tmp_path), "", 1)
    running = DataDir(path=str(tmp_path))
    with pytest.raises(ToolError, match=r"is in use by process \d+, .*; is the member stopped"):
        plan_moves(str(tmp_path), "", 1)
    running.close()
    ((source, target),) = plan_moves(str(tmp_path), "", 1)
    assert source == str(tmp_path / "member")
    assert Path(target).name.startswith(".member.replaced-")


def test_a_missing_or_foreign_wal_changes_nothing(tmp_path: Path) -> None:
    data_dir, wal_dir = str(tmp_path / "data"), str(tmp_path / "wal")
    DataDir(path=data_dir, wal_dir=wal_dir).close()
    with pytest.raises(ToolError, match="there is no WAL in "):
        plan_moves(data_dir, wal_dir, 1)
    Wal.create(wal_dir, Metadata(NodeID=1, ClusterID=9).encode(), background=False).close()
    with pytest.raises(ToolError, match="the data belongs to member 1, not 2"):
        plan_moves(data_dir, wal_dir, 2)
    assert [source for source, _ in plan_moves(data_dir, wal_dir, 1)][1] == wal_dir


def test_a_log_in_a_folder_that_may_not_be_written_to_changes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the member would be removed, and its data half moved."""
    data_dir, wal_dir = str(tmp_path / "data"), str(tmp_path / "disk" / "wal")
    DataDir(path=data_dir).close()
    (tmp_path / "disk").mkdir()
    Wal.create(wal_dir, Metadata(NodeID=1, ClusterID=9).encode(), background=False).close()
    monkeypatch.setattr("os.access", lambda path, mode: path != str(tmp_path / "disk"))
    with pytest.raises(ToolError, match=r"wal/? cannot be moved aside: .*/disk is not writ"):
        plan_moves(data_dir, wal_dir + "/", 1)


def test_a_file_system_cannot_be_moved_aside(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "member").mkdir()
    monkeypatch.setattr("os.path.ismount", lambda path: path == str(tmp_path / "member"))
    with pytest.raises(ToolError, match="it is a mount point"):
        plan_moves(str(tmp_path), "", 1)
