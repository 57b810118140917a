"""Identifying the caller of a v2 request, and denying access."""

from types import SimpleNamespace
from typing import Any

import pytest

from petcd.api.v2.callers import V2Callers, basic_credentials
from petcd.core.auth import Identity
from petcd.core.auth.errors import LoginFailed, NotEnabled, PermissionDenied
from petcd.core.auth.identity import NOBODY
from petcd.core.member.errors import TooManyRequests
from petcd.transport.http import HttpRequest

ANN = (b"authorization", b"Basic YW5uOnB3")  # ann:pw


class Behind:
    """The host: a member that learns of what the cluster has agreed on when `catch_up` says so."""

    def __init__(self) -> None:
        self.member = self.applier = self.users = self.logins = self
        self.enabled, self.revision, self.leader_id = True, 3, 1
        self.expects_leader = False
        self.names = {"ann"}
        self.allowed: set[str] = set()
        self.refusal: Exception | None = None  # of the password
        self.reads: list[Any] = []
        self.outcomes: list[Any] = []

    def has_user(self, name: str) -> bool:
        return name in self.names

    def check(self, login: Any) -> None:
        assert (login.name, login.password) == ("ann", "pw")
        login.checked(self.refusal, self.revision)

    def read(self, serve: Any, context: Any) -> None:
        self.reads.append(lambda: serve(context, None))

    def catch_up(self, *allowed: str) -> None:
        self.revision += 1
        self.allowed |= set(allowed)
        self.reads.pop()()

    def check_rights(self, who: Identity) -> None:
        if who.user not in self.allowed:
            raise PermissionDenied

    def ask(self, *headers: tuple[bytes, bytes], common_name: str = "", certificates=True) -> Any:
        """What became of a request, None when it waits."""
        request = HttpRequest("GET", "/", list(headers), b"", "127.0.0.1:5", common_name)
        callers = V2Callers(self, certificates)  # type: ignore[arg-type]
        self.outcomes.clear()
        respond: Any = SimpleNamespace(closed=False)
        note = self.outcomes.append
        callers.admit(request, respond, self.check_rights, note, lambda why: note(type(why)))
        return self.outcomes[0] if self.outcomes else None


@pytest.fixture
def host() -> Behind:
    return Behind()


def test_a_caller_is_identified_by_password_or_certificate_or_is_a_guest(host: Behind) -> None:
    host.allowed |= {"ann", ""}
    assert host.ask(ANN) == ("ann", 3)
    assert host.ask(common_name="ann") == ("ann", 3)
    assert host.ask(ANN, common_name="bob") == ("ann", 3)
    for guest in (
        host.ask(),
        host.ask(common_name="unknown"),
        host.ask(common_name="ann", certificates=False),
        host.ask((b"x-forwarded-for", b"unknown"), common_name="ann"),
        host.ask((b"authorization", b"")),
    ):
        assert guest == ("", 3)


def test_no_page_of_another_site_uses_the_certificate_of_a_browser(host: Behind) -> None:
    host.allowed |= {"ann", ""}
    member = (b"host", b"m1:2379")
    for origin, user in (
        (b"https://m1:2379", "ann"),
        (b"https://elsewhere", ""),
        (b"https://m1:8080", ""),
        (b"null", ""),
    ):
        assert host.ask(member, (b"origin", origin), common_name="ann").user == user


def test_a_permission_is_rechecked_after_the_member_catches_up(host: Behind) -> None:
    assert host.ask(ANN) is None
    host.catch_up("ann")
    assert host.outcomes == [("ann", 4)]


def test_a_password_is_rechecked_after_the_member_catches_up(host: Behind) -> None:
    host.refusal = LoginFailed()
    assert host.ask(ANN) is None
    host.refusal = None
    host.catch_up("ann")
    assert host.outcomes == [("ann", 4)]


def test_a_caller_is_denied_once_the_member_is_up_to_date(host: Behind) -> None:
    assert host.ask(ANN) is None
    host.revision -= 1  # nothing has changed
    host.catch_up()
    assert host.outcomes == [PermissionDenied]
    host.leader_id = 0
    assert host.ask(ANN) is PermissionDenied
    assert host.ask((b"authorization", b"Bearer x")) is LoginFailed
    host.refusal = TooManyRequests()
    host.leader_id = 1
    assert host.ask(ANN) is TooManyRequests


def test_a_denial_is_rechecked_after_a_fast_failover(host: Behind) -> None:
    host.leader_id, host.expects_leader = 0, True
    assert host.ask(ANN) is None
    host.catch_up("ann")
    assert host.outcomes == [("ann", 4)]


def test_a_request_is_anonymous_if_auth_is_disabled_during_its_login(host: Behind) -> None:
    def turn_off(login: Any) -> None:
        host.enabled = False
        login.checked(NotEnabled(), 0)

    host.check = turn_off  # type: ignore[method-assign]
    assert host.ask(ANN) == NOBODY


@pytest.mark.parametrize(
    ("given", "found"),
    [
        (b"Basic YW5uOnB3", ("ann", "pw")),
        (b"basic YTpiOmM=", ("a", "b:c")),
        (b"Basic Og==", ("", "")),
        (b"Basic YW5u", None),
        (b"Basic YW5uOnB3=", None),
        (b"Basic  YW5uOnB3", None),
        (b"Basic", None),
        (b"Bearer YW5uOnB3", None),
        (b"Basic //86cHc=", ("\ufffd\ufffd", "pw")),
    ],
)
def test_credentials_are_read_as_by_go(given: bytes, found: object) -> None:
    assert basic_credentials(given) == found
