"""An HTTP client with TLS, as members use it among each other: whom it trusts, and what it says."""

import asyncio
import os
import socket
from collections.abc import AsyncGenerator
from pathlib import Path

import pytest

from petcd.transport.http1.client import HandshakeStalled, HttpClient
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.http1.response import ExchangeFailed
from petcd.transport.listener import Listener
from petcd.transport.router import Router
from petcd.transport.tls.contexts import ClientTls, ServerTls, TlsSettings
from tests.support.tls.certificates import Authority, Pair


class Peers:
    """One CA; the settings of the member that listens and of the one that connects."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)
        self.server = self.settings(self.authority.sign("server"))
        self.client = self.settings(self.authority.sign("client"))

    def settings(self, pair: Pair, **more: object) -> TlsSettings:
        files = {"cert_file": pair.cert, "key_file": pair.key, "trusted_ca_file": self.authority.ca}
        return TlsSettings(**(files | {"client_cert_auth": True} | more))  # type: ignore[arg-type]


@pytest.fixture
def peers(tmp_path: Path) -> Peers:
    return Peers(tmp_path)


def ask(server: TlsSettings | None, *clients: TlsSettings) -> list[str]:
    """Each client's result from a listener with these settings. None means no TLS."""

    async def run() -> list[str]:
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
        tls = ServerTls(server, print) if server is not None else None
        host, port = await listener.start("127.0.0.1", 0, tls)
        heard = []
        for settings in clients:
            client = HttpClient(5.0, ClientTls(settings, print))
            try:
                answer = await client.fetch(f"https://{host}:{port}", "GET", "/")
                heard.append(answer.body.decode())
            except (ExchangeFailed, OSError) as error:
                heard.append(str(error).replace(f"https://{host}:{port}: ", ""))
            await client.close()
        await listener.close()
        return heard

    return asyncio.run(run())


def test_members_with_certificates_from_the_same_ca_communicate(peers: Peers) -> None:
    allowed = peers.settings(peers.authority.sign("server"), allowed_cns=("client", "server"))
    assert ask(allowed, peers.client) == ["served"]


def test_a_server_that_is_not_to_be_trusted_gets_no_request(peers: Peers, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    stranger = Authority(tmp_path / "other", "stranger").ca
    pair = peers.authority.sign("client")
    revoked = peers.authority.revoke(peers.authority.sign("unused"))
    for more, text in (
        ({"trusted_ca_file": stranger}, "(not signed by a trusted CA)"),
        ({"allowed_cns": ("a",)}, 'the server\'s certificate has the CN "server", which is not'),
        ({"allowed_hostnames": ("a",)}, "the server's certificate is for none of the allowed"),
        ({"crl_file": revoked}, "served"),
    ):
        (heard,) = ask(peers.server, peers.settings(pair, **more))
        assert text in heard


def test_a_certificate_for_another_address_is_rejected(peers: Peers) -> None:
    elsewhere = peers.authority.sign("elsewhere", host="db.example", address="127.0.0.9")
    (heard,) = ask(peers.settings(elsewhere), peers.client)
    assert heard == "the server's certificate: certificate is not valid for '127.0.0.1'"


def test_a_server_without_tls_is_named_as_such(peers: Peers) -> None:
    assert ask(None, peers.client) == ["the server does not speak TLS"]


def test_a_stalled_handshake_is_not_reported_as_a_failed_dial(peers: Peers) -> None:
    async def run(port: int) -> None:
        client = HttpClient(1.0, ClientTls(peers.client, print))
        await client.fetch(f"https://127.0.0.1:{port}", "GET", "/")

    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        pytest.raises(HandshakeStalled, match=r"TLS handshake timeout: .* \(a wrong MTU\)"),
    ):
        asyncio.run(run(silent.getsockname()[1]))


def test_a_member_learns_why_its_certificate_was_rejected(peers: Peers) -> None:
    nothing = TlsSettings(trusted_ca_file=peers.authority.ca)
    (heard,) = ask(peers.server, nothing)
    assert heard == "the server ended the handshake: certificate required"


def test_a_renewed_certificate_is_shown_at_the_next_connection(peers: Peers) -> None:
    old = peers.authority.sign("old", days=(-2, -1))
    settings = peers.settings(old)

    async def run() -> None:
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
        host, port = await listener.start("127.0.0.1", 0, ServerTls(peers.server, print))
        client = HttpClient(5.0, ClientTls(settings, print))
        url = f"https://{host}:{port}"
        with pytest.raises(TlsFailed, match="certificate expired"):
            await client.fetch(url, "GET", "/")
        os.replace(peers.client.key_file, old.key)
        os.replace(peers.client.cert_file, old.cert)
        assert (await client.fetch(url, "GET", "/")).body == b"served"
        await client.close()
        await listener.close()

    asyncio.run(run())


def test_a_chunked_body_arrives_complete_despite_backpressure(peers: Peers) -> None:
    """Snapshots go this way."""
    body = [os.urandom(64 << 10) for _ in range(16)]

    async def pieces() -> AsyncGenerator[bytes]:
        for piece in body:
            yield piece

    async def run() -> bytes:
        listener = Listener(Router(), lambda asked, respond: respond.send(200, [], asked.body))
        host, port = await listener.start("127.0.0.1", 0, ServerTls(peers.server, print))
        client = HttpClient(5.0, ClientTls(peers.client, print))
        url, length = f"https://{host}:{port}", sum(map(len, body))
        answer = await client.post(url, "/", [], length, pieces(), stall_s=20, answer_s=20)
        await client.close()
        await listener.close()
        return answer.body

    assert asyncio.run(run()) == b"".join(body)
