"""What `petcd install` reads from real members with mutual TLS."""

import contextlib
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from petcd.server.config.settings import load_config
from petcd.tools.cluster_files import live_cluster
from petcd.tools.cluster_files.installation import InstallError
from petcd.tools.cluster_files.live_cluster import LiveCluster
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.tools.petcd_commands import run_init


@contextlib.contextmanager
def running(path: Path) -> Iterator[None]:
    program = Path(sys.executable).with_name("etcd")
    with subprocess.Popen([program, f"--config-file={path}"]) as member:
        try:
            yield
        finally:
            member.kill()


@pytest.mark.slow
def test_a_restarted_member_that_rejects_its_peers_fails_the_check(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ports = [free_port(row=2) for _ in range(2)]
    members = ",".join(f"m{n}=127.0.0.1:{port}" for n, port in enumerate(ports, 1))
    assert run_init([str(tmp_path / "tls"), f"--member={members}"]) == 0
    first, second = (tmp_path / f"tls/members/{name}/etcd.yaml" for name in ("m1", "m2"))
    shutil.copy(tmp_path / "tls/clients/root.pem", first.parent)
    cluster = LiveCluster(load_config([f"--config-file={first}"], {}), str(first.parent))
    urls = [f"https://127.0.0.1:{port}" for port in ports]
    monkeypatch.setattr(live_cluster, "_RETRY_S", 1.0)

    def responds() -> bool:
        return len(cluster.links(urls)) == 2

    with running(second):
        with running(first):
            wait_until(lambda: list(cluster.links(urls).values()) == [True, True], timeout_s=60)
            before = cluster.links(urls)
            cluster.check_links(urls, before)
        section = "peer-transport-security:\n"
        first.write_text(first.read_text().replace(section, f"{section}  allowed-cn: [nobody]\n"))
        with running(first):
            wait_until(responds, timeout_s=60)
            with pytest.raises(InstallError, match="no longer connect in both directions"):
                cluster.check_links(urls, before)
