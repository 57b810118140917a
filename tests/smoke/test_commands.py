"""The installed commands as processes, against a petcd member.

Commands that need a cluster or run for long have their own tests. Here they only have to load.
"""

import asyncio
import contextlib
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import dns.resolver
import pytest

import petcd
from petcd.cli import etcdctl, etcdutl
from petcd.cli.ctl.table import ROOT as ETCDCTL
from petcd.cli.framework.commands import Group
from petcd.cli.utl.table import ROOT as ETCDUTL
from testkit.ports import free_ports
from testkit.servers import Server
from tests.support.protocols.http_calls import HttpCalls
from tests.support.tools.command_scripts import SCRIPTS, check_script, environment, output_of
from tests.support.tools.commands import run as run_in_process


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with contextlib.closing(Server("petcd", "--enable-v2", "--bcrypt-cost=4")) as member:
        asyncio.run(member.start())
        yield f"127.0.0.1:{member.port}"


@contextlib.contextmanager
def running(line: str, endpoint: str) -> Iterator[subprocess.Popen[str]]:
    """Starts a command that serves until it is killed."""
    words, env = shlex.split(line), environment(endpoint)
    with subprocess.Popen(words, env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def first_match(process: subprocess.Popen[str], pattern: str) -> str:
    """Reads the output of `process` until `pattern` matches, and returns its first group."""
    match = next(filter(None, (re.search(pattern, line) for line in process.stdout)), None)
    assert match, f"{process.args} exited with code {process.wait()}"
    return match[1]


def command_paths(group: Group) -> Iterator[list[str]]:
    for entry in group.entries:
        children = command_paths(entry) if isinstance(entry, Group) else [[]]
        yield from ([entry.name, *child] for child in children)


@pytest.mark.parametrize("script", SCRIPTS)
def test_command_lines_print_their_results(script: str, endpoint: str, tmp_path: Path) -> None:
    check_script(script, endpoint, tmp_path)


def test_every_subcommand_of_etcdctl_and_etcdutl_loads() -> None:
    for program, table in ((etcdctl, ETCDCTL), (etcdutl, ETCDUTL)):
        for path in command_paths(table):
            ran = run_in_process(program, *path, "--help")
            assert ran.code == 0 and path[-1] in ran.out, path


def test_config_render_writes_a_file(endpoint: str, tmp_path: Path) -> None:
    for name, text in {
        "conf.d/app.toml": f'[template]\nsrc = "app"\ndest = "{tmp_path}/out"\nkeys = ["/conf"]\n',
        "templates/app": 'port={{getv "/conf/port"}}',
    }.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    line = "etcdctl put /conf/port 80 && petcd config render --onetime --confdir ."
    output_of(line, endpoint, tmp_path)
    assert (tmp_path / "out").read_text() == "port=80"


def test_dns_resolves_a_registered_service(endpoint: str) -> None:
    with (
        petcd.Client(endpoint, timeout=20) as client,
        client.watch(prefix="services/") as events,
        running("petcd register web 10.0.0.7:80", endpoint),
    ):
        next(events)
        with running("petcd dns --listen-addr 127.0.0.1:0", endpoint) as server:
            resolver = dns.resolver.Resolver(configure=False)
            resolver.port = int(first_match(server, r"127\.0\.0\.1:(\d+)"))
            resolver.nameservers = ["127.0.0.1"]
            [record] = resolver.resolve("web.services.petcd.local", "A", lifetime=20)
    assert record.to_text() == "10.0.0.7"


def test_the_console_forwards_requests_to_the_member(endpoint: str) -> None:
    with running("petcd console --listen-addr 127.0.0.1:0", endpoint) as console:
        address = urlsplit(first_match(console, r"(http://\S+#key=\S+)"))
        key = address.fragment.removeprefix("key=")
        with contextlib.closing(HttpCalls("127.0.0.1", address.port, X_Console_Key=key)) as http:
            assert b"<html" in http("GET", address.path).body
            assert b'"members"' in http("POST", "/v3/cluster/member/list", b"{}").body


@pytest.mark.parametrize("proxy", ["gateway", "grpc-proxy"])
def test_a_proxy_forwards_requests_to_the_member(proxy: str, endpoint: str) -> None:
    listen = f"127.0.0.1:{free_ports(1)[0]}"
    with (
        running(f"etcd {proxy} start --endpoints {endpoint} --listen-addr {listen}", endpoint),
        petcd.Client(endpoint, timeout=20) as direct,
        petcd.Client(listen, timeout=60) as proxied,
    ):
        direct.put(proxy, "1")
        assert proxied.get(proxy).value == "1"
