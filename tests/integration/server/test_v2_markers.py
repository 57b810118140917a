"""v2 directory markers are hidden from v3 readers; see docs/reference/v2.md."""

import json
import tarfile
from pathlib import Path

import pytest

from petcd.wire import kv, lease
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from tests.integration.server.test_v2_server import KV, ask
from tests.support.members.running_member import Running

OLD_DATA = Path(__file__).parents[2] / "support/data/directories_of_api_2.tar.xz"
WEB, OWN = b"/skydns/local/test/web", b"/skydns/local/test/own/"
OLD = b"/skydns/local/test/old/n1"
HOST = '{"host":"10.0.0.2"}'
ALL = {"key": b"\0", "range_end": b"\0"}
MARKERS = (b"/skydns/", b"/skydns/local/", b"/skydns/local/test/", b"/skydns/local/test/old/")


@pytest.fixture(scope="module")
def member(tmp_path_factory, request):
    """A member with a CoreDNS record, an empty v3 key, and v2 directories."""
    running = Running(str(tmp_path_factory.mktemp("markers") / "m"))
    request.addfinalizer(running.stop)
    put(running, WEB, b'{"host":"10.0.0.1"}')
    put(running, OWN)
    assert ask(running, "PUT", OLD.decode(), f"value={HOST}")[0] == 201
    assert ask(running, "PUT", "/timed", "dir=true&ttl=1000")[0] == 201
    return running


def put(member, key, value=b"", **fields):
    return member.call(KV + b"Put", kv.PutRequest(key=key, value=value, **fields), kv.PutResponse)


def get(member, **fields):
    return member.call(KV + b"Range", kv.RangeRequest(**fields), kv.RangeResponse)


def txn(member, *ops, compare=()):
    request = kv.TxnRequest(compare=list(compare), success=list(ops))
    return member.call(KV + b"Txn", request, kv.TxnResponse)


def keys(answer):
    return [pair.key for pair in answer.kvs]


NEWEST = [OLD, OWN, WEB]
READS = {
    "everything": (ALL, NEWEST),
    "everything, serializable": (ALL | {"serializable": True}, NEWEST),
    "keys only": (ALL | {"keys_only": True}, NEWEST),
    "a limit": (ALL | {"limit": 2}, NEWEST[:2]),
    "descending": (ALL | {"sort_order": 2}, NEWEST[::-1]),
    "descending with a limit": (ALL | {"sort_order": 2, "limit": 1}, [WEB]),
    "by mod revision": (ALL | {"sort_order": 1, "sort_target": 3}, [WEB, OWN, OLD]),
    "an older revision": (ALL | {"revision": 4}, NEWEST),
    "a revision before": (ALL | {"revision": 3}, [OWN, WEB]),
    "created since": (ALL | {"min_create_revision": 4}, [OLD]),
}


@pytest.mark.parametrize("name", READS)
def test_no_range_shows_a_marker(member, name):
    fields, wanted = READS[name]
    found = get(member, **fields)
    assert keys(found) == wanted
    assert found.count == (2 if fields.get("revision") == 3 else 3)
    assert found.more == ("limit" in fields)
    reading = txn(member, kv.RequestOp(request_range=kv.RangeRequest(**fields)))
    assert keys(reading.responses[0].response_range) == wanted
    writing = kv.RequestOp(request_put=kv.PutRequest(key=b"~", value=b""))
    ranging = kv.RequestOp(request_range=kv.RangeRequest(**(fields | {"range_end": b"~"})))
    assert keys(txn(member, ranging, writing).responses[0].response_range) == wanted
    member.call(KV + b"DeleteRange", kv.DeleteRangeRequest(key=b"~"), kv.DeleteRangeResponse)


@pytest.mark.parametrize("marker", [*MARKERS, b"/timed/"])
def test_a_get_of_a_marker_returns_nothing(member, marker):
    assert get(member, key=marker).count == 0
    assert get(member, key=marker, count_only=True).count == 0
    assert get(member, key=marker, revision=5).count == 0


def test_an_empty_key_of_a_v3_client_is_visible(member):
    assert get(member, key=OWN).count == get(member, key=OWN, revision=4).count == 1


def test_coredns_finds_only_records_below_a_name(member):
    """It reads all below a name, and fails for the name when one value is no JSON."""
    name = b"/skydns/local/test/"
    put(member, OWN, b"{}")
    found = get(member, key=name, range_end=name[:-1] + b"0")
    assert [json.loads(pair.value) for pair in found.kvs] == [
        {"host": "10.0.0.2"},
        {},
        {"host": "10.0.0.1"},
    ]
    put(member, OWN)


def test_the_keys_of_a_lease_are_without_markers(member):
    path = b"/etcdserverpb.Lease/"
    (known,) = member.call(
        path + b"LeaseLeases", lease.LeaseLeasesRequest(), lease.LeaseLeasesResponse
    ).leases
    request = lease.LeaseTimeToLiveRequest(ID=known.ID, keys=True)
    answer = member.call(path + b"LeaseTimeToLive", request, lease.LeaseTimeToLiveResponse)
    assert answer.TTL > 0 and answer.keys == []


