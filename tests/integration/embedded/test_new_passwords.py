"""A new password ends the watches that the old password has opened, and no other watches."""

import json
import subprocess
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import grpc
import pytest

import petcd
from petcd.wire.auth import AuthenticateRequest, AuthenticateResponse, AuthUserChangePasswordRequest
from petcd.wire.election import LeaderRequest, LeaderResponse
from petcd.wire.kv import PutRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse
from testkit.ports import free_port, free_ports
from testkit.servers import command_of
from tests.support.comparison.peers import Stream
from tests.support.tls.certificates import Authority

USERS = {"root": "secret", "ann": "old"}
DENIED = "etcdserver: permission denied"
NO_PROXY = [("grpc.enable_http_proxy", 0)]
CREATE = WatchRequest(create_request=WatchCreateRequest(key=b"/k"))


@pytest.fixture(scope="module", params=["simple", "jwt"])
def server(request, tmp_path_factory):
    key = tmp_path_factory.mktemp("jwt") / "key"
    key.write_text("0123456789abcdef" * 4)
    tokens = {"simple": "simple", "jwt": f"jwt,sign-method=HS256,priv-key={key}"}[request.param]
    with petcd.Server(users=USERS, auth_token=tokens) as server:
        yield server


@pytest.fixture
def root(server):
    with server.client() as root:
        root.users.grant("ann", "root")
        root.users.set_password("ann", "old")
        yield root


def open_stream(channel, user, path, request, response):
    """Return a stream with the user's token, and its messages after the first one."""
    login = AuthenticateRequest(name=user, password=USERS[user]).encode()
    reply = channel.unary_unary("/etcdserverpb.Auth/Authenticate")(login, 60, wait_for_ready=True)
    metadata = [("token", AuthenticateResponse.decode(reply).token)]
    stream = Stream(channel, path, response, metadata=metadata, timeout=60)
    stream.send(request)
    messages = iter(stream)
    next(messages)
    return stream, messages


def open_watch(channel, user):
    return open_stream(channel, user, "/etcdserverpb.Watch/Watch", CREATE, WatchResponse)


def connect(port):
    return grpc.insecure_channel(f"127.0.0.1:{port}", NO_PROXY)


def test_only_the_watches_of_the_user_with_the_new_password_end(server, root):
    with connect(server.port) as channel:
        (_, anns), (_, roots) = open_watch(channel, "ann"), open_watch(channel, "root")
        root.roles.add("unrelated")  # outdates every JWT
        root.users.grant("ann", "unrelated")
        root.roles.delete("unrelated")
        root.put("/k", "1")
        assert next(anns).events and next(roots).events
        root.users.set_password("ann", "new")
        root.put("/k", "2")
        assert next(anns).cancel_reason == DENIED
        assert next(roots).events[0].kv.value == b"2"


def test_observing_an_election_ends(server, root):
    root.put("e/1", "leader")
    with connect(server.port) as channel:
        path = "/v3electionpb.Election/Observe"
        stream, messages = open_stream(
            channel, "ann", path, LeaderRequest(name=b"e"), LeaderResponse
        )
        root.users.set_password("ann", "new")
        root.put("e/1", "another")
        assert not list(messages) and stream.ended() == (7, DENIED)


@pytest.mark.parametrize("target", ["/v3/keys//k?watch", "/v2/keys/k?wait=true&stream=true"])
def test_a_watch_over_http_ends(server, root, target):
    basic = {"Authorization": "Basic " + b64encode(b"ann:old").decode()}
    with closing(HTTPConnection("127.0.0.1", server.port, timeout=60)) as connection:
        connection.request("GET", target, headers=basic)
        response = connection.getresponse()
        root.users.set_password("ann", "new")
        root.put("/k", "hidden")
        assert response.status == 200 and b"hidden" not in response.read()


def test_a_watch_of_the_json_gateway_ends(server, root):
    with closing(HTTPConnection("127.0.0.1", server.port, timeout=60)) as connection:
        connection.request("POST", "/v3/auth/authenticate", '{"name":"ann","password":"old"}')
        token = {"Authorization": json.load(connection.getresponse())["token"]}
        connection.request("POST", "/v3/watch", '{"create_request":{"key":"L2s="}}', token)
        response = connection.getresponse()
        assert json.loads(response.readline())["result"]["created"]
        root.users.set_password("ann", "new")
        assert json.loads(response.readline())["result"]["cancel_reason"] == DENIED


@pytest.mark.parametrize("server", ["simple"], indirect=True)
def test_a_watch_through_the_grpc_proxy_ends(server, root):
    port = free_port()
    flags = (f"--endpoints=127.0.0.1:{server.port}", f"--listen-addr=127.0.0.1:{port}")
    command = [*command_of("petcd"), "grpc-proxy", "start", *flags]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as proxy, connect(port) as channel:
        try:
            _, messages = open_watch(channel, "ann")
            root.users.set_password("ann", "new")
            root.put("/k", "hidden")
            assert next(messages).cancel_reason == DENIED
        finally:
            proxy.kill()


def test_a_watch_that_a_certificate_has_opened_continues(tmp_path):
    ca, (port, peer) = Authority(tmp_path), free_ports(2)
    own, user = ca.sign("member"), ca.sign("root")
    (tmp_path / "password").write_text("s3cret-1")
    files = (Path(path).read_bytes() for path in (ca.ca, user.key, user.cert))
    credentials = grpc.ssl_channel_credentials(*files)
    with (
        petcd.Server(
            data_dir=tmp_path / "data",
            listen_client_urls=f"https://127.0.0.1:{port}",
            listen_peer_urls=f"http://127.0.0.1:{peer}",
            cert_file=own.cert,
            key_file=own.key,
            trusted_ca_file=ca.ca,
            client_cert_auth=True,
            initial_root_password_file=tmp_path / "password",
            bcrypt_cost=4,
        ),
        grpc.secure_channel(f"127.0.0.1:{port}", credentials, NO_PROXY) as channel,
    ):
        stream = Stream(channel, "/etcdserverpb.Watch/Watch", WatchResponse, timeout=60)
        stream.send(CREATE)
        messages = iter(stream)
        assert next(messages).created
        change = AuthUserChangePasswordRequest(name="root", password="new")
        channel.unary_unary("/etcdserverpb.Auth/UserChangePassword")(change.encode())
        channel.unary_unary("/etcdserverpb.KV/Put")(PutRequest(key=b"/k").encode())
        assert next(messages).events
