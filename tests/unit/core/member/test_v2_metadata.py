"""What the v2 view keeps beside the store: leases, notes, counters and the positions of watches."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.base import steps
from petcd.base.steps import STEP_REQUESTS
from petcd.core.member.apply import TXN, V2
from petcd.core.member.v2 import errors, markers, notes, paths
from petcd.core.member.v2.expiry import (
    EXPIRATION_NS_MIN,
    LEASE_BASE,
    LEASE_GRACE_S,
    LEASE_TTL_S_MAX,
    lease_ttl_s,
)
from petcd.core.member.v2.watch import V2Watchers
from petcd.wire.kv import PutRequest, RequestOp, TxnRequest
from petcd.wire.v2request import Request

EXPIRING = {"Time": EXPIRATION_NS_MIN - 5 * 10**9, "Expiration": EXPIRATION_NS_MIN}


@pytest.fixture
def view(rig):
    return rig.member.applier.v2


def v2(rig, method, path, **fields):
    return rig.request(V2, Request(Method=method, Path="/1" + path, **fields))


def put_together(rig, keys, **fields):
    puts = [RequestOp(request_put=PutRequest(key=key, **fields)) for key in keys]
    rig.request(TXN, TxnRequest(success=puts))


def test_the_lease_of_a_node_starts_now_and_avoids_the_id_of_a_clients_lease(rig, view):
    rig.member.lessor.grant(LEASE_BASE | 2, 5, 0)
    v2(rig, "PUT", "/a", **EXPIRING)
    lease = view.expiries.first_due(EXPIRATION_NS_MIN)
    assert rig.member.lessor.time_to_live(lease, rig.now_s).remaining_s == 5 + LEASE_GRACE_S
    assert lease_ttl_s(EXPIRATION_NS_MIN, 0) == LEASE_TTL_S_MAX


def test_the_lease_id_stays_in_range_if_a_client_holds_the_largest_id(rig, view):
    rig.member.lessor.grant(2**63 - 1, 5, 0)
    note = SimpleNamespace(key=b"/a", expiration_ns=EXPIRATION_NS_MIN)
    assert LEASE_BASE <= view._grant(note, 2**62 - 1, 0) < 2**63 - 1


def test_a_refresh_keeps_the_value(rig):
    v2(rig, "PUT", "/a", Val="kept")
    assert v2(rig, "PUT", "/a", Refresh=True, **EXPIRING).node.value == b"kept"


def test_a_reload_forgets_the_expiries_of_the_replaced_database(view):
    view.expiries.add(5, 1, b"/gone")
    view.load()
    assert (len(view.expiries), view.expiries.first_due(9)) == (0, None)


def test_a_note_about_another_key_does_not_describe_a_node(rig, view):
    for _ in range(2):
        put_together(rig, [b"/a"])
    view.notes.put(3, notes.Note("update", b"/other", created=2))
    assert view.node(b"/a").created == 3


@pytest.mark.parametrize(
    ("keys", "value", "is_v2"),
    [
        ([b"/d/", b"/d/f"], b"", True),
        ([b"/d/", b"/d/f"], b"data", False),
        ([b"/d/", b"/e"], b"", False),
        ([b"/d/"], b"", False),
    ],
)
def test_the_directories_of_an_older_release_get_their_notes_once(rig, view, keys, value, is_v2):
    put_together(rig, keys, value=value)
    view.load()
    assert view.notes.get(2) is None
    rig.backend.delete(markers.META, markers.NOTED)
    view.load()
    assert (view.notes.get(2) is not None) == is_v2


def test_trimming_takes_steps_and_starts_again_only_after_a_compaction(rig, view, monkeypatch):
    monkeypatch.setattr(steps, "STEP_ROWS", 2)
    for name in "abcdefg":
        v2(rig, "PUT", f"/{name}", PrevExist=False)
    view.store.compact(6)
    assert view.trim_step()
    view.store.compact(7)
    assert [view.trim_step() for _ in range(4)] == [True, True, False, False]


def test_every_operation_is_counted(rig, view):
    for path in ("/a", "/a/below"):
        v2(rig, "PUT", path, Val="v")
        v2(rig, "PUT", path, PrevExist=True, **EXPIRING)
    v2(rig, "SYNC", "", Time=EXPIRATION_NS_MIN)
    view.stats.get_failed()
    view.stats.gets_success += 1
    V2Watchers(view, Mock()).add(b"/", True, True, 0, Mock())
    names = [name + end for name in ("gets", "sets", "update") for end in ("Success", "Fail")]
    counted = {name: count for name, count in view.stats.numbers().items() if count}
    assert counted == dict.fromkeys([*names, "expireCount", "watchers"], 1)


@pytest.mark.parametrize(
    "fields", [{}, {"PrevExist": False}, {"PrevExist": True}, {"PrevIndex": 1}]
)
def test_no_kind_of_put_writes_the_root(rig, fields):
    assert isinstance(v2(rig, "PUT", "/", Val="v", **fields), errors.RootReadOnly)
    assert paths.clean(b"/a/..") == paths.ROOT


@pytest.mark.parametrize("fields", [{}, {"PrevExist": False}])
def test_a_v3_key_below_a_file_cannot_be_written(rig, fields):
    put_together(rig, [b"/f", b"/f/g"])
    assert isinstance(v2(rig, "PUT", "/f/g", Val="v", **fields), errors.NotADirectory)


def test_only_paths_up_to_the_depth_limit_are_shown():
    assert paths.is_shown(b"/a" * paths.PARTS_MAX)
    assert not paths.is_shown(b"/a" * (paths.PARTS_MAX + 1))


def test_a_watch_skips_the_keys_of_a_deleted_directory_without_reading_them_all(
    rig, view, monkeypatch
):
    put_together(rig, [b"/d/%d" % number for number in range(3 * STEP_REQUESTS)])
    v2(rig, "DELETE", "/d", Recursive=True)
    v2(rig, "PUT", "/later", Val="v")
    watchers, events, read, history = V2Watchers(view, Mock()), [], [], type(view.store).history

    def counted_history(*arguments):
        for change in history(*arguments):
            read.append(change)
            yield change

    monkeypatch.setattr(type(view.store), "history", counted_history)
    watchers.add(b"/", True, True, 3, events.append)
    assert [watchers.catch_up_step() for _ in range(2)] == [True, False]
    assert [event.action for event in events] == ["delete", "set"]
    assert len(read) < 2 * STEP_REQUESTS


def test_a_watch_gets_the_same_events_as_the_writer(rig, view):
    put_together(rig, [b"/implicit/f", b"/file"])
    watchers, events = V2Watchers(view, Mock()), []
    watchers.add(b"/", True, True, 0, events.append)
    written = [v2(rig, "PUT", "/file", Dir=True), v2(rig, "DELETE", "/implicit", Recursive=True)]
    watchers.notify(view.store.take_changes())
    assert repr(events) == repr(written)


@pytest.mark.parametrize("is_live", [False, True])
def test_long_polls_continue_within_a_transaction(rig, view, is_live):
    watchers, events = V2Watchers(view, Mock()), []
    polls = [watchers.add(b"/", True, False, since, events.append) for since in (2, 3)]
    put_together(rig, [b"/a", b"/b"])
    put_together(rig, [b"/c"])
    if is_live:
        watchers.notify(view.store.take_changes())
    else:
        watchers.skip_to(3)
    watchers.add(b"/", True, False, 2, events.append, told=1)
    while watchers.catch_up_step():
        pass
    assert [event.node.path for event in events] == [b"/a", b"/c", b"/b"]
    assert all(poll.ended for poll in polls) and not watchers.open()


def test_a_stream_gets_each_event_once_across_a_snapshot(rig, view):
    signal, events = Mock(), []
    watchers = V2Watchers(view, signal)
    watchers.add(b"/", True, True, 0, events.append)
    put_together(rig, [b"/a"])
    watchers.notify(view.store.take_changes())
    put_together(rig, [b"/b"])
    watchers.skip_to(3)
    assert signal.called and not watchers.catch_up_step()
    assert [event.node.path for event in events] == [b"/a", b"/b"]


def test_a_watch_that_is_catching_up_gets_a_write_that_arrives_meanwhile(rig, view):
    put_together(rig, [b"/%d" % number for number in range(STEP_REQUESTS)])
    watchers, events = V2Watchers(view, Mock()), []
    watchers.add(b"/", True, True, 2, events.append)
    assert watchers.catch_up_step()
    put_together(rig, [b"/later"])
    watchers.notify(view.store.take_changes())
    assert [watchers.catch_up_step() for _ in range(2)] == [True, False]
    assert len(events) == STEP_REQUESTS + 1


def test_a_store_without_notes_is_not_searched_for_them():
    backend = Mock(scan_chunks=lambda *bounds: [])
    stored = notes.Notes(backend)
    stored.load()
    assert stored.get(5) is None and not backend.get.called
