"""Keys as paths: the steps of a request, with the responses of a member given by hand."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from petcd.api.errors import CallError
from petcd.api.json_gateway.key_errors import describe_error
from petcd.api.json_gateway.key_requests import KeyRequest
from petcd.api.json_gateway.keys import GRANT, PUT, RANGE, REVOKE, serve_key
from petcd.api.json_gateway.method_calls import HttpResponse, MethodCalls
from petcd.api.tasks import Promise, Tasks
from petcd.base.scheduler import CallerGone
from petcd.transport.grpc_status import (
    DEADLINE_EXCEEDED,
    NOT_FOUND,
    RESOURCE_EXHAUSTED,
    UNAVAILABLE,
    UNKNOWN,
)
from petcd.transport.http import HttpRequest
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import KeyValue, RangeResponse
from petcd.wire.lease import LeaseGrantResponse


class Asked:
    """A request in progress. `path` and `message` are those of its latest gRPC call."""

    def __init__(self, method: str, target: str, **headers: str) -> None:
        fields = [
            (name.replace("_", "-").encode(), text.encode()) for name, text in headers.items()
        ]
        request = KeyRequest(HttpRequest(method, target, fields, b"1", "peer"))
        self._ends: list[HttpResponse] = []
        Tasks(Mock(), pytest.fail).handle(serve_key(self._call, request), list.append, self._ends)

    def _call(self, path, message):
        self.path, self.message, self.response = path, message, Promise()
        return self.response

    def end_with(self, outcome: bytes | CallError) -> HttpResponse:
        self.response.resolve(outcome)
        [end] = self._ends
        return end


@pytest.mark.parametrize("code", [UNAVAILABLE, DEADLINE_EXCEEDED, UNKNOWN])
def test_a_key_that_may_have_been_written_keeps_its_lease(code: int) -> None:
    asked = Asked("PUT", "/v3/keys/a?ttl=600")
    assert asked.path == GRANT
    asked.response.resolve(LeaseGrantResponse(ID=7).encode())
    assert asked.path == PUT
    assert asked.end_with(CallError(code, "the connection broke")).status >= 500


def test_a_lease_is_revoked_when_its_key_was_certainly_not_written() -> None:
    asked = Asked("PUT", "/v3/keys/a?ttl=600")
    asked.response.resolve(LeaseGrantResponse(ID=7).encode())
    asked.response.resolve(CallError(NOT_FOUND, "no"))
    assert (asked.path, asked.message.ID) == (REVOKE, 7)
    assert asked.end_with(b"").status == 404


def test_a_request_ends_without_further_calls_when_its_client_disconnects() -> None:
    router, calls, ends = Router(), [], []
    router.serve(rpcs.LEASE, LeaseGrant=lambda call, body: calls.append(call))
    router.serve(rpcs.KV, Put=lambda call, body: calls.append(call))
    request = HttpRequest("PUT", "/v3/keys/a?ttl=600", [], b"1", "peer")
    respond = SimpleNamespace(on_close=None)
    call = MethodCalls(request, respond, router, Mock()).call
    Tasks(Mock(), pytest.fail).handle(serve_key(call, KeyRequest(request)), list.append, ends)
    respond.on_close()
    calls[0].reply(LeaseGrantResponse(ID=7).encode())
    assert ([type(end) for end in ends], len(calls)) == ([CallerGone], 1)


@pytest.mark.parametrize(
    ("seen", "status"),
    [('"5"', 304), ('W/"5"', 304), ('"4", W/"5"', 304), ("*", 304), ('"55"', 200), ("x", 200)],
)
def test_a_value_that_a_cache_has_is_not_sent_again(seen: str, status: int) -> None:
    asked = Asked("GET", "/v3/keys/a", if_none_match=seen)
    assert asked.path == RANGE
    kv = KeyValue(key=b"a", create_revision=5, mod_revision=5, version=1, value=b"1")
    found = RangeResponse(header=ResponseHeader(revision=9), kvs=[kv], count=1)
    answer = asked.end_with(found.encode())
    assert answer.status == status
    assert (b"vary", b"accept") in answer.headers  # a key as JSON has the same ETag


def test_etcds_reason_for_the_end_of_a_watch_is_understood() -> None:
    reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert describe_error(UNKNOWN, reason, False) == describe_error(
        0, "etcdserver: permission denied", False
    )
    assert describe_error(UNKNOWN, reason, False)[0] == 403


def test_only_the_size_limit_of_grpc_counts_as_too_large() -> None:
    text = "grpc: received message larger than max (11 vs. 10)"
    assert describe_error(RESOURCE_EXHAUSTED, text, True)[0] == 413
    assert describe_error(UNKNOWN, f"no such key: {text}", False)[0] == 500
