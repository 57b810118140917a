"""Blocking TLS connections: certificate verification and error messages."""

import socket
import time
from pathlib import Path

import pytest

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Connection
from petcd.client.blocking.io import Io
from petcd.client.dialing import DialError, DialTimeout, connect_any
from petcd.client.endpoint import Endpoint, parse_endpoint
from petcd.client.errors import Unavailable
from petcd.client.tls import ClientTls, TlsError
from petcd.transport.tls.contexts import ServerTls, TlsSettings
from tests.support.clients.fake_servers import FakeServer
from tests.support.tls.certificates import Authority, Pair

ECHO = b"/t.T/Echo"


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


@pytest.fixture
def secure(serve):
    """`secure(pair, **settings)`: the endpoint of a server that echoes over TLS."""

    def start(pair: Pair, **settings: object) -> Endpoint:
        files = {"cert_file": pair.cert, "key_file": pair.key}
        tls = ServerTls(TlsSettings(**files, **settings), print)  # type: ignore[arg-type]
        return https(serve().unary(ECHO, lambda call, body: call.reply(body)).start(tls))

    return start


def https(server: FakeServer, host: str = "127.0.0.1") -> Endpoint:
    return parse_endpoint(f"https://{host}:{server.address[1]}")


def echo(tls: ClientTls, *endpoints: Endpoint, body: bytes = b"x") -> bytes:
    channel = Channel(endpoints=endpoints, io=Io(tls=tls))
    try:
        return channel.unary(ECHO, body, 20)
    finally:
        channel.close()


def failure(tls: ClientTls, endpoint: Endpoint) -> str:
    """What dialling ends with."""
    with pytest.raises(DialError) as caught:
        connect_any([endpoint], time.monotonic() + 20, time.monotonic, tls)
    assert caught.value.in_handshake
    return str(caught.value)


def refusal(tls: ClientTls | None, endpoint: Endpoint) -> str:
    """What a call ends with after a connection was made."""
    _, sock = connect_any([endpoint], None, time.monotonic, tls)
    connection = Connection(sock=sock, authority="test")
    with pytest.raises(Unavailable) as caught:
        connection.unary(ECHO, b"", 20)
    assert not connection.heard  # so a channel takes it for a failed dial
    connection.close()
    return caught.value.message


def test_messages_of_many_records_go_both_ways(authority: Authority, secure) -> None:
    body = bytes(range(256)) * 4000
    tls = ClientTls("h2", ca_file=authority.ca)
    assert echo(tls, secure(authority.sign("server")), body=body) == body


def test_a_client_shows_its_certificate_where_one_is_demanded(authority: Authority, secure) -> None:
    pair = authority.sign("client")
    endpoint = secure(authority.sign("server"), trusted_ca_file=authority.ca, client_cert_auth=True)
    known = ClientTls("h2", ca_file=authority.ca, cert_file=pair.cert, key_file=pair.key)
    assert echo(known, endpoint) == b"x"
    stranger = ClientTls("h2", ca_file=authority.ca)
    assert "remote error: tls: certificate required" in refusal(stranger, endpoint)


def test_an_untrusted_server_is_rejected_with_the_reason(
    authority: Authority, secure, tmp_path: Path
) -> None:
    (tmp_path / "other").mkdir()
    stranger = ClientTls("h2", ca_file=Authority(tmp_path / "other", "other").ca)
    tls = ClientTls("h2", ca_file=authority.ca)
    good = secure(authority.sign("server"))
    assert failure(stranger, good) == "x509: certificate signed by unknown authority"
    late = failure(tls, secure(authority.sign("old", days=(-2, -1))))
    assert late.startswith("x509: certificate has expired or is not yet valid: ")
    elsewhere = secure(authority.sign("elsewhere", host="elsewhere"))
    by_name = parse_endpoint(elsewhere.text.replace("127.0.0.1", "localhost"))
    assert failure(tls, by_name) == "x509: certificate is not valid for localhost"


def test_the_name_may_be_given_and_the_check_be_left_out(authority: Authority, secure) -> None:
    endpoint = secure(authority.sign("server", host="db.internal"))
    assert echo(ClientTls("h2", ca_file=authority.ca, server_name="db.internal"), endpoint)
    wrong = ClientTls("h2", ca_file=authority.ca, server_name="web.internal")
    assert failure(wrong, endpoint) == "x509: certificate is not valid for web.internal"
    assert echo(ClientTls("h2", verify=False), endpoint) == b"x"


def test_a_server_without_tls_is_named_as_such(authority: Authority, serve) -> None:
    reason = failure(ClientTls("h2", ca_file=authority.ca), https(serve().start()))
    assert "http://" in reason


def test_a_plaintext_client_reports_that_the_server_uses_tls(authority: Authority, secure) -> None:
    endpoint = secure(authority.sign("server"))
    plain = parse_endpoint(endpoint.text.replace("https", "http"))
    assert refusal(None, plain).endswith("the server speaks TLS, its URL begins with https://")


def test_the_next_endpoint_is_taken_after_a_failed_handshake_or_a_silent_server(
    authority: Authority, serve, secure
) -> None:
    tls = ClientTls("h2", ca_file=authority.ca)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        mute = parse_endpoint(f"https://127.0.0.1:{silent.getsockname()[1]}")
        plain, good = https(serve().start()), secure(authority.sign("server"))
        assert echo(tls, plain, mute, good) == b"x"
        with pytest.raises(DialTimeout):
            connect_any([mute], time.monotonic() + 0.05, time.monotonic, tls)


def test_a_certificate_and_its_key_must_both_be_given(authority: Authority) -> None:
    with pytest.raises(TlsError, match="must both be present"):
        ClientTls("h2", cert_file=authority.sign("client").cert)
