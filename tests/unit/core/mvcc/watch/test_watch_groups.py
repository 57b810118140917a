"""Groups of watchers: who is in them, and what merging costs."""

import pytest

from petcd.core.mvcc.watch.groups import Outlet, Watcher, WatcherGroup


@pytest.fixture
def new_watcher(client):
    def new(key=b"k", end=None, options=0):
        return Watcher(1, key, end, 0, options, Outlet(client.sink), False)

    return new


def test_a_group_forgets_keys_and_ranges_without_watchers(new_watcher):
    group = WatcherGroup(1)
    watchers = [new_watcher(b"k%d" % n) for n in range(5)]
    watchers += [new_watcher(b"k", b"l"), new_watcher(b"k", b"l", 1), new_watcher(b"k", b"")]
    for watcher in watchers:
        group.add(watcher)
    assert set(group.watchers(100)) == set(watchers)
    for watcher in watchers:
        group.remove(watcher)
    assert (group.size, len(group._exact), len(group._ranges)) == (0, 0, 0)
    assert group.watchers(100) == []


def test_a_group_absorbs_another_group_in_bounded_steps(new_watcher):
    one, other = WatcherGroup(7), WatcherGroup(7)
    watchers = [new_watcher(b"k%d" % (n % 7), options=n % 8) for n in range(100)]
    for n, watcher in enumerate(watchers):
        (other if n % 3 else one).add(watcher)
    one.absorb(other, 10)
    assert other.size and one.size + other.size == 100
    while other.size:
        one.absorb(other, 10)
    assert {watcher.group for watcher in watchers} == {one}
    assert (one.size, one.prev_kv_count, other.prev_kv_count) == (100, 48, 0)


def test_a_topic_of_any_size_is_absorbed_in_one_move(new_watcher):
    one, other = WatcherGroup(7), WatcherGroup(7)
    for _ in range(100):
        other.add(new_watcher())
    one.absorb(other, 1)
    assert (one.size, other.size) == (100, 0)


def test_groups_at_different_revisions_do_not_merge():
    with pytest.raises(AssertionError):
        WatcherGroup(7).absorb(WatcherGroup(8), 1)


def test_a_watcher_cannot_be_in_two_groups(new_watcher):
    watcher = new_watcher()
    WatcherGroup(7).add(watcher)
    with pytest.raises(AssertionError):
        WatcherGroup(7).add(watcher)
