"""The types and messages of client errors."""

import pickle

import pytest

from petcd.api.errors import _STATUS
from petcd.client import errors as e
from petcd.transport.grpc_status import CODE_NAMES


def test_every_code_has_its_class() -> None:
    for code in range(1, 17):
        error = e.error_of(code, "text")
        assert error.code == code
        assert type(error).__name__ == CODE_NAMES[code].replace("Canceled", "Cancelled")


def test_etcd_errors_are_shown_bare_and_other_errors_with_their_code() -> None:
    assert str(e.error_of(5, "etcdserver: key not found")) == "etcdserver: key not found"
    assert str(e.error_of(14, "gone")) == "rpc error: code = Unavailable desc = gone"
    assert str(e.error_of(99, "odd")) == "rpc error: code = Code(99) desc = odd"


def test_a_log_always_has_the_code() -> None:
    error = e.error_of(5, "etcdserver: key not found")
    assert error.describe() == "rpc error: code = NotFound desc = etcdserver: key not found"


@pytest.mark.parametrize(
    ("local", "shown"),
    [(True, "context deadline exceeded"), (False, "rpc error: code = DeadlineExceeded desc = x")],
)
def test_a_client_deadline_is_distinct_from_a_server_deadline(local: bool, shown: str) -> None:
    assert str(e.DeadlineExceeded("x", local=local)) == shown


def test_an_error_names_the_operation_and_the_endpoint() -> None:
    denied = e.error_of(7, "etcdserver: permission denied").during("put 'a'", "127.0.0.1:2379")
    assert str(denied) == "put 'a' at 127.0.0.1:2379: etcdserver: permission denied"
    assert str(e.error_of(14, "gone").during("get 'a'")) == "get 'a': gone"


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        (e.CONTEXT_DEADLINE, "get 'a': timed out"),
        (
            "latest balancer error: last connection error: connection error: "
            'desc = "transport: Error while dialing dial tcp 127.0.0.1:1: connect: refused"',
            "get 'a': timed out: dial tcp 127.0.0.1:1: connect: refused",
        ),
    ],
)
def test_a_timeout_error_names_its_cause(message: str, shown: str) -> None:
    assert str(e.out_of_time(message, unprocessed=True).during("get 'a'")) == shown


def test_an_error_keeps_its_first_endpoint() -> None:
    error = e.error_of(14, "gone").during("get 'a'", "first:2379").during("get 'a'", "second:2379")
    assert error.endpoint == "first:2379"


def test_an_unknown_outcome_is_not_a_retryable_error() -> None:
    error = e.OutcomeUnknown("gone").during("put 'a'")
    assert not isinstance(error, e.Unavailable | e.DeadlineExceeded)
    assert "read before you retry" in str(error)


def test_a_compacted_revision_has_its_class() -> None:
    error = e.error_of(11, e.COMPACTED)
    assert isinstance(error, e.Compacted) and isinstance(error, e.OutOfRange)
    assert (error.code, error.revision, str(error)) == (11, 0, e.COMPACTED)


@pytest.mark.parametrize(
    "error",
    [
        e.error_of(11, e.COMPACTED).during("get 'a'", "127.0.0.1:2379"),
        e.DeadlineExceeded("late", local=True),
        e.OutcomeUnknown("gone", 14),
        e.ClientClosed(),
        e.BadValue("not JSON"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_errors_can_be_pickled(error: e.ClientError) -> None:
    again = pickle.loads(pickle.dumps(error))
    assert type(again) is type(error) and str(again) == str(error) and again.code == error.code


def test_an_error_without_its_code_gets_the_class_of_that_code() -> None:
    recognized = []
    for code, text in _STATUS.values():
        error = e.classified(e.error_of(e.Unknown.code, text))
        assert (error.code, error.message) == (e.Unknown.code, text)
        if type(error) is not e.Unknown:
            assert type(error) is type(e.error_of(code, text))
            recognized.append(text)
    assert {e.NO_LEADER, e.LEASE_NOT_FOUND, e.PERMISSION_DENIED} < set(recognized)
    assert type(e.classified(e.Unknown("permission denied"))) is e.Unknown
