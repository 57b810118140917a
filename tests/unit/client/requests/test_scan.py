"""A large range is read in pages of bounded size."""

from petcd.client.codecs import TEXT
from petcd.client.requests import scan
from petcd.client.requests.scan import Scan
from petcd.client.requests.view import View
from petcd.client.transactions import Get
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue, RangeRequest, RangeResponse


def scanned(value_bytes: list[int], wanted: Get) -> tuple[list[RangeRequest], list[str]]:
    """Scan keys with values of these sizes. Return the requests sent and the keys received."""
    stored = [
        KeyValue(key=b"n/%05d" % i, mod_revision=1, create_revision=1, version=1, value=b"v" * size)
        for i, size in enumerate(value_bytes)
    ]
    reading = Scan(View(TEXT, "n/"), wanted)
    requests, keys = [], []
    while (call := reading.call) is not None:
        request = RangeRequest.decode(call.request)
        requests.append(request)
        rest = [kv for kv in stored if request.key <= kv.key < request.range_end]
        found = rest[: request.limit]
        header = ResponseHeader(revision=40 + len(requests))
        more = len(rest) > len(found)
        answer = RangeResponse(header=header, kvs=found, more=more, count=len(rest))
        page = call.decode(answer.encode())
        keys += [kv.key for kv in page]
        reading.received(page)
    return requests, keys


def test_every_key_comes_once_and_all_are_of_the_first_pages_revision() -> None:
    requests, keys = scanned([1] * 20_000, Get(prefix=""))
    assert keys == [f"{i:05d}" for i in range(20_000)]
    assert [request.revision for request in requests] == [0, *[41] * (len(requests) - 1)]
    assert 2 < len(requests) < 6


def test_pages_of_long_values_are_short() -> None:
    requests, keys = scanned([scan.PAGE_BYTES // 4] * 120, Get(prefix=""))
    assert len(keys) == 120
    assert {request.limit for request in requests[1:]} <= {3, 4}


def test_a_requested_revision_is_used_for_every_page() -> None:
    requests, _ = scanned([1] * 200, Get(prefix="", revision=7))
    assert {request.revision for request in requests} == {7}


def test_an_empty_range_is_asked_for_once() -> None:
    requests, keys = scanned([], Get(prefix="a"))
    assert (len(requests), keys) == (1, [])
