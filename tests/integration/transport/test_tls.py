"""TLS on real sockets of the loopback: accepted clients, and the errors on both sides.

The client is Python's own; `tests/conformance/test_tls.py` has curl and the real etcdctl.
"""

import asyncio
import contextlib
import os
import socket
import ssl
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from cryptography.hazmat.primitives import serialization

from petcd.base.scheduler import Scheduler
from petcd.transport.http2.client import Http2ClientEngine
from petcd.transport.listener import Listener
from petcd.transport.router import UNARY, Method, Router
from petcd.transport.tls import pem_files
from petcd.transport.tls.cipher_suites import OPENSSL_NAMES, TLS13_SUITES, UNAVAILABLE
from petcd.transport.tls.contexts import ServerTls, TlsError, TlsSettings, client_context
from petcd.transport.tls.handshakes import STEPS_MAX
from petcd.transport.tls.self_check import handshake_failure
from petcd.transport.tls.server_session import ServerSession
from testkit.polling import wait_until
from tests.support.tls.certificate_chains import LEAF, chain
from tests.support.tls.certificates import Authority, Pair

GET = b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"


class Place(NamedTuple):
    """The files of a CA, a server certificate and a client certificate."""

    authority: Authority
    server: Pair
    client: Pair

    def settings(self, **more: object) -> TlsSettings:
        pair = {"cert_file": self.server.cert, "key_file": self.server.key}
        return TlsSettings(**(pair | more))  # type: ignore[arg-type]

    def mutual(self, **more: object) -> TlsSettings:
        return self.settings(trusted_ca_file=self.authority.ca, client_cert_auth=True, **more)

    def client_settings(self, pair: Pair | None = None) -> TlsSettings:
        files = {} if pair is None else {"cert_file": pair.cert, "key_file": pair.key}
        return TlsSettings(trusted_ca_file=self.authority.ca, **files)


@pytest.fixture
def place(tmp_path: Path) -> Place:
    authority = Authority(tmp_path)
    return Place(authority, authority.sign("server"), authority.sign("client"))


class Heard(NamedTuple):
    """What came of one request: to the client, and to the operator."""

    answer: str
    lines: list[str]


def ask(
    settings: TlsSettings,
    client: ssl.SSLContext | None,
    request: bytes = GET,
    before: Callable[[], None] = lambda: None,
) -> Heard:
    """One request to a listener with these settings."""

    async def run() -> Heard:
        lines: list[str] = []
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
        listener.on_rejected = lambda why, peer, count: lines.append(why.text)
        host, port = await listener.start("127.0.0.1", 0, ServerTls(settings, lines.append))
        before()
        if client is not None:
            client.set_alpn_protocols(["http/1.1"])
        try:
            name = None if client is None else "localhost"
            reader, writer = await asyncio.open_connection(
                host, port, ssl=client, server_hostname=name
            )
            with contextlib.closing(writer):
                writer.write(request)
                answer = await reader.read()
            text = answer.decode("latin-1")
        except (ssl.SSLError, ConnectionError) as error:
            text = str(error)
        while listener.handshakes or listener.connections:  # until the server sees the close
            await asyncio.sleep(0)
        listener.report_rejections()
        await listener.close()
        return Heard(text, lines)

    return asyncio.run(run())


def test_a_client_that_trusts_the_ca_is_served(place: Place) -> None:
    heard = ask(place.settings(), client_context(place.client_settings()))
    assert heard.answer.endswith("served") and heard.lines == []


def test_a_client_with_a_certificate_is_accepted_under_mutual_tls(place: Place) -> None:
    allowed = place.mutual(
        crl_file=place.authority.revoke(),
        allowed_cns=("client",),
        allowed_hostnames=("localhost",),
    )
    heard = ask(allowed, client_context(place.client_settings(place.client)))
    assert heard.answer.endswith("served") and heard.lines == []


