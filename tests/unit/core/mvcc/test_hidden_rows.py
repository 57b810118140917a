"""Hidden pairs against the same history in a store that hides nothing."""

import random

import pytest

from petcd.base import steps
from petcd.core.mvcc.revision import PUT
from petcd.wire.fast.hot import decode_kv_meta
from petcd.wire.kv import DeleteRangeRequest, KeyValue, RangeRequest, SortOrder, SortTarget

KEYS = [b"/", b"/a/", b"/a/b", b"/b/", b"/b/c/", b"c"]


class Pair:
    """Two stores with the same rows; `hidden`: (key, mod revision) of what one does not show."""

    def __init__(self, new_store, chance: random.Random) -> None:
        self.hiding, self.plain = new_store(), new_store()
        self.hidden: set[tuple[bytes, int]] = set()
        self.chance = chance

    def write(self) -> None:
        chance = self.chance
        key = chance.choice(KEYS)
        if chance.random() < 0.3:
            request = DeleteRangeRequest(key=key, range_end=chance.choice([b"", b"/c", b"\0"]))
            shown = self.shown(key, request.range_end)
            assert self.hiding.delete_range(request).deleted == len(shown)
            self.plain.delete_range(request)
        else:
            revision = self.hiding.put_plain(key, b"%d" % chance.randrange(3))
            self.plain.put_plain(key, self.hiding.pairs(key)[0].value)
            if key.endswith(b"/") and chance.random() < 0.7:
                self.hiding.hide([key])
                self.hidden.add((key, revision))

    def shown(self, key: bytes, end: bytes, **options) -> list[KeyValue]:
        pairs = self.plain.pairs(key, end, **options)
        return [pair for pair in pairs if (pair.key, pair.mod_revision) not in self.hidden]

    def compare(self) -> None:
        chance, store = self.chance, self.hiding
        oldest = max(store.compact_revision, 1)
        options = {
            "revision": chance.choice([0, chance.randint(oldest, store.revision)]),
            "sort_order": chance.choice([SortOrder.NONE, SortOrder.ASCEND, SortOrder.DESCEND]),
            "sort_target": chance.choice([SortTarget.KEY, SortTarget.KEY, SortTarget.MOD]),
        }
        key, end = chance.choice(KEYS), chance.choice([b"", b"/b/", b"\0"])
        wanted = self.shown(key, end, **options)
        limit = chance.choice([0, 1, 2])
        found = store.range(RangeRequest(key=key, range_end=end, **options))
        assert [KeyValue.decode(kv) for kv in found.kvs] == wanted
        assert found.count == len(wanted)
        found = store.range(RangeRequest(key=key, range_end=end, limit=limit, **options))
        assert len(found.kvs) == min(limit or len(wanted), len(wanted))
        assert found.more == (0 < limit < len(wanted))

    def events(self) -> None:
        """The history is the same but for hidden pairs, and the deletes right after them."""
        store, wanted = self.hiding, []
        last: dict[bytes, int] = {}
        for change in self.plain.history(store.compact_revision + 1, store.revision + 1):
            before = last.get(change.key) or (change.prev_revision or (0, 0))[0]
            is_put = change.kind == PUT
            row = (change.key, change.revision if is_put else before)
            if row not in self.hidden:
                wanted.append((change.revision, change.key, change.kind))
            last[change.key] = change.revision
        changes = list(store.history(store.compact_revision + 1, store.revision + 1))
        shown = store.shown(changes)
        assert [(c.revision, c.key, c.kind) for c in shown] == wanted
        for change in shown:
            before = store.prev_kv(change)
            assert before is None or (change.key, decode_kv_meta(before)[1]) not in self.hidden


@pytest.mark.parametrize("seed", range(30))
def test_hidden_pairs_are_in_no_response_and_in_every_hash(new_store, seed, monkeypatch):
    if seed % 2:  # The few keys then count as a large range.
        monkeypatch.setattr(steps, "STEP_KEYS", 3)
    pair = Pair(new_store, random.Random(seed))
    for step in range(1, 80):
        pair.write()
        pair.compare()
        if step % 25 == 0:
            pair.events()
            revision = pair.chance.randint(pair.hiding.revision - 5, pair.hiding.revision)
            if revision > pair.hiding.compact_revision:
                pair.hiding.compact_fully(revision)
                pair.plain.compact_fully(revision)
            pair.events()
    assert repr(pair.hiding.hash_kv(0)) == repr(pair.plain.hash_kv(0))
    assert pair.hiding.rows() == pair.plain.rows()