def watched(member, start_revision, until):
    """The events of a watch of everything, with the pairs before, up to that of a key."""
    stream = member.connection.stream(b"/etcdserverpb.Watch/Watch")
    create = WatchCreateRequest(**ALL, start_revision=start_revision, prev_kv=True)
    stream.send(WatchRequest(create_request=create).encode())
    assert WatchResponse.decode(stream.receive(5.0)).created
    yield
    events = []
    while not events or events[-1].kv.key != until:
        events += WatchResponse.decode(stream.receive(5.0)).events
    stream.cancel()
    yield [(event.type, event.kv.key, event.prev_kv and event.prev_kv.key) for event in events]


def test_live_and_historical_watches_omit_markers(start):
    member = start()
    live = watched(member, 0, b"end")
    next(live)
    ask(member, "PUT", "/a/b/c", "value=1")
    ask(member, "PUT", "/d", "dir=true")
    ask(member, "DELETE", "/d?dir=true")
    put(member, b"/a/", b"mine")
    ask(member, "DELETE", "/a?recursive=true")
    put(member, b"end")
    later = watched(member, 2, b"end")
    next(later)
    wanted = [
        (0, b"/a/b/c", None),
        (0, b"/a/", None),
        (1, b"/a/", b"/a/"),
        (1, b"/a/b/c", b"/a/b/c"),
        (0, b"end", None),
    ]
    assert next(live) == next(later) == wanted


def test_a_delete_removes_markers_and_counts_only_visible_keys(start):
    member = start()
    for path in ("/a/x", "/b/x"):
        ask(member, "PUT", path, "value=1")
    request = kv.DeleteRangeRequest(key=b"/a/", range_end=b"/a0", prev_kv=True)
    gone = member.call(KV + b"DeleteRange", request, kv.DeleteRangeResponse)
    assert (gone.deleted, [pair.key for pair in gone.prev_kvs]) == (1, [b"/a/x"])
    assert ask(member, "GET", "/a")[0] == 404
    request = kv.DeleteRangeRequest(key=b"/b/", range_end=b"/b0", prev_kv=True)
    gone = txn(member, kv.RequestOp(request_delete_range=request)).responses[0]
    assert gone.response_delete_range.deleted == len(gone.response_delete_range.prev_kvs) == 1


def test_a_put_over_a_marker_is_visible_and_has_no_previous_value(start):
    member = start()
    ask(member, "PUT", "/a/x", "value=1")
    ask(member, "PUT", "/b/x", "value=1")
    assert put(member, b"/a/", b"", prev_kv=True).prev_kv is None
    assert keys(get(member, key=b"/a/")) == [b"/a/"]
    operation = kv.RequestOp(request_put=kv.PutRequest(key=b"/b/", prev_kv=True))
    assert txn(member, operation).responses[0].response_put.prev_kv is None
    assert keys(get(member, **ALL)) == [b"/a/", b"/a/x", b"/b/", b"/b/x"]
    assert [node["key"] for node in ask(member, "GET", "/")[2]["node"]["nodes"]] == ["/a", "/b"]


def test_a_comparison_sees_the_marker_as_every_member_must(start):
    member = start()
    ask(member, "PUT", "/a/x", "value=1")
    absent = kv.Compare(result=0, target=1, key=b"/a/", create_revision=0)
    assert not txn(member, compare=[absent]).succeeded


def test_markers_stay_hidden_after_a_compaction_and_a_restart(start):
    member = start()
    for value in "12":
        ask(member, "PUT", "/a/b/c", f"value={value}")
    transaction = [kv.RequestOp(request_put=kv.PutRequest(key=k)) for k in (b"/own/", b"/own/x")]
    txn(member, *transaction)
    request = kv.CompactionRequest(revision=4, physical=True)
    member.call(KV + b"Compact", request, kv.CompactionResponse)
    for _ in range(2):
        assert keys(get(member, **ALL)) == [b"/a/b/c", b"/own/", b"/own/x"]
        member.stop()
        member = start()


def test_markers_in_data_of_earlier_versions_are_hidden(start, tmp_path):
    """They had no notes then: what is left of the history has to prove them."""
    (tmp_path / "old").mkdir()
    with tarfile.open(OLD_DATA) as archive:
        archive.extractall(tmp_path / "old")
    for _ in range(2):
        member = start("old")
        # The file that was written with /lost/ was written again, and that was compacted.
        shown = [b"/lost/", b"/lost/x", b"/new/x", b"/own/", b"/own/x", OLD, WEB]
        assert keys(get(member, **ALL)) == shown
        directories = [node["key"] for node in ask(member, "GET", "/")[2]["node"]["nodes"]]
        assert directories == ["/lost", "/made", "/new", "/own", "/skydns"]
        ask(member, "PUT", OLD.decode(), "value={}")
        revision = get(member, key=OLD).header.revision
        request = kv.CompactionRequest(revision=revision, physical=True)
        member.call(KV + b"Compact", request, kv.CompactionResponse)
        member.stop()