def test_rejected_clients_get_an_alert_and_are_logged(place: Place, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    stranger = Authority(tmp_path / "other", "stranger").sign("client")
    sign, demand, client = place.authority.sign, place.mutual, place.client
    revoked = place.authority.revoke(client)
    name, host = 'has the CN "client"', "allowed host names"
    for settings, pair, answer, line in (
        (demand(), None, "certificate required", "peer did not return a certificate"),
        (demand(), stranger, "unknown ca", "issuer certificate"),
        (demand(), sign("old", days=(-2, -1)), "expired", "certificate has expired"),
        (demand(), sign("new", days=(1, 2)), "bad certificate", "certificate is not yet valid"),
        (demand(crl_file=revoked), client, "is revoked", "is revoked"),
        (demand(allowed_cns=("root",)), client, name, name),
        (demand(allowed_hostnames=("db.example",)), client, host, host),
    ):
        heard = ask(settings, client_context(place.client_settings(pair)))
        assert answer in heard.answer.replace("_", " "), heard
        assert len(heard.lines) == 1 and line in heard.lines[0], heard


def test_a_client_of_a_revoked_ca_is_rejected(place: Place) -> None:
    """The client sends the revoked intermediate CA's certificate, which a trusted CA signed."""
    between = Authority(place.authority.folder, "between", place.authority)
    pair = between.sign("client")
    with open(pair.cert, "ab") as file:
        file.write(Path(between.ca).read_bytes())
    client = place.client_settings(pair)
    assert ask(place.mutual(), client_context(client)).answer.endswith("served")
    revoked = place.mutual(crl_file=place.authority.revoke(between.pair))
    assert "is revoked" in ask(revoked, client_context(client)).answer


def statuses_with_resumption(settings: TlsSettings, pair: Pair, version: str) -> list[int]:
    """The HTTP statuses of three connections, each of which offers the previous TLS session."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.maximum_version = ssl.TLSVersion[version]
    context.load_verify_locations(settings.trusted_ca_file)
    context.load_cert_chain(pair.cert, pair.key)

    def request_three_times(address: tuple[str, int]) -> list[int]:
        session, statuses = None, []
        for _ in range(3):
            plain = socket.create_connection(address, 20)
            with context.wrap_socket(plain, server_hostname="localhost", session=session) as tls:
                tls.sendall(GET)
                statuses.append(int(tls.recv(1000).split()[1]))
                assert not tls.session_reused
                session = tls.session
        return statuses

    async def run() -> list[int]:
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
        address = await listener.start("127.0.0.1", 0, ServerTls(settings, print))
        try:
            return await asyncio.to_thread(request_three_times, address)
        finally:
            await listener.close()

    return asyncio.run(run())


@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
def test_every_check_also_holds_for_a_client_that_offers_its_previous_session(
    place: Place, version: str
) -> None:
    intermediate = Authority(place.authority.folder, "intermediate", place.authority)
    pair = intermediate.sign("client", host="db.example")
    with open(pair.cert, "ab") as file:
        file.write(Path(intermediate.ca).read_bytes())

    def statuses(**more: object) -> list[int]:
        return statuses_with_resumption(place.mutual(**more), pair, version)

    assert statuses(crl_file=place.authority.revoke(place.client)) == [200] * 3
    assert statuses(crl_file=intermediate.revoke(pair)) == [403] * 3
    assert statuses(crl_file=place.authority.revoke(intermediate.pair)) == [403] * 3
    assert statuses(allowed_cns=("root",)) == [403] * 3
    assert statuses(allowed_hostnames=("web.example",)) == [403] * 3


def test_a_revocation_list_demands_no_certificates(place: Place) -> None:
    settings = place.settings(crl_file=place.authority.revoke(place.client))
    assert ask(settings, client_context(place.client_settings())).answer.endswith("served")


@pytest.mark.parametrize(
    ("allowed", "is_served"),
    [
        *(("m1.etcd", True), ("M1.etcd.", True), ("fd00::1", True), ("[fd00:0::1]", True)),
        *(("a.m1.etcd", False), ("etcd", False), ("fd00::2", False), ("client", False)),
    ],
)
def test_allowed_host_names_match_as_in_go(place: Place, allowed: str, is_served: bool) -> None:
    pair = place.authority.sign("client", host="*.etcd", address="fd00::1")
    client = client_context(place.client_settings(pair))
    heard = ask(place.mutual(allowed_hostnames=(allowed,)), client)
    assert heard.answer.endswith("served") == is_served


def test_a_chain_that_fails_only_after_the_handshake_reaches_no_handler(place: Place) -> None:
    """The issuer's name is trusted, so the handshake completes; the signature is not the CA's."""
    (place.authority.folder / "twin").mkdir()
    pair = Authority(place.authority.folder / "twin", place.authority.name).sign("root")
    heard = ask(place.mutual(), client_context(place.client_settings(pair)))
    assert heard.answer.startswith("HTTP/1.1 403") and "served" not in heard.answer
    assert "not signed by a trusted CA" in heard.lines[0]


def test_a_client_that_skips_the_handshake_call_sends_nothing_to_an_untrusted_server(
    place: Place,
) -> None:
    trust = TlsSettings(trusted_ca_file=Authority(place.authority.folder, "other").ca)
    session = ServerTls(place.settings(), print).new_session()
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context(trust).wrap_bio(incoming, outgoing, server_hostname="localhost")
    with pytest.raises(ssl.SSLWantReadError):
        client.write(b"password")
    session.receive(outgoing.read())
    session.handshake()
    incoming.write(session.take_output())
    for _ in range(2):
        with pytest.raises(ssl.SSLCertVerificationError):
            client.write(b"password")
    session.receive(outgoing.read())
    assert session.handshake() and session.decrypt(b"") == b""


def test_records_may_arrive_in_any_chunks(place: Place) -> None:
    session = ServerTls(place.settings(), print).new_session()
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = client_context(place.client_settings())
    client = context.wrap_bio(incoming, outgoing, server_hostname="localhost")
    for _ in range(2):
        with contextlib.suppress(ssl.SSLWantReadError):
            client.do_handshake()
        session.receive(outgoing.read())
        session.handshake()
        incoming.write(session.take_output())
    for chunk_bytes in (1, 3, 5, 6, 23, 1000, 16_406, 1 << 20):
        messages = [os.urandom(size) for size in (1, 16_384, 20_000, 7)]
        for message in messages:
            client.write(message)
        records, received = outgoing.read(), []
        for start in range(0, len(records), chunk_bytes):
            received.append(session.decrypt(records[start : start + chunk_bytes]))
        assert b"".join(received) == b"".join(messages) and not session.is_closed
    assert session.decrypt(b"\x17\x03\x03\x00\x20" + bytes(32)) == b"" and session.is_closed
    session.encrypt(b"a late response raises nothing")


def test_a_server_is_not_known_by_the_cn_of_its_certificate(place: Place) -> None:
    unnamed = place.authority.sign("localhost", host="")
    settings = place.settings(cert_file=unnamed.cert, key_file=unnamed.key)
    heard = ask(settings, client_context(place.client_settings()))
    assert "not valid for 'localhost'" in heard.answer


def test_a_client_that_does_not_trust_the_server_is_reported(place: Place, tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    stranger = TlsSettings(trusted_ca_file=Authority(tmp_path / "other", "stranger").ca)
    heard = ask(place.settings(), client_context(stranger))
    assert "certificate verify failed" in heard.answer
    assert heard.lines == ["the client left during the TLS handshake"]


def test_a_plaintext_client_gets_an_explanatory_error(place: Place) -> None:
    heard = ask(place.settings(), None)
    assert "HTTP request to an HTTPS server" in heard.answer
    assert heard.lines == ["the client does not speak TLS, this port does (https://)"]


def test_a_renewed_certificate_is_used_for_the_next_connection(place: Place) -> None:
    old = place.authority.sign("old", days=(-2, -1))
    settings = place.settings(cert_file=old.cert, key_file=old.key)
    client = client_context(place.client_settings())
    assert "expired" in ask(settings, client).answer

    def renew() -> None:
        os.replace(place.server.key, old.key)
        os.replace(place.server.cert, old.cert)

    assert ask(settings, client, before=renew).answer.endswith("served")


def test_a_half_renewed_pair_is_reported_and_the_previous_pair_stays_in_use(place: Place) -> None:
    client = client_context(place.client_settings())
    heard = ask(
        place.settings(), client, before=lambda: os.replace(place.client.key, place.server.key)
    )
    assert heard.answer.endswith("served")
    key, cert = place.server.key, place.server.cert
    assert heard.lines == [f"the private key {key} does not match the certificate {cert}"]


def test_a_revocation_applies_while_the_server_certificate_is_half_renewed(place: Place) -> None:
    def revoke_and_break_the_key() -> None:
        place.authority.revoke(place.client)
        Path(place.server.key).write_bytes(b"")

    client = client_context(place.client_settings(place.client))
    settings = place.mutual(crl_file=place.authority.revoke())
    assert "is revoked" in ask(settings, client, before=revoke_and_break_the_key).answer


def whole(pair: Pair) -> bytes:
    return Path(pair.cert).read_bytes() + Path(pair.key).read_bytes()


def test_a_pair_that_is_replaced_while_it_is_read_is_read_again(
    place: Place, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    both, new = tmp_path / "both.pem", tmp_path / "new.pem"
    both.write_bytes(whole(place.client))
    new.write_bytes(whole(place.server))
    read = pem_files._read

    def replace_after_the_first_read(path: str) -> bytes:
        data = read(path)
        if new.exists():
            os.replace(new, both)
        return data

    monkeypatch.setattr(pem_files, "_read", replace_after_the_first_read)
    settings = TlsSettings(cert_file=str(both), key_file=str(both))
    assert ask(settings, client_context(place.client_settings())).answer.endswith("served")


@pytest.mark.parametrize("load", [lambda settings: ServerTls(settings, print), client_context])
def test_an_unusable_file_or_setting_is_reported_with_its_cause(place: Place, load: Any) -> None:
    def file(name: str, content: bytes) -> str:
        (place.authority.folder / name).write_bytes(content)
        return str(place.authority.folder / name)

    pem, der = serialization.Encoding.PEM, serialization.Encoding.DER
    pkcs8 = serialization.PrivateFormat.PKCS8
    passphrase = serialization.BestAvailableEncryption(b"x")
    missing, private = str(place.authority.folder / "missing"), place.server.private
    cert, key = Path(place.server.cert).read_bytes(), Path(place.server.key).read_bytes()
    ca_first = Path(place.authority.ca).read_bytes() + cert
    der_key = private.private_bytes(der, pkcs8, serialization.NoEncryption())
    for more, text in (
        ({"key_file": place.client.key}, "does not match the certificate"),
        ({"key_file": missing}, f"cannot read {missing}: no such file"),
        ({"key_file": str(place.authority.folder)}, "is a directory"),
        ({"key_file": place.server.cert}, "no private key in .* contains only CERTIFICATE"),
        ({"key_file": file("a", private.private_bytes(pem, pkcs8, passphrase))}, "is encrypted"),
        ({"key_file": file("b", der_key)}, "openssl pkey -inform DER"),
        ({"key_file": file("c", key[:40] + key[48:])}, "the private key .* is corrupt"),
        ({"cert_file": place.server.key}, "no certificate in .* contains only PRIVATE KEY"),
        ({"cert_file": file("d", b"")}, "the file is empty"),
        ({"cert_file": file("e", cert[:200])}, "the PEM block is incomplete"),
        ({"cert_file": file("f", cert[:40] + cert[48:])}, "certificate 1 in .* is corrupt"),
        ({"cert_file": file("g", place.server.x509.public_bytes(der))}, "x509 -inform DER"),
        ({"cert_file": file("h", ca_first)}, "put it before the CA certificates"),
        ({"trusted_ca_file": place.server.key}, f"no certificate in {place.server.key}"),
        ({"min_version": "TLS9"}, 'unexpected TLS version "TLS9"'),
        ({"cipher_suites": ("NULL",)}, 'unexpected TLS cipher suite "NULL"'),
        ({"cipher_suites": UNAVAILABLE}, "no usable cipher suite"),
        ({"cipher_suites": TLS13_SUITES, "max_version": "TLS1.2"}, "no usable cipher suite"),
    ):
        with pytest.raises(TlsError, match=text):
            load(place.settings(**more))


def test_a_file_that_is_no_revocation_list_is_reported(place: Place) -> None:
    with pytest.raises(TlsError, match="no revocation list in"):
        ServerTls(place.settings(crl_file=place.server.key), print)


@pytest.mark.parametrize("suite", OPENSSL_NAMES)
def test_each_cipher_suite_is_negotiated_and_no_other(tmp_path: Path, suite: str) -> None:
    kind = "ECDSA" if "ECDSA" in suite else "RSA"
    files = chain(LEAF.but(key="p256" if kind == "ECDSA" else "rsa2048")).write(tmp_path)
    server = replace(files, trusted_ca_file="", cipher_suites=(suite, *UNAVAILABLE, *TLS13_SUITES))
    other = f"TLS_ECDHE_{kind}_WITH_AES_" + ("128_CBC_SHA" if "GCM" in suite else "128_GCM_SHA256")
    client = TlsSettings(max_version="TLS1.2", cipher_suites=(suite,))
    assert handshake_failure(server, client) is None
    assert handshake_failure(server, replace(client, cipher_suites=(other,))) == "no shared cipher"


def test_only_the_configured_versions_are_negotiated(place: Place) -> None:
    old, new = TlsSettings(max_version="TLS1.2"), TlsSettings(min_version="TLS1.3")
    for more, accepted, rejected in (
        ({"max_version": "TLS1.2"}, old, new),
        ({"min_version": "TLS1.3"}, new, old),
        ({"cipher_suites": TLS13_SUITES}, new, old),
    ):
        assert handshake_failure(place.settings(**more), accepted) is None
        assert handshake_failure(place.settings(**more), rejected) == "unsupported protocol"


def test_large_messages_pass_both_ways(place: Place) -> None:
    async def run() -> None:
        router = Router(Method(b"/t.T/Echo", UNARY, lambda call, body: call.reply(body)))
        listener = Listener(router)
        host, port = await listener.start("127.0.0.1", 0, ServerTls(place.settings(), print))
        context = client_context(place.client_settings())
        reader, writer = await asyncio.open_connection(
            host, port, ssl=context, server_hostname="localhost"
        )
        client = Http2ClientEngine(authority=b"localhost", scheme=b"https")
        bodies = [os.urandom(size) for size in (0, 1, 16_384, 1_000_000)]
        calls = [client.unary(b"/t.T/Echo", body) for body in bodies]
        while any(call.status is None for call in calls):
            writer.write(client.take_output())
            client.receive(await asyncio.wait_for(reader.read(1 << 16), 20), 0.0)
        assert [call.messages[0] for call in calls] == bodies
        writer.close()
        await listener.close()

    asyncio.run(run())


def records(data: bytes) -> int:
    """How many TLS records these bytes are; all must be whole."""
    count = position = 0
    while position < len(data):
        position += 5 + int.from_bytes(data[position + 3 : position + 5], "big")
        count += 1
    assert position == len(data)
    return count


def test_the_responses_of_one_loop_iteration_share_one_record(place: Place) -> None:
    async def run() -> None:
        router = Router(Method(b"/t.T/Echo", UNARY, lambda call, body: call.reply(body)))
        # With a real stopwatch, a preempted process would spread the calls over two iterations.
        listener = Listener(router, scheduler=Scheduler(asyncio.get_running_loop(), lambda: 0.0))
        host, port = await listener.start("127.0.0.1", 0, ServerTls(place.settings(), print))
        reader, writer = await asyncio.open_connection(host, port)
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = client_context(place.client_settings()).wrap_bio(
            incoming, outgoing, server_hostname="localhost"
        )
        client = Http2ClientEngine(authority=b"localhost", scheme=b"https")

        async def exchange() -> int:
            """Send what there is, take what comes: a number of records."""
            writer.write(outgoing.read())
            data = await asyncio.wait_for(reader.read(1 << 16), 20)
            incoming.write(data)
            return records(data)

        while tls.version() is None or not tls.selected_alpn_protocol():
            try:
                tls.do_handshake()
            except ssl.SSLWantReadError:
                await exchange()
        first = client.unary(b"/t.T/Echo", b"x")
        while first.status is None:
            if output := client.take_output():
                tls.write(output)
            await exchange()
            with contextlib.suppress(ssl.SSLWantReadError):
                while data := tls.read(1 << 14):
                    client.receive(data, 0.0)
        calls = [client.unary(b"/t.T/Echo", b"%d" % number) for number in range(20)]
        tls.write(client.take_output())
        assert await exchange() == 1
        client.receive(tls.read(1 << 14), 0.0)
        assert [call.messages[0] for call in calls] == [b"%d" % number for number in range(20)]
        writer.close()
        await listener.close()

    asyncio.run(run())


def test_clients_that_never_finish_their_handshake_are_cut_off(place: Place) -> None:
    async def run() -> None:
        listener = Listener(Router())
        lines: list[str] = []
        listener.on_rejected = lambda why, peer, count: lines.append(f"{why.text}: {count}")
        host, port = await listener.start("127.0.0.1", 0, ServerTls(place.settings(), print))
        silent = [await asyncio.open_connection(host, port) for _ in range(3)]
        silent[0][1].write(b"\x16\x03\x01")
        context = client_context(place.client_settings())
        _, served = await asyncio.open_connection(
            host, port, ssl=context, server_hostname="localhost"
        )
        while not listener.connections:  # the server is ready a moment later than the client
            await asyncio.sleep(0)
        listener.handshakes.end_slow(listener.loop.time() + 9)
        listener.handshakes.end_slow(listener.loop.time() + 11)
        for reader, writer in silent:
            assert await reader.read() == b""
            writer.close()
        listener.report_rejections()
        assert lines == ["the TLS handshake took too long: 3"] and len(listener.connections) == 1
        served.close()
        await listener.close()

    asyncio.run(run())


def test_input_is_bounded_while_a_handshake_is_queued(place: Place) -> None:
    class Socket:
        reads = True

        def get_extra_info(self, name: str) -> tuple[str, int]:
            return "::ffff:10.0.0.1", 5

        def pause_reading(self) -> None:
            self.reads = False

        def resume_reading(self) -> None:
            self.reads = True

        def write(self, data: bytes) -> None: ...

        def write_eof(self) -> None: ...

        def is_closing(self) -> bool:
            return False

        def abort(self) -> None: ...

    async def run() -> None:
        listener, lines = Listener(Router()), []
        listener.on_rejected = lambda why, peer, count: lines.append(peer)
        server: Any = listener._factory(ServerTls(place.settings(), print))()
        end: Any = Socket()
        server.connection_made(end)
        server.data_received(b"\x16" + bytes(100))
        server.data_received(bytes(100_000))
        assert end.reads
        server.data_received(bytes(100_000))
        assert not end.reads
        while not end.reads:
            await asyncio.sleep(0.001)
        await listener.close()
        assert lines == ["10.0.0.1:5"]

    asyncio.run(run())


def test_stuck_handshakes_delay_neither_established_clients_nor_another_listener(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    handshake, stuck, release = ServerSession.handshake, threading.Event(), threading.Event()

    def stick_once(session: ServerSession) -> bool:
        if not stuck.is_set():
            stuck.set()
            release.wait(60)
        return handshake(session)

    async def connect(port: int) -> Any:
        context = client_context(place.client_settings(place.client))
        context.set_alpn_protocols(["http/1.1"])
        return await asyncio.open_connection("localhost", port, ssl=context)

    async def is_served(connection: Any) -> bool:
        reader, writer = connection
        with contextlib.closing(writer):
            writer.write(GET)
            return bool((await reader.read()).endswith(b"served"))

    async def run() -> None:
        tls = ServerTls(place.mutual(), print)
        both = [Listener(Router(), lambda _, to: to.send(200, [], b"served")) for _ in "cp"]
        clients, peers = [(await each.start("127.0.0.1", 0, tls))[1] for each in both]
        established = await connect(clients)
        while not both[0].connections:
            await asyncio.sleep(0.001)
        monkeypatch.setattr(ServerSession, "handshake", stick_once)
        burst = [asyncio.create_task(connect(clients)) for _ in range(3 * STEPS_MAX)]
        while not stuck.is_set() or len(both[0].handshakes) < len(burst):
            await asyncio.sleep(0.001)
        assert await is_served(established) and await is_served(await connect(peers))
        assert not any(each.done() for each in burst)
        for each in burst[::2]:  # These clients leave before, during and after their first step.
            each.cancel()
        release.set()
        assert all([await is_served(await each) for each in burst[1::2]])
        for each in both:
            await each.close()

    before = threading.active_count()
    asyncio.run(run())
    wait_until(lambda: threading.active_count() <= before)
