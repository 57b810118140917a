"""The number of the format: written from now on, missing in older directories, obeyed."""

import os
from pathlib import Path

import pytest

from petcd.storage.data_format import write_format
from petcd.storage.datadir import DataDir
from petcd.storage.errors import DataDirForeign, DataDirNewer, DataDirUnusable
from petcd.version import PETCD_VERSION


def contents(path: Path) -> list[str]:
    return sorted(str(found.relative_to(path)) for found in path.rglob("*"))


def test_a_new_directory_records_its_format(tmp_path: Path) -> None:
    DataDir(path=str(tmp_path)).close()
    assert (tmp_path / "member" / "format").read_text() == "2 0.3.0\n"
    DataDir(path=str(tmp_path)).close()


def test_a_format_file_of_another_owner_is_replaced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Kubernetes' `fsGroup` lets a member write files that another user has restored."""

    def reject(*_: object) -> None:
        raise PermissionError

    write_format(str(tmp_path), 1)
    monkeypatch.setattr(os, "chown", reject)
    assert write_format(str(tmp_path))
    assert (tmp_path / "format").read_text() == "2 0.3.0\n"


def test_a_directory_without_a_number_has_format_1(tmp_path: Path) -> None:
    (tmp_path / "member" / "snap").mkdir(parents=True)
    DataDir(path=str(tmp_path)).close()
    assert contents(tmp_path / "member") == ["lock", "snap"]  # as an older petcd knows it


@pytest.mark.parametrize("layout", ["a number in it", "a file in its place"])
@pytest.mark.parametrize(
    ("line", "way_out"), [("3 0.7.0", "petcd 0.7.0 or newer"), ("12", "a newer petcd")]
)
def test_a_newer_format_is_rejected_and_not_modified(
    tmp_path: Path, layout: str, line: str, way_out: str
) -> None:
    member = tmp_path / "member"
    if layout == "a number in it":
        member.mkdir()
        (member / "format").write_text(f"{line}\n")
    else:
        member.write_text(f"{line}\nThe data is in member-2.\n")
        (tmp_path / "member-2").mkdir()
    before = contents(tmp_path)
    with pytest.raises(DataDirNewer) as refused:
        DataDir(path=str(tmp_path))
    number = line.split()[0]
    assert str(refused.value) == (
        f"data directory {tmp_path} has format {number}, which petcd {PETCD_VERSION} cannot read: "
        f"start {way_out}"
    )
    assert contents(tmp_path) == before


@pytest.mark.parametrize("line", [b"", b"x\n", b"\xff\n", "²\n".encode()])
def test_an_unreadable_format_number_is_rejected(tmp_path: Path, line: bytes) -> None:
    (tmp_path / "member").mkdir()
    (tmp_path / "member" / "format").write_bytes(line)
    with pytest.raises(DataDirUnusable, match="member/format does not begin with a format number"):
        DataDir(path=str(tmp_path))


def test_the_directory_of_an_etcd_server_is_left_as_it_was(tmp_path: Path) -> None:
    snap = tmp_path / "member" / "snap"
    snap.mkdir(parents=True)
    (snap / "db").write_bytes(bytes(16) + 0xED0CDAED.to_bytes(4, "little"))
    before = contents(tmp_path)
    with pytest.raises(DataDirForeign):
        DataDir(path=str(tmp_path))
    assert contents(tmp_path) == before
    assert os.listdir(tmp_path) == ["member"]
