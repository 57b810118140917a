"""What a store without users says of authentication."""

from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import pytest

from petcd.api.errors import FAILED_PRECONDITION, INVALID_ARGUMENT, UNAVAILABLE
from petcd.api.tasks import Tasks
from petcd.api.v3.auth import AuthService
from petcd.api.v3.login import LoginService
from petcd.core.member.errors import Stopped
from petcd.transport.router import Router
from petcd.wire.auth import AuthenticateRequest, AuthRoleAddRequest, AuthStatusResponse


class Asked:
    """A call that keeps its response."""

    def __init__(self) -> None:
        self.answer: Any = None

    def reply(self, body: bytes) -> None:
        self.answer = body

    def fail(self, code: int, message: str) -> None:
        self.answer = code, message


def host(refusal: Exception | None = None) -> Any:
    member = SimpleNamespace(
        id=7,
        term=3,
        membership=SimpleNamespace(cluster_id=9, etcd_version=(3, 5)),
        store=SimpleNamespace(revision=42),
        applier=SimpleNamespace(users=SimpleNamespace(revision=5, enabled=False)),
    )
    return SimpleNamespace(
        member=member,
        tasks=Tasks(Mock(), pytest.fail),
        read=lambda serve, context: serve(context, refusal),
    )


def asked(method: bytes, body: bytes = b"", refusal: Exception | None = None) -> Any:
    call = Asked()
    router = Router()
    for service in (AuthService, LoginService):
        service(host(refusal)).register(router)
    router.find(b"/etcdserverpb.Auth/" + method).handler(cast(Any, call), body)
    return call.answer


def test_authentication_is_off() -> None:
    answer = AuthStatusResponse.decode(asked(b"AuthStatus"))
    assert (answer.enabled, answer.authRevision) == (False, 5)
    assert answer.header is not None
    assert (answer.header.cluster_id, answer.header.member_id) == (9, 7)
    assert (answer.header.revision, answer.header.raft_term) == (42, 3)


def test_authenticate_fails_while_auth_is_disabled() -> None:
    body = AuthenticateRequest(name="root", password="secret").encode()
    refusal = FAILED_PRECONDITION, "etcdserver: authentication is not enabled"
    assert asked(b"Authenticate", body) == refusal


@pytest.mark.parametrize("method", [b"AuthStatus", b"Authenticate"])
def test_auth_calls_are_unavailable_without_the_cluster(method: bytes) -> None:
    assert asked(method, refusal=Stopped())[0] == UNAVAILABLE


@pytest.mark.parametrize("method", [b"AuthStatus", b"Authenticate"])
def test_a_malformed_request_is_rejected(method: bytes) -> None:
    code, message = asked(method, b"\x0a\xff")
    assert code == 13
    assert message


def test_a_name_that_the_database_cannot_hold_never_reaches_the_log() -> None:
    refusal = asked(b"RoleAdd", AuthRoleAddRequest(name="ü" * 16_385).encode())
    assert refusal == (INVALID_ARGUMENT, "etcdserver: invalid auth management")
