"""Clients with certificates for one address that connect from another."""

import asyncio
import socket
from contextlib import closing
from ipaddress import ip_address
from pathlib import Path

import pytest

from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.response import ExchangeFailed
from petcd.transport.listener import Listener
from petcd.transport.router import Router
from petcd.transport.tls import source_addresses
from petcd.transport.tls.contexts import ClientTls, ServerTls, TlsSettings
from petcd.transport.tls.identity import Identity
from petcd.transport.tls.source_addresses import SourceAddresses, hosts_to_resolve, is_one_of
from tests.support.tls.certificates import Authority

LOCAL = "127.0.0.1"


@pytest.mark.parametrize(
    ("names", "address", "hosts"),
    [
        ([], LOCAL, None),
        ([("IP Address", LOCAL)], LOCAL, None),
        ([("IP Address", LOCAL)], f"::ffff:{LOCAL}", None),
        ([("IP Address", "0:0:0:0:0:0:0:1")], "::1", None),
        ([("IP Address", "FE80:0:0:0:0:0:0:7")], "fe80::7%eth0", None),
        ([("IP Address", "127.0.0.9")], LOCAL, ()),
        ([("DNS", "m1"), ("IP Address", "127.0.0.9")], LOCAL, ("m1",)),
        ([("DNS", "m1"), ("IP Address", LOCAL)], LOCAL, None),
        ([("DNS", "m1"), ("DNS", "*.m")], LOCAL, ("m1", "*.m")),
    ],
)
def test_only_host_names_need_a_dns_lookup(names, address, hosts) -> None:
    dns_names = tuple(value for kind, value in names if kind == "DNS")
    addresses = tuple(ip_address(value) for kind, value in names if kind != "DNS")
    assert hosts_to_resolve(Identity("", dns_names, addresses), address) == hosts


def test_hosts_are_found_by_their_address_and_addresses_by_their_name(monkeypatch) -> None:
    monkeypatch.setattr(source_addresses, "_names_of", {"::2": ["m2.rack.example"]}.__getitem__)
    monkeypatch.setattr(source_addresses, "_addresses_of", {"m1": {"::1"}, "m2": {"::2"}}.get)
    assert is_one_of("::2", ("m1", "m2"))
    assert is_one_of("::2", ("*.example",))
    assert is_one_of("::2", ("m2.rack.example",))
    assert not is_one_of("::2", ("m1", "*.elsewhere"))


def test_localhost_resolves_and_invalid_names_do_not_match() -> None:
    assert is_one_of(LOCAL, ("localhost",))
    assert not is_one_of(LOCAL, ("a..b", "*.a..b"))


def test_a_name_with_invalid_bytes_does_not_match(monkeypatch) -> None:
    """Otherwise the lookup would never complete, and its address would wait indefinitely."""

    def name_of(address: str) -> tuple[str, list[str], list[str]]:
        return b"\xff.example".decode(), [], []

    monkeypatch.setattr(socket, "gethostbyaddr", name_of)
    assert is_one_of(LOCAL, ("localhost",))


def test_concurrent_identical_checks_share_one_lookup(monkeypatch) -> None:
    asked: list[str] = []

    def look_up(address: str, hosts: tuple[str, ...]) -> bool:
        asked.append(address)
        return hosts == ("m1",)

    async def run() -> None:
        sources = SourceAddresses(look_up)
        both = [sources.is_one_of(LOCAL, ("m1",)) for _ in range(2)]
        assert await asyncio.gather(*both) == [True, True]
        assert await sources.is_one_of(LOCAL, ("m1",)) and asked == [LOCAL]
        for _ in range(2):
            assert not await sources.is_one_of(LOCAL, ("m2",)) and len(asked) == 2
        monkeypatch.setattr(source_addresses, "MISMATCH_TTL_S", 0.0)
        assert not await sources.is_one_of(LOCAL, ("m2",)) and len(asked) == 3
        assert await sources.is_one_of(LOCAL, ("m1",)) and len(asked) == 3

    asyncio.run(run())


@pytest.mark.parametrize(
    ("host", "address", "found", "served"),
    [
        ("m1", LOCAL, False, True),
        ("m1", "127.0.0.9", True, True),
        ("m1", "127.0.0.9", False, False),
    ],
)
def test_a_peer_is_accepted_from_the_addresses_of_its_certificate_only(
    tmp_path: Path, host: str, address: str, found: bool, served: bool
) -> None:
    authority = Authority(tmp_path)
    server, peer = authority.sign("server"), authority.sign("peer", host=host, address=address)
    lines: list[str] = []

    async def ask(check: bool) -> str:
        settings = TlsSettings(
            cert_file=server.cert,
            key_file=server.key,
            trusted_ca_file=authority.ca,
            check_source=check,
        )
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
        listener.sources = SourceAddresses(lambda address, hosts: found and hosts == (host,))
        listener.on_rejected = lambda why, peer, count: lines.append(why.text)
        _, port = await listener.start(LOCAL, 0, ServerTls(settings, print))
        files = TlsSettings(cert_file=peer.cert, key_file=peer.key, trusted_ca_file=authority.ca)
        client = HttpClient(5.0, ClientTls(files, print))
        try:
            answer = await client.fetch(f"https://{LOCAL}:{port}", "GET", "/")
            return answer.body.decode()
        except ExchangeFailed as error:
            return str(error)
        finally:
            await client.close()
            await listener.close()

    assert asyncio.run(ask(False)) == "served" and not lines
    heard = asyncio.run(ask(True))
    if served:
        assert heard == "served" and not lines
    else:
        reason = f"the client's certificate is not for {LOCAL}, where it connects from"
        assert reason in heard and lines == [reason]


def test_a_socket_file_has_tls_and_no_address_to_check(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)  # names of socket files are short
    authority = Authority(tmp_path)
    pair = authority.sign("m1", address="127.0.0.9")
    settings = TlsSettings(
        cert_file=pair.cert, key_file=pair.key, trusted_ca_file=authority.ca, check_source=True
    )

    async def run(path: str) -> bytes:
        listener = Listener(Router(), lambda _, respond: respond.send(200, [], b"served"))
        with closing(socket.socket(socket.AF_UNIX)) as bound:
            bound.bind(path)
            await listener.start_on(bound, ServerTls(settings, print))
            client = HttpClient(5.0, ClientTls(settings, print))
            answer = await client.fetch(f"unixs://{path}", "GET", "/")
            await client.close()
            await listener.close()
        return answer.body

    assert asyncio.run(run("localhost:2380")) == b"served"
    assert asyncio.run(run("peer.socket")) == b"served"
