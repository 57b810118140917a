"""Every command, proxy and member works with the longest value of each of its duration flags."""

import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcd_gateway, etcd_grpc_proxy, petcd_commands
from petcd.cli.ctl import table as etcdctl
from petcd.cli.ctl2 import table as etcdctl2
from petcd.cli.framework.commands import Group
from petcd.cli.framework.flags import DURATION, Flag
from petcd.server.config.flag import Kind
from petcd.server.config.flag_table import FLAGS
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.tools.command_scripts import BIN

pytestmark = pytest.mark.wheel_only

LONGEST = "2562047h47m16.854775807s"  # the largest duration that Go parses
# The arguments of each command of `petcd` that has a duration flag of its own.
ARGUMENTS = {
    "doctor": "",
    "top": "",
    "backup run": "agent",
    "backup snapshot": "backup",
    "queue push": "--delay=870000h pushed job",  # just below the longest --max-age
    "queue pull": "empty",
    "topic publish": "published message",
    "topic pull": "silent group",
    "register": "web 127.0.0.1:1",
    "dns": "--listen-addr=127.0.0.1:{port} --ttl=2147483647s",  # the longest TTL of DNS
    "config render": "--confdir=confd",
}


def longest(flags: Sequence[Flag]) -> list[str]:
    return [f"--{flag.name}={LONGEST}" for flag in flags if flag.kind == DURATION]


def commands_with_durations(group: Group) -> Iterator[tuple[str, list[str]]]:
    for entry in group.entries:
        if isinstance(entry, Group):
            yield from ((f"{entry.name} {n}", f) for n, f in commands_with_durations(entry))
        elif own := longest(entry.load().flags):
            yield entry.name, own + longest(entry.accepted(petcd_commands.ROOT.flags))


def member_flags(url: str) -> list[str]:
    kinds = (Kind.DURATION, Kind.PERIOD)
    peer = f"http://127.0.0.1:{free_port()}"
    return [
        *(f"--{name}={LONGEST}" for name, flag in FLAGS.items() if flag.kind in kinds),
        *(f"--auto-compaction-retention={LONGEST}", f"--auth-token-ttl={2**63 - 1}"),
        *(f"--listen-client-urls={url}", f"--advertise-client-urls={url}"),
        *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
        *(f"--initial-cluster=default={peer}", "--backup-dir=backup", "--enable-v2"),
    ]


def write_template(folder: Path) -> None:
    for name in ("conf.d", "templates"):
        (folder / "confd" / name).mkdir(parents=True)
    (folder / "confd/templates/t").write_text("text")
    resource = f'[template]\nsrc = "t"\ndest = "{folder}/rendered"\nkeys = ["/a"]\n'
    (folder / "confd/conf.d/t.toml").write_text(resource)


def test_the_longest_durations_overflow_nothing(tmp_path: Path) -> None:
    url, processes = f"http://127.0.0.1:{free_port()}", {}
    proxy, gateway = (f"127.0.0.1:{free_port()}" for _ in range(2))
    write_template(tmp_path)

    def start(name: str, program: str, *words: str, api: str = "3") -> None:
        with open(tmp_path / f"{name}.log", "wb") as log:
            process = processes[name] = subprocess.Popen(
                [BIN / program, *words],
                cwd=tmp_path,
                env={"ETCDCTL_ENDPOINTS": url, "ETCDCTL_API": api},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        stack.callback(process.wait)
        stack.callback(process.kill)

    def output(name: str) -> str:
        return (tmp_path / f"{name}.log").read_text()

    with ExitStack() as stack:
        start("member", "etcd", *member_flags(url))
        client = stack.enter_context(petcd.Client(url, timeout=60))
        client.put("/a", "first")
        listen = (f"--endpoints={url[7:]}", "--listen-addr")
        start(
            "proxy", "etcd", "grpc-proxy", "start", *listen, proxy, *longest(etcd_grpc_proxy.FLAGS)
        )
        start("gateway", "etcd", "gateway", "start", *listen, gateway, *longest(etcd_gateway.FLAGS))
        start("watch", "etcdctl", "watch", "/a", "--rev=1", *longest(etcdctl.ROOT.flags))
        start("lock", "etcdctl", "lock", "held", *longest(etcdctl.ROOT.flags))
        start("v2", "etcdctl", *longest(etcdctl2.ROOT.flags), "get", "/a", api="2")
        for name, flags in commands_with_durations(petcd_commands.ROOT):
            arguments = ARGUMENTS[name].format(port=free_port()).split()
            start(name, "petcd", *name.split(), *flags, *arguments)
        for address in (proxy, gateway):
            with petcd.Client(address, timeout=60) as through:
                assert through["/a"] == "first"
        wait_until((tmp_path / "rendered").exists, "the template was not rendered", timeout_s=60)
        wait_until(lambda: "first" in output("watch"), "the watch has no event", timeout_s=60)
        processes["v2"].wait(60)
        time.sleep(1.0)  # A command that waits for a hundred years shows no sign of it.
        for name, process in processes.items():
            assert "Traceback" not in output(name), (name, output(name))
            assert process.poll() in (None, 0) or name == "doctor", (name, output(name))
