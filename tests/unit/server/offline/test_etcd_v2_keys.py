"""Keys of the v2 API, read from files of the real etcd."""

from pathlib import Path
from typing import Any

import pytest

from petcd.base.go_text.json_strings import replace_surrogates
from petcd.server.offline.etcd_v2_keys import tree_of
from petcd.server.offline.etcd_v2_tree import KEYS, Rejected, Tree
from petcd.storage.errors import WalCorrupt
from petcd.storage.wal.reader import valid_snapshots
from petcd.storage.wal.segment import SegmentWalk
from petcd.wire.v2request import Request
from tests.support.members.stored_data import unpack

ETCDS = (
    *("etcd-2.3.8-v2", "etcd-3.1.20-v2", "etcd-3.2.32-v2", "etcd-3.3.27-v2"),
    "etcd-2.3.8-to-3.5.1-v2",
)


def kept_in(member: Path) -> dict[str, list[Any]]:
    """Values and indexes as etcd answered them, and the second in which a key ends, if it does."""
    tree = tree_of(str(member), str(member / "wal"))
    found = {}
    for key in tree.client_keys():
        value = key.value if key.value is None else replace_surrogates(key.value)
        ends = [key.expires_ns // 10**9] if key.expires_ns else []
        found[key.path] = [value, tree.find(KEYS + key.path).modified, *ends]
    return found


@pytest.mark.parametrize("name", ETCDS)
def test_what_etcd_had_is_read_with_its_indexes(tmp_path: Path, name: str) -> None:
    """Its requests compared values and indexes, and keys ended on the way."""
    told = unpack(name, tmp_path / "m")
    assert kept_in(tmp_path / "m" / "member") == told


def test_400_random_requests_are_followed(tmp_path: Path) -> None:
    told = unpack("etcd-3.4.13-v2", tmp_path / "m")  # does not say when keys end
    found = kept_in(tmp_path / "m" / "member")
    assert {path: kept[:2] for path, kept in found.items()} == told


def test_a_log_of_23_may_end_inside_its_last_record(tmp_path: Path) -> None:
    """Its last request was `PUT /last`, which etcd had not answered then."""
    told = unpack("etcd-2.3.8-v2", tmp_path / "m")
    (log,) = (tmp_path / "m" / "member" / "wal").iterdir()
    whole = log.read_bytes()
    del told["/last"]
    for cut in range(1, 60):
        log.write_bytes(whole[:-cut])
        found = kept_in(tmp_path / "m" / "member")
        found.pop("/last")
        assert found == told


def test_a_lost_frame_behind_records_of_23_is_damage(tmp_path: Path) -> None:
    """3.5 went on at an offset that is no multiple of 8; what it had synced is not cut."""
    unpack("etcd-2.3.8-to-3.5.1-v2", tmp_path / "m")
    (log,) = (tmp_path / "m" / "member" / "wal").iterdir()
    data = bytearray(log.read_bytes())
    offsets = [offset for offset, _, _ in SegmentWalk(bytes(data), None).records()]
    lost = offsets[-20]
    assert lost % 8
    data[lost : lost + 8] = bytes(8)
    log.write_bytes(data)
    with pytest.raises(WalCorrupt, match="valid records follow at offset"):
        valid_snapshots(str(log.parent))


@pytest.mark.parametrize("is_older", [True, False])
def test_a_directory_gets_a_new_end_before_35_only(is_older: bool) -> None:
    tree = Tree()
    tree.updates_directories = is_older
    tree.apply(Request(Method="PUT", Path="/1/d", Dir=True))
    later = Request(Method="PUT", Path="/1/d", PrevExist=True, Expiration=4 * 10**18)
    if is_older:
        tree.apply(later)
    else:
        with pytest.raises(Rejected):
            tree.apply(later)
    (key,) = tree.client_keys()
    assert (key.expires_ns, tree.index) == ((4 * 10**18, 2) if is_older else (0, 1))
