"""A member imports only the parts that its flags select, and imports nothing while it serves.

A late import would block the event loop on a hanging disk, fail without a free file descriptor,
and load another version's code after an upgrade.
"""

import asyncio
import re
import subprocess
import sys
from contextlib import closing
from urllib.request import Request, urlopen

import pytest

import petcd
from testkit.clusters import Cluster, enable_tls
from testkit.servers import Server

OPTIONAL = (
    *("OpenSSL", "cryptography", "importlib.metadata", "opentelemetry", "yaml"),
    *("petcd.doctor.client_source", "petcd.cli.framework", "petcd.embedded"),
    *("petcd.client.aio.client", "petcd.client.blocking", "petcd.client.srv", "petcd.client.v2"),
    *("petcd.proxy.gateway", "petcd.proxy.grpc", "petcd.proxy.proxy"),
    *("petcd.server.backup.service", "petcd.server.start.discovery.methods"),
)
PROGRAM = [sys.executable, "-X", "importtime", "-m", "petcd.cli.etcd"]
TIMEOUT_S = 60


def imports_of(member: Server) -> set[str]:
    log = (member.folder / "log").read_text()
    names = set(re.findall(r"^import time:.*\| +(\S+)$", log, re.MULTILINE))
    assert "petcd.server.engine" in names
    return names


def send_requests(member: Server, tls_url: str | None) -> None:
    url = f"http://127.0.0.1:{member.port}"
    requests = {
        **dict.fromkeys(("/health", "/metrics", "/version", "/console", "/v2/keys")),
        "/console/api/doctor": b"{}",
        "/v3/kv/put": b'{"key": "YQ=="}',
        "/v3/maintenance/snapshot": b"{}",
        "/v3/maintenance/defragment": b"{}",
        "/v3/auth/user/add": b'{"name": "root", "password": "secret"}',
        "/v3/auth/user/grant": b'{"user": "root", "role": "root"}',
        "/v3/auth/enable": b"{}",
    }
    for path, body in requests.items():
        request = Request(url + path, body, {"Content-Type": "application/json"})
        with urlopen(request, timeout=TIMEOUT_S) as response:
            response.read()
    tls = petcd.Tls(verify=False) if tls_url else None
    login = {"user": "root", "password": "secret"}
    with petcd.Client(tls_url or url, tls=tls, timeout=TIMEOUT_S, **login) as client:
        client["key"] = "value"


def test_an_empty_member_imports_no_optional_part() -> None:
    with closing(Server("petcd")) as member:
        member.program = PROGRAM
        asyncio.run(member.start())
        assert not imports_of(member).intersection(OPTIONAL)


@pytest.mark.parametrize("has_tls", [False, True])
def test_a_serving_member_imports_nothing(has_tls: bool) -> None:
    with closing(Server("petcd", "--enable-v2")) as member:
        member.program = PROGRAM
        tls_url = enable_tls(member) if has_tls else None
        asyncio.run(Cluster([member]).start())
        at_start = imports_of(member)
        send_requests(member, tls_url)
        assert member.stop() == 0
        assert imports_of(member) == at_start


@pytest.mark.parametrize(
    ("module", "words"), [("member", []), ("gateway", ["gateway"]), ("grpc_proxy", ["grpc-proxy"])]
)
def test_garbage_collection_never_scans_a_programs_modules(module: str, words: list[str]) -> None:
    probe = f"""
import atexit, gc, sys
from petcd.cli import etcd

@atexit.register
def report():
    run = sys.modules["petcd.cli.etcd_{module}"].run
    print("scanned:", any(each is run for each in gc.get_objects()))

etcd.main()
"""
    output = subprocess.check_output([sys.executable, "-c", probe, *words, "--help"], text=True)
    assert output.splitlines()[-1] == "scanned: False"
