"""A member's process is named etcd, and an application that embeds a member keeps its name."""

import subprocess
import sys
from pathlib import Path

import pytest

import petcd
from testkit.polling import wait_until
from testkit.ports import free_port

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /proc")

BIN = Path(sys.executable).parent


def names_of(process: int | str) -> tuple[str, list[str]]:
    """The name that pgrep matches, and the command line, whose first word netstat shows."""
    comm, cmdline = (Path(f"/proc/{process}/{name}").read_text() for name in ("comm", "cmdline"))
    return comm.strip(), cmdline.rstrip("\0").split("\0")


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ([BIN / "etcd"], str(BIN / "etcd")),
        ([BIN / "petcd", "server"], "etcd"),
        ([sys.executable, "-m", "petcd.cli.etcd"], "etcd"),
    ],
)
def test_a_member_is_listed_as_etcd_with_its_flags(tmp_path: Path, command, shown: str) -> None:
    flags = [
        f"--data-dir={tmp_path}/a b",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
        f"--listen-client-urls={(url := f'http://127.0.0.1:{free_port()}')}",
        f"--advertise-client-urls={url}",
    ]
    with subprocess.Popen([*command, *flags]) as member:
        try:
            wait_until((tmp_path / "a b" / "member").exists, timeout_s=60)
            assert names_of(member.pid) == ("etcd", [shown, *flags])
        finally:
            member.kill()


def test_an_embedded_member_does_not_rename_its_application() -> None:
    before = names_of("self")
    with petcd.Server():
        assert names_of("self") == before and before[0] != "etcd"
