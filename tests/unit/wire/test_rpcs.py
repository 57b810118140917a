"""The table of RPCs is complete, and agrees with the code that cannot import it."""

from dataclasses import MISSING, fields, replace
from enum import Enum

import pytest

from petcd.client import methods
from petcd.server.audit.lines import Answered
from petcd.transport import router
from petcd.wire import rpcs

RPCS_OF_ETCD = 49  # in its eight services, as of 3.7


def test_every_rpc_of_etcd_and_of_the_client_has_a_row() -> None:
    assert sum(not path.startswith((b"/grpc.", b"/petcd.")) for path in rpcs.RPCS) == RPCS_OF_ETCD
    paths = {one for one in vars(methods).values() if isinstance(one, bytes) and one[:1] == b"/"}
    assert methods.PUT in paths and paths <= rpcs.RPCS.keys()


def test_no_column_has_a_default_and_no_route_has_two_rows() -> None:
    assert all(one.default is one.default_factory is MISSING for one in fields(rpcs.Rpc))
    assert len(rpcs.json_routes("/")) == sum(len(rpc.routes) for rpc in rpcs.RPCS.values())


def test_the_short_names_stand_for_the_values_of_the_same_name() -> None:
    assert all(one.name == name for name, one in vars(rpcs).items() if isinstance(one, Enum))
    assert (rpcs.UNARY, rpcs.STREAM, rpcs.BIDI) == (router.UNARY, router.SERVER_STREAM, router.BIDI)


def test_the_json_routes_of_urgent_methods_are_urgent() -> None:
    urgent = {
        f"POST {path}".encode() for path, rpc in rpcs.json_routes("/").items() if rpc.is_urgent
    }
    assert urgent == {line for line in router.URGENT_REQUEST_LINES if line.startswith(b"POST")}


def test_a_stream_cannot_have_an_access_level_that_nothing_enforces() -> None:
    with pytest.raises(AssertionError):
        replace(rpcs.MAINTENANCE["Snapshot"], access=rpcs.ROOT)


def test_a_handler_without_a_row_cannot_be_registered() -> None:
    with pytest.raises(KeyError, match="Truncate"):
        router.Router().serve(rpcs.KV, Truncate=print)


def test_the_audit_log_can_describe_every_method() -> None:
    for path in rpcs.RPCS:
        call = Answered(0.0, path.decode(), "", "", "", b"", b"", 7, "denied")
        assert call.rest()["error"] == "denied"
