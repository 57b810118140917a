"""Which endpoints from DNS are trusted."""

from pathlib import Path

import pytest

from petcd.client.srv import LookupFailed, Target
from petcd.proxy.srv_endpoints import discover_remotes
from petcd.transport.tls.contexts import ServerTls, TlsSettings
from tests.support.clients.fake_servers import FakeServer, serving
from tests.support.tls.certificates import Authority

serve = pytest.fixture(serving, name="serve")


def discovered(ca: str, insecure: bool, log: object, *servers: FakeServer) -> list[int]:
    """Ports of the remotes of a domain; its last server has no TLS."""

    def look_up(service: str, domain: str) -> list[Target]:
        assert domain == "db.example"
        listed = servers[:-1] if service == "etcd-client-ssl" else servers[-1:]
        if not listed:
            raise LookupFailed(service)
        return [Target("127.0.0.1", server.address[1], 0, 0) for server in listed]

    found = discover_remotes(look_up, "db.example", "", ca, insecure, log)  # type: ignore[arg-type]
    return [remote.port for remote in found]


def test_only_endpoints_with_a_certificate_for_the_domain_are_used(
    world, serve, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    good, elsewhere = authority.sign("good", host="db.example"), authority.sign("elsewhere")
    servers = [
        serve().start(ServerTls(TlsSettings(cert_file=pair.cert, key_file=pair.key), print))
        for pair in (good, elsewhere)
    ] + [serve().start()]
    ports = [server.address[1] for server in servers]
    log = world.Notes()
    assert discovered(authority.ca, False, log, *servers) == ports[:1]
    faults = [str(fields["error"]) for _, fields in log.lines if "error" in fields]
    assert len(faults) == 2 and "db.example" in faults[0] and faults[1] == "is insecure"
    assert discovered(str(tmp_path / "none"), False, log, *servers) == []
    assert "cannot read" in str(log.lines[-3][1]["error"])
    assert discovered(authority.ca, True, log, *servers) == ports
