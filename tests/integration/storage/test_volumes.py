"""Which volumes count as missing, given a system's fstab, mount units and mount table."""

import os
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.cli import etcd_member
from petcd.server.config.settings import default_config
from petcd.storage import volumes
from petcd.storage.volumes import missing_volume

ROOT_MOUNT = "1 0 8:1 /@ / rw - btrfs /dev/sda1 rw,subvol=/@\n"
FSTAB = "/dev/sda1 / btrfs defaults\n/dev/sdb /vol/ ext4 noauto 0 2\n/dev/sdc none swap sw\n"


def missing(root: Path, path: str, fstab: str = FSTAB, mounts: str = "") -> str:
    for name, text in {"etc/fstab": fstab, "proc/self/mountinfo": ROOT_MOUNT + mounts}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(os.fsencode(text))
    (root / "run/systemd/system").mkdir(parents=True, exist_ok=True)
    return missing_volume(path, root=str(root))


@pytest.mark.parametrize(
    ("path", "volume"), [("/vol", "/vol"), ("/vol/etcd", "/vol"), ("/volume", ""), ("/", "")]
)
def test_only_a_volume_at_or_above_the_path_counts(tmp_path: Path, path: str, volume: str) -> None:
    assert missing(tmp_path, path) == volume


@pytest.mark.parametrize(
    ("mount", "volume"),
    [
        ("2 1 8:16 / /vol rw - ext4 /dev/sdb rw", ""),
        ("2 1 0:40 / /vol rw shared:7 - autofs systemd-1 rw", ""),
        ("2 1 8:1 /@/srv/disk /vol rw - btrfs /dev/sda1 rw,subvol=/@", ""),
        ("2 1 8:1 /@/vol /vol rw - btrfs /dev/sda1 rw,subvol=/@/vol", ""),
        ("2 1 8:1 /@/vol /vol rw master:1 - btrfs /dev/sda1 rw,subvol=/@", "/vol"),
    ],
    ids=["disk", "automount", "bind", "subvolume", "bound-onto-itself"],
)
def test_which_mounts_are_the_volume(tmp_path: Path, mount: str, volume: str) -> None:
    assert missing(tmp_path, "/vol/etcd", mounts=f"{mount}\n") == volume


@pytest.mark.parametrize("fstab", ["#/dev/sdb /vol ext4", "/vol /vol none bind,noexec", "x\n\n"])
def test_an_entry_that_adds_no_volume_is_ignored(tmp_path: Path, fstab: str) -> None:
    assert missing(tmp_path, "/vol/etcd", fstab) == ""


def test_links_and_escaped_spaces_are_resolved(tmp_path: Path) -> None:
    (tmp_path / "data").symlink_to("/my vol/etcd")
    (tmp_path / "point").symlink_to("/vol")
    assert missing(tmp_path, f"{tmp_path}/data/member", r"/dev/sdb /my\040vol ext4") == "/my vol"
    fstab, mount = f"/dev/sdb {tmp_path}/point ext4", "2 1 8:16 / /vol rw - ext4 /dev/sdb rw\n"
    assert missing(tmp_path, f"{tmp_path}/point/etcd", fstab) == f"{tmp_path}/point"
    assert missing(tmp_path, f"{tmp_path}/point/etcd", fstab, mount) == ""


def test_a_mount_unit_counts_unless_systemd_does_not_run(tmp_path: Path) -> None:
    (tmp_path / "etc/systemd/system").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/vol.mount").write_text("[Mount]\nWhat=/dev/sdb\nWhere = /vol\n")
    assert missing(tmp_path, "/vol/etcd", fstab="") == "/vol"
    (tmp_path / "run/systemd/system").rmdir()
    assert missing_volume("/vol/etcd", root=str(tmp_path)) == ""


ODD = [*"\r\v\f\x1c\x1d\x1e\x1f\x85\xa0\u2028\u2029\udcff\udc85#", "\\", r"\04", r"\089"]


@pytest.mark.parametrize("odd", ODD, ids=ascii)
def test_an_odd_character_is_part_of_a_name(tmp_path: Path, odd: str) -> None:
    name = f"/vol{odd}x"
    fstab = f"/dev/a{odd}b {name} ext4\n# old:{odd}/dev/sdb /vol ext4\n"
    mount = f"2 1 8:16 /a{odd}b {name} rw - ext4 /dev/a{odd}b rw\n"
    assert missing(tmp_path, name, fstab) == name
    assert missing(tmp_path, name, fstab, mount) == ""
    assert missing(tmp_path, "/vol", fstab) == ""
    assert missing(tmp_path, "/vol", FSTAB, mount) == "/vol"


