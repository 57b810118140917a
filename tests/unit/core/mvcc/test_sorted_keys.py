"""`SortedKeys` beside a sorted list, with runs so short that all their edges are met."""

import random
from bisect import bisect_left

import pytest

from petcd.core.mvcc import sorted_keys
from petcd.core.mvcc.sorted_keys import SortedKeys


def any_key(chance):
    return bytes(chance.choices(b"\0abc\xff", k=chance.randint(1, 6)))


def change(chance, keys, model, grows):
    """One of the four kinds of change, made to both."""
    count = chance.choice((1, 1, 1, 5, 40, 400))
    if chance.random() < (0.8 if grows else 0.3):
        some = sorted({any_key(chance) for _ in range(count)} - set(model))
        one, many, after = keys.add, keys.add_all, {*model, *some}
    else:
        low = chance.randint(0, len(model))
        some = model[low : low + count : chance.choice((1, 1, 3))]
        one, many, after = keys.remove, keys.remove_all, set(model) - set(some)
    if chance.random() < 0.5:
        many(some)
    else:
        for key in chance.sample(some, len(some)):
            one(key)
    model[:] = sorted(after)


def look(chance, keys, model):
    """One kind of reading, so that no other has sorted the fresh keys in for it."""
    start, end = any_key(chance), chance.choice((b"", any_key(chance)))
    low, count = chance.randint(0, len(model) + 1), chance.choice((0, 1, 7, 100, 10_000))
    match chance.randrange(4):
        case 0:
            assert keys.rank(start) == bisect_left(model, start)
        case 1:
            assert keys.by_rank(low, low + count) == model[low : low + count]
        case 2:
            between = [key for key in model if start <= key and (not end or key < end)]
            assert keys.count(start, end) == len(between)
            assert keys.first(start, end, count) == between[:count]
        case 3:
            assert list(keys.following(start)) == model[bisect_left(model, start) :]


@pytest.mark.parametrize("seed", range(12))
def test_the_key_set_behaves_like_a_sorted_list(seed, monkeypatch):
    monkeypatch.setattr(sorted_keys, "RUN_KEYS", 16)
    monkeypatch.setattr(sorted_keys, "GROUP_RUNS", 3)
    monkeypatch.setattr(sorted_keys, "FEW_KEYS", 2)
    chance = random.Random(seed)
    model = sorted({any_key(chance) for _ in range(seed * 20)})
    keys = SortedKeys(reversed(model))
    for step in range(400):
        change(chance, keys, model, grows=step % 200 < 40)
        assert len(keys) == len(model)
        look(chance, keys, model)
    keys.remove_all(model)
    assert len(keys) == keys.rank(b"a") == 0
    assert keys.by_rank(0, 1) == keys.first(b"", b"", 1) == []


def test_equally_growing_runs_do_not_all_split_at_the_same_time():
    keys = SortedKeys(b"%06d" % number for number in range(100 * sorted_keys.RUN_KEYS))
    for turn in range(sorted_keys.RUN_KEYS):
        before = len(keys._runs)
        for run in range(100):
            keys.add(b"%06d/" % (run * sorted_keys.RUN_KEYS + turn))
        assert len(keys._runs) - before < 5
    assert len(keys._runs) > 120


def test_nearly_empty_runs_are_merged():
    everything = [b"%06d" % number for number in range(20 * sorted_keys.RUN_KEYS)]
    keys = SortedKeys(everything)
    keys.remove_all([key for key in everything if not key.endswith(b"000")])
    assert len(keys._runs) == 1


def test_the_last_keys_of_a_large_set_are_freed_one_at_a_time():
    keys = SortedKeys(b"%06d" % number for number in range(40 * sorted_keys.RUN_KEYS))
    assert keys.parts()[:5000] == keys.by_rank(0, 5000)


@pytest.mark.parametrize("count", [0, 1, 300, 100_000])
def test_the_estimate_of_the_keys_length_is_close(count):
    keys = [b"/short/%07d" % n if n % 4 else b"/long/%0200d" % n for n in range(count)]
    assert SortedKeys(keys).estimate_bytes() == pytest.approx(sum(map(len, keys)), rel=0.15)
