"""Encoding of get, put and delete requests, and decoding of their responses."""

import pytest

from petcd.client.codecs import JSON, TEXT
from petcd.client.errors import InvalidArgument
from petcd.client.requests import kv
from petcd.client.requests.view import View
from petcd.client.results import DeleteResult, PutResult
from petcd.client.transactions import Delete, Get, Put
from petcd.wire import kv as wire
from petcd.wire.header import ResponseHeader

VIEW = View(TEXT, "n/")
HEADER = ResponseHeader(cluster_id=1, member_id=2, revision=9, raft_term=3)
STORED = wire.KeyValue(key=b"n/a", create_revision=4, mod_revision=8, version=2, value=b"v")


class Lease:
    id = 77

    def __repr__(self) -> str:  # Appears in test IDs.
        return "Lease()"


def test_a_get_reads_one_key() -> None:
    call = kv.get(VIEW, "a")
    assert call.reads and call.shown() == "get 'a'"
    assert wire.RangeRequest.decode(call.request) == wire.RangeRequest(key=b"n/a")
    found = call.decode(wire.RangeResponse(header=HEADER, kvs=[STORED], count=1).encode())
    assert found is not None and (found.key, found.value, found.revision) == ("a", "v", 8)
    assert call.decode(wire.RangeResponse(header=HEADER).encode()) is None


def test_a_get_sends_its_revision_and_serializable_options() -> None:
    request = kv.get(VIEW, b"a", revision=7, serializable=True).request
    expected = wire.RangeRequest(key=b"n/a", revision=7, serializable=True)
    assert wire.RangeRequest.decode(request) == expected


def test_every_option_of_a_range_is_sent() -> None:
    wanted = Get(
        prefix="a",
        limit=5,
        revision=6,
        sort="revision",
        descending=True,
        keys_only=True,
        count_only=True,
        min_revision=1,
        max_revision=2,
        min_create_revision=3,
        max_create_revision=4,
        serializable=True,
    )
    assert kv.range_message(VIEW, wanted) == wire.RangeRequest(
        key=b"n/a",
        range_end=b"n/b",
        limit=5,
        revision=6,
        sort_order=wire.SortOrder.DESCEND,
        sort_target=wire.SortTarget.MOD,
        keys_only=True,
        count_only=True,
        min_mod_revision=1,
        max_mod_revision=2,
        min_create_revision=3,
        max_create_revision=4,
        serializable=True,
    )


@pytest.mark.parametrize(
    ("options", "order"),
    [
        ({}, wire.SortOrder.NONE),
        ({"descending": True}, wire.SortOrder.DESCEND),
        ({"sort": "version"}, wire.SortOrder.ASCEND),
    ],
    ids=str,
)
def test_sorting_is_requested_only_for_a_non_default_order(options, order) -> None:
    assert kv.range_message(VIEW, Get(prefix="", **options)).sort_order == order


def test_a_page_has_the_more_flag_and_the_total_count() -> None:
    call = kv.page(VIEW, Get(prefix="", limit=1))
    page = call.decode(wire.RangeResponse(header=HEADER, kvs=[STORED], more=True, count=3).encode())
    assert ([each.key for each in page], page.more, page.count, page.revision) == (
        ["a"],
        True,
        3,
        9,
    )
    assert page[0] in page and page[:1] == [page[0]] and len(page) == 1


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        (Put("a", "v"), {"value": b"v"}),
        (Put("a", "v", lease=5), {"value": b"v", "lease": 5}),
        (Put("a", "v", lease=Lease()), {"value": b"v", "lease": 77}),
        (Put("a", "v", previous=True), {"value": b"v", "prev_kv": True}),
        (Put("a", "v", keep_lease=True), {"value": b"v", "ignore_lease": True}),
        (Put("a", lease=5), {"lease": 5, "ignore_value": True}),
        (Put("a", lease=0), {"ignore_value": True}),
    ],
    ids=str,
)
def test_every_option_of_a_put_is_sent(wanted, expected) -> None:
    call = kv.put(VIEW, wanted)
    assert not call.reads
    assert wire.PutRequest.decode(call.request) == wire.PutRequest(key=b"n/a", **expected)


@pytest.mark.parametrize("wanted", [Put("a"), Put("a", "v", lease=5, keep_lease=True)], ids=str)
def test_a_put_with_missing_or_conflicting_arguments_is_rejected(wanted) -> None:
    with pytest.raises(TypeError, match="lease"):
        kv.put(VIEW, wanted)


def test_a_put_gives_the_new_revision_and_the_pair_before() -> None:
    call = kv.put(VIEW, Put("a", "v", previous=True))
    assert call.decode(wire.PutResponse(header=HEADER).encode()) == PutResult(9)
    result = call.decode(wire.PutResponse(header=HEADER, prev_kv=STORED).encode())
    assert result.previous is not None and result.previous.key == "a"


def test_values_go_through_the_codec() -> None:
    request = kv.put(View(JSON), Put("a", {"b": None})).request
    assert wire.PutRequest.decode(request).value == b'{"b":null}'


def test_a_delete_returns_the_deleted_keys() -> None:
    call = kv.delete(VIEW, Delete(prefix="a", previous=True))
    assert call.what == "delete prefix='a'" and not call.reads
    expected = wire.DeleteRangeRequest(key=b"n/a", range_end=b"n/b", prev_kv=True)
    assert wire.DeleteRangeRequest.decode(call.request) == expected
    answer = wire.DeleteRangeResponse(header=HEADER, deleted=1, prev_kvs=[STORED])
    result = call.decode(answer.encode())
    assert result == DeleteResult(1, [VIEW.kv(kv.pair_of(STORED))], revision=9)


def test_nothing_is_deleted_by_leaving_the_keys_out() -> None:
    with pytest.raises(TypeError, match="pass exactly one of"):
        kv.delete(VIEW, Delete())
    with pytest.raises(InvalidArgument):
        kv.delete(VIEW, Delete(""))


def test_an_unknown_sort_order_is_rejected_with_the_valid_choices() -> None:
    with pytest.raises(TypeError, match="create_revision"):
        kv.page(VIEW, Get(prefix="", sort="size"))  # type: ignore[arg-type]


def test_long_keys_do_not_fill_an_error() -> None:
    assert len(kv.get(VIEW, "k" * 5000).shown()) < 100


@pytest.mark.parametrize("view", [VIEW, View(TEXT)], ids=["namespace", "all keys"])
@pytest.mark.parametrize(
    "wanted", [Delete(start=""), Delete(start=b"", end="b"), Delete(start=None, end="b")]
)
def test_a_range_without_a_start_is_not_deleted(view: View[str], wanted: Delete) -> None:
    with pytest.raises(InvalidArgument, match="needs a start"):
        kv.delete(view, wanted)