@pytest.mark.parametrize(
    ("field", "volume"),
    [(r"/\303\251", "/é"), (r"/\777", "/\udcff"), (r"/a\000b", "/a"), (r"/\134040", r"/\040")],
    ids=ascii,
)
def test_an_escape_in_fstab_is_one_byte(tmp_path: Path, field: str, volume: str) -> None:
    assert missing(tmp_path, volume, f"/dev/sdb {field}\r\n") == volume


@pytest.mark.parametrize(
    "mounts",
    [
        "2 1 0:40 / /vol rw - tmpfs  rw",
        "3 1 8:1\n4 1 8:1 /  rw\n5 1 8:1 /\\000 /\\000 rw\n2 1 8:16 / /vol rw - ext4 /dev/sdb rw",
    ],
    ids=["empty-source", "malformed"],
)
def test_an_unusual_row_hides_no_mount(tmp_path: Path, mounts: str) -> None:
    assert missing(tmp_path, "/vol", mounts=mounts) == ""


def test_a_subvolume_can_have_a_comma_in_its_name(tmp_path: Path) -> None:
    mount = r"2 1 8:1 /@/a,b /a,b rw - btrfs /dev/sda1 rw,subvol=/@/a\054b"
    assert missing(tmp_path, "/a,b", "/dev/sda1 /a,b btrfs", mount) == ""


@pytest.mark.parametrize("odd", [*"\v\f\x1c\x85\xa0\u2028\udcff%", r"\040", r"\000"], ids=ascii)
def test_a_mount_unit_has_only_the_syntax_of_systemd(tmp_path: Path, odd: str) -> None:
    (units := tmp_path / "etc/systemd/system").mkdir(parents=True)
    text = f"[Mount]\r\nWhat=\r\nWhere=/vol{odd.replace('%', '%%')}\r\n"
    (units / "odd.mount").write_bytes(os.fsencode(text))
    assert missing(tmp_path, "/vol", fstab="") == ""
    assert missing(tmp_path, f"/vol{odd}", fstab="") == f"/vol{odd}"


DATABASE, WAL = "member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"


@pytest.mark.parametrize(
    ("files", "is_own"),
    [
        ((), False),
        ((DATABASE,), False),
        ((WAL,), False),
        ((DATABASE, WAL), True),
        ((f"member.old-1/{DATABASE}",), True),
    ],
)
def test_complete_data_in_a_mount_point_counts_until_the_volume_has_been_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, files: tuple[str, ...], is_own: bool
) -> None:
    data, root = f"{tmp_path}/vol", str(tmp_path)
    for name in files:
        Path(data, name).parent.mkdir(parents=True)
        Path(data, name).touch()
    Path(root + volumes.USED_VOLUMES_DIR).mkdir(parents=True)
    monkeypatch.setattr(volumes, "missing_volume", partial(missing_volume, root=root))

    def start(mounts: str) -> str:
        missing(tmp_path, data, f"/dev/sdb {data} ext4 nofail", mounts)
        volumes.record_volumes(*volumes.member_paths(data, ""), root=root)
        return volumes.missing_member_volume(data, "")

    assert start("") == ("" if is_own else data)
    assert start(f"2 1 8:16 / {data} rw - ext4 /dev/sdb rw\n") == ""
    assert start("") == data


@pytest.mark.parametrize(
    ("options", "mounted_at_s", "waits_s"),
    [("nofail", 20, [20, 0]), ("nofail", 600, [60, 0]), ("bind,noauto", 600, [0, 0])],
)
def test_a_member_waits_once_for_a_new_volume_that_will_cover_its_data(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: str, mounted_at_s: int, waits_s: list
) -> None:
    data, root, pauses = f"{tmp_path}/vol", str(tmp_path), [0.0]
    for name in (DATABASE, WAL):
        Path(data, name).parent.mkdir(parents=True)
        Path(data, name).touch()
    Path(root + volumes.USED_VOLUMES_DIR).mkdir(parents=True)

    def sleep(pause_s: float) -> None:
        pauses.append(pause_s)
        mounts = f"2 1 8:16 / {data} rw - ext4 /dev/sdb rw\n" * (sum(pauses) >= mounted_at_s)
        missing(tmp_path, data, f"/dev/sdb {data} ext4 {options}", mounts)

    clock = SimpleNamespace(monotonic=lambda: sum(pauses), sleep=sleep)
    monkeypatch.setattr(etcd_member, "time", clock)
    monkeypatch.setattr(etcd_member, "announce_exit", Mock())
    monkeypatch.setattr(volumes, "missing_volume", partial(missing_volume, root=root))
    for name in ("expected_volume", "record_volumes"):
        monkeypatch.setattr(etcd_member, name, partial(getattr(volumes, name), root=root))
    sleep(0)
    for wait_s in waits_s:
        before_s = sum(pauses)
        etcd_member.wait_for_volumes(default_config(data), Mock())
        assert sum(pauses) - before_s == pytest.approx(wait_s, abs=1)
