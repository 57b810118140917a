"""A range that is read in chunks during concurrent writes."""

import pytest

from petcd.base import steps
from petcd.core.mvcc.errors import Compacted
from petcd.wire.kv import DeleteRangeRequest, KeyValue, RangeRequest, RangeResponse

ALL = RangeRequest(key=b"\0", range_end=b"\0")


@pytest.fixture
def filled(store, monkeypatch):
    """A store with 40 keys, and four keys per chunk."""
    monkeypatch.setattr(steps, "STEP_KEYS", 4)
    for number in range(40):
        store.put_plain(b"k%02d" % number, b"v")
    return store


@pytest.mark.parametrize("keys_only", [False, True])
def test_all_chunks_come_from_one_revision(filled, keys_only):
    request = RangeRequest(key=b"\0", range_end=b"\0", keys_only=keys_only)
    revision = filled.revision
    wanted = [KeyValue.decode(kv) for kv in filled.range(request).kvs]
    found, behind = [], b""
    while True:
        piece = filled.range_chunk(request, revision, behind, 100)
        kvs = RangeResponse.decode(piece.kvs).kvs
        assert len(kvs) == piece.count <= 4
        found += kvs
        behind = piece.last_key
        if not behind:
            break
        filled.put_plain(behind + b"x", b"new")
        filled.put_plain(b"k30", b"changed")
        filled.delete_range(DeleteRangeRequest(key=b"k2%d" % (filled.revision % 10)))
    assert found == wanted


def test_a_compaction_fails_a_slow_reader(filled):
    revision = filled.revision
    behind = filled.range_chunk(ALL, revision, b"", 100).last_key
    filled.put_plain(b"k00", b"changed")
    filled.compact(revision)
    behind = filled.range_chunk(ALL, revision, behind, 100).last_key  # still readable itself
    filled.compact(revision + 1)
    with pytest.raises(Compacted):
        filled.range_chunk(ALL, revision, behind, 100)


def test_a_long_value_ends_a_chunk(filled, monkeypatch):
    monkeypatch.setattr(steps, "STEP_BYTES", 10)
    assert filled.range_chunk(ALL, filled.revision, b"", 100).count == 1
    assert filled.range_chunk(ALL, filled.revision, b"", 1).last_key == b"k00"
