"""Logging in at one member of a cluster, and using the token at the others."""

import base64
from types import SimpleNamespace

import pytest

from petcd.api.v3.credentials import Credentials
from petcd.api.v3.login import LoginService
from petcd.core.auth import Identity
from petcd.core.auth.errors import InvalidToken
from petcd.proxy.grpc.forwarding import PROXIED
from petcd.server.config.bcrypt_hashes import hash_at
from petcd.transport.http2.request_headers import RequestHeaders
from petcd.wire.auth import (
    AuthenticateRequest,
    AuthenticateResponse,
    AuthUserAddRequest,
    AuthUserChangePasswordRequest,
)
from petcd.wire.fast.hot import internal_request

HASH = base64.b64encode(hash_at("pw", 4)).decode()
USER_ADD, USER_CHANGE_PASSWORD, USER_GRANT_ROLE = 1100, 1103, 1104
WRONG = "etcdserver: authentication failed, invalid user ID or password"


class Asked:
    """A call that keeps its response."""

    peer, has_ended, identity = "10.0.0.1:7", False, None

    def __init__(self, *fields, common_name=""):
        self.answer = None
        self.head = RequestHeaders([(b":path", b"/x"), *fields])
        self.engine = SimpleNamespace(common_name=common_name)

    def reply(self, body):
        self.answer = AuthenticateResponse.decode(body).token

    def fail(self, code, message):
        self.answer = code, message


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run_until(lambda: all(cluster[name].published for name in "abc"))
    propose(cluster, USER_ADD, AuthUserAddRequest(name="root", hashedPassword=HASH))
    cluster.run(0.5)
    for name in "abc":
        users = cluster[name].member.applier.users
        users.grant_role("root", "root")
        users.enable()
    return cluster


def propose(cluster, field, request):
    runtime = cluster["a"].engine.runtime
    request_id, outcome = runtime.next_request_id(), []
    who = runtime.member.applier.users.as_root()
    data = internal_request(request_id, field, request.encode(), *who)
    runtime.propose(request_id, data, lambda context, what: outcome.append(what), None)
    cluster.run_until(lambda: outcome)


def ask(cluster, name, password="pw", user="root"):
    call = Asked()
    body = AuthenticateRequest(name=user, password=password).encode()
    LoginService(cluster[name].engine.runtime).authenticate(call, body)
    return call


def log_in(cluster, name, password="pw", user="root"):
    call = ask(cluster, name, password, user)
    cluster.run_until(lambda: call.answer is not None)
    return call.answer


def identity(cluster, name, *fields, common_name=""):
    credentials = Credentials(cluster[name].engine.runtime, with_certificates=True)
    return credentials.identify(Asked(*fields, common_name=common_name))


def test_a_token_is_valid_on_every_member(trio):
    token = log_in(trio, "b")
    trio.run(0.5)
    revision = trio["a"].member.applier.users.revision
    for name in "abc":
        for header in ((b"token", b"%s"), (b"authorization", b"%s"), (b"token", b"Bearer %s")):
            sent = header[0], header[1] % token.encode()
            assert identity(trio, name, sent) == Identity("root", revision)


@pytest.mark.parametrize(
    ("kinds", "version", "distance"),
    [([], "3.5.0", 0), ([""], "3.5.0", 1), ([""], "3.4.0", 0), (["", "0.7.0+7"], "3.5.0", 1)],
)
def test_a_token_has_the_index_that_the_other_members_expect(trio, kinds, version, distance):
    member = trio["a"].member
    member.membership.set_version(version)
    for name, kind in zip("bc", kinds, strict=False):
        member.membership.publish(trio[name].id, name, ["http://client"], kind)
    token = log_in(trio, "a")
    assert int(token.partition(".")[2]) == member.applied_index - distance
    assert identity(trio, "a", (b"token", token.encode())).user == "root"


def test_tokens_are_long_and_never_the_same(trio):
    tokens = {log_in(trio, "a").partition(".")[0] for _ in range(20)}
    assert len(tokens) == 20 and {len(token) for token in tokens} == {24}
    assert all(token.isalpha() for token in tokens)


def test_the_log_holds_the_name_and_never_the_password(trio):
    propose(trio, USER_ADD, AuthUserAddRequest(name="ann", hashedPassword=HASH))
    password = "pw-that-nobody-writes-down"
    assert log_in(trio, "a", password, "ann") == (3, WRONG)
    log_in(trio, "a", user="ann")
    entries = b"".join(entry.data for entry in trio["a"].wal._entries)
    assert b"ann" in entries and password.encode() not in entries


def test_a_lagging_member_knows_a_token_after_a_confirmed_read(trio):
    token = log_in(trio, "a").encode()
    known = []
    trio["c"].engine.runtime.read(
        lambda *_: known.append(identity(trio, "c", (b"token", token))), None
    )
    trio.run_until(lambda: known)
    assert known[0].user == "root"


def test_a_new_password_invalidates_the_tokens_at_every_member(trio):
    token = log_in(trio, "a").encode()
    request = AuthUserChangePasswordRequest(name="root", hashedPassword=HASH)
    propose(trio, USER_CHANGE_PASSWORD, request)
    trio.run(0.5)
    for name in "abc":
        with pytest.raises(InvalidToken):
            identity(trio, name, (b"token", token))


def test_a_password_that_changes_while_it_is_compared_is_compared_again(trio):
    call = ask(trio, "a")
    hashed = base64.b64encode(hash_at("new", 4)).decode()
    request = AuthUserChangePasswordRequest(name="root", hashedPassword=hashed)
    propose(trio, USER_CHANGE_PASSWORD, request)
    trio.run_until(lambda: call.answer is not None)
    assert call.answer == (3, WRONG)


def test_a_certificate_authenticates_its_own_connection_only(trio):
    revision = trio["a"].member.applier.users.revision
    assert identity(trio, "a", common_name="ann") == Identity("ann", revision)
    assert identity(trio, "a") is None
    for forwarded in ((b"grpcgateway-accept", b"*/*"), PROXIED, (b"x-forwarded-for", b"::1")):
        assert identity(trio, "a", forwarded, common_name="ann") is None
    with pytest.raises(InvalidToken):
        identity(trio, "a", (b"token", b"nobody's"), common_name="ann")
    with_tokens_only = Credentials(trio["a"].engine.runtime, with_certificates=False)
    assert with_tokens_only.identify(Asked(common_name="ann")) is None


def test_logins_that_follow_closely_share_syncs_of_the_log(trio, monkeypatch):
    """Or the writes of others would wait for one after the other."""
    log_in(trio, "a")
    trio.run(1.0)
    wal, syncs = trio["a"].wal, []
    monkeypatch.setattr(wal, "sync", lambda sync=wal.sync: (sync(), syncs.append(1)))
    calls = []
    for _ in range(50):
        calls.append(ask(trio, "a"))
        trio.run(0.002)
    trio.run(0.1)
    assert all(isinstance(call.answer, str) for call in calls)
    assert len(syncs) < 15
