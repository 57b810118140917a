"""Keys as paths: the steps of a request, with the responses of a member given by hand."""

import pytest

from petcd.api.json_gateway.key_errors import describe_error
from petcd.api.json_gateway.key_requests import KeyRequest
from petcd.api.json_gateway.keys import GRANT, PUT, RANGE, REVOKE, serve_key
from petcd.api.json_gateway.method_calls import HttpResponse, MethodError
from petcd.transport.grpc_status import DEADLINE_EXCEEDED, NOT_FOUND, UNAVAILABLE, UNKNOWN
from petcd.transport.http import HttpRequest
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue, RangeResponse
from petcd.wire.lease import LeaseGrantResponse


def ask(method: str, target: str, **headers: str):
    fields = [(name.replace("_", "-").encode(), text.encode()) for name, text in headers.items()]
    return serve_key(KeyRequest(HttpRequest(method, target, fields, b"1", "peer")))


def end_of(steps, outcome: bytes | MethodError) -> HttpResponse:
    with pytest.raises(StopIteration) as end:
        steps.throw(outcome) if isinstance(outcome, MethodError) else steps.send(outcome)
    return end.value.value


@pytest.mark.parametrize("code", [UNAVAILABLE, DEADLINE_EXCEEDED, UNKNOWN])
def test_a_key_that_may_have_been_written_keeps_its_lease(code: int) -> None:
    steps = ask("PUT", "/v3/keys/a?ttl=600")
    assert next(steps)[0] == GRANT
    assert steps.send(LeaseGrantResponse(ID=7).encode())[0] == PUT
    assert end_of(steps, MethodError(code, "the connection broke")).status >= 500


def test_a_lease_is_revoked_when_its_key_was_certainly_not_written() -> None:
    steps = ask("PUT", "/v3/keys/a?ttl=600")
    next(steps)
    steps.send(LeaseGrantResponse(ID=7).encode())
    path, request = steps.throw(MethodError(NOT_FOUND, "no"))
    assert (path, request.ID) == (REVOKE, 7)
    assert end_of(steps, b"").status == 404


@pytest.mark.parametrize(
    ("seen", "status"),
    [('"5"', 304), ('W/"5"', 304), ('"4", W/"5"', 304), ("*", 304), ('"55"', 200), ("x", 200)],
)
def test_a_value_that_a_cache_has_is_not_sent_again(seen: str, status: int) -> None:
    steps = ask("GET", "/v3/keys/a", if_none_match=seen)
    assert next(steps)[0] == RANGE
    kv = KeyValue(key=b"a", create_revision=5, mod_revision=5, version=1, value=b"1")
    found = RangeResponse(header=ResponseHeader(revision=9), kvs=[kv], count=1)
    answer = end_of(steps, found.encode())
    assert answer.status == status
    assert (b"vary", b"accept") in answer.headers  # a key as JSON has the same ETag


def test_etcds_reason_for_the_end_of_a_watch_is_understood() -> None:
    reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert describe_error(UNKNOWN, reason, False) == describe_error(
        0, "etcdserver: permission denied", False
    )
    assert describe_error(UNKNOWN, reason, False)[0] == 403
