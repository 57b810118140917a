"""A rejected watch has etcd's `cancel_reason`, and the client understands it on both servers."""

import contextlib
import time
from collections.abc import Iterator

import pytest

import petcd
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from tests.support.comparison.peers import Peer, start
from tests.support.harness.external_tools import etcd_kind

TOKEN_TTL_S = 2


@pytest.fixture(scope="module", params=["petcd", "3.5", "3.7"])
def peer(request: pytest.FixtureRequest) -> Iterator[Peer]:
    """A server with authentication enabled. The user ann has no permissions."""
    kind = "petcd" if request.param == "petcd" else etcd_kind(request.param)
    flags = (f"--auth-token-ttl={TOKEN_TTL_S}", "--bcrypt-cost=4")
    with contextlib.closing(start(kind, *flags)) as server:
        with petcd.Client(f"127.0.0.1:{server.server.port}") as client:
            client.roles.add("root")
            client.users.add("root", "secret")
            client.users.add("ann", "secret")
            client.users.grant("root", "root")
            client.users.enable()
        yield server


def client_of(peer: Peer, user: str) -> petcd.Client:
    return petcd.Client(f"127.0.0.1:{peer.server.port}", user=user, password="secret")


def cancel_reason(peer: Peer, token: str) -> str:
    stream = peer.stream("/etcdserverpb.Watch/Watch", WatchResponse, token, timeout_s=10)
    stream.send(WatchRequest(create_request=WatchCreateRequest(key=b"k")))
    response = next(iter(stream))
    stream.cancel()
    return response.cancel_reason


def test_the_reason_is_a_formatted_grpc_status(peer: Peer) -> None:
    login = AuthenticateRequest(name="ann", password="secret")
    token = peer.call("/etcdserverpb.Auth/Authenticate", login, AuthenticateResponse).message.token
    assert [cancel_reason(peer, each) for each in (token, "", "forged.1")] == [
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
        "rpc error: code = InvalidArgument desc = etcdserver: user name is empty",
        "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token",
    ]


def test_a_forbidden_watch_raises_permission_denied(peer: Peer) -> None:
    with (
        client_of(peer, "ann") as client,
        pytest.raises(petcd.errors.PermissionDenied),
        client.watch("k"),
    ):
        pass


def test_a_new_watch_on_an_open_stream_renews_the_expired_token(peer: Peer) -> None:
    with client_of(peer, "root") as client, client.watch("first"):
        time.sleep(TOKEN_TTL_S + 1.5)  # etcd removes expired tokens once a second
        with client.watch("second") as watch:
            client.put("second", "value")
            assert next(iter(watch)).value == "value"
