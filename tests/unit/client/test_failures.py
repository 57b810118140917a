"""The texts of etcd and grpc-go become types."""

import pytest

from petcd.client.errors import InvalidArgument, Unavailable
from petcd.client.failures import Failure, failure_in
from petcd.core.cluster.join_rules import RETIRED
from petcd.tools.migrate.survey import needs_login


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("etcdserver: mvcc: database space exceeded", Failure.NO_SPACE),
        ("etcdserver: too many operations in txn request", Failure.TOO_MANY_OPERATIONS),
        ("grpc: received message larger than max (3000000 vs. 2097152)", Failure.TOO_LARGE),
        ("auth: invalid auth token", Failure.INVALID_TOKEN),
        ("dial tcp 127.0.0.1:1: connect: connection refused", Failure.REFUSED),
        ("x509: certificate is valid for a, not refused.example", Failure.TLS),
        ("etcdserver: no leader", Failure.OTHER),
    ],
)
def test_a_message_has_one_failure(message: str, expected: Failure) -> None:
    assert failure_in(message) is expected


def test_the_caller_s_own_words_are_not_taken_for_the_server_s() -> None:
    assert needs_login(InvalidArgument("etcdserver: user name is empty"))
    assert not needs_login(Unavailable("etcdserver: no leader").during("get 'permission denied'"))


def test_the_rejection_of_a_retired_member_is_recognized_whatever_its_name() -> None:
    assert failure_in(f"{RETIRED}. To bring it back, add 'tls: refused'") is Failure.RETIRED
