"""What a member reports to `petcd doctor` about its data, its settings and its backup."""

import json
import ssl
import subprocess
import sys
from base64 import b64decode
from contextlib import closing, suppress
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from petcd.client import methods
from petcd.server.config.settings import load_config
from petcd.server.health.backup_directory import BackupDirectoryCheck
from petcd.wire import auth, lease
from petcd.wire.doctor import MemberFacts
from testkit.polling import wait_until
from testkit.ports import free_port
from tests.support.members.server_cluster import ServerCluster
from tests.support.tools.petcd_commands import run_init


@pytest.fixture
def cluster(tmp_path):
    with closing(ServerCluster(str(tmp_path), "a")) as cluster:
        yield cluster


def state(cluster):
    return MemberFacts.decode(b64decode(cluster.http("a", "/petcd/state?facts")[1]["facts"])).state


@pytest.mark.parametrize(
    "call",
    [
        (methods.LEASE_GRANT, lease.LeaseGrantRequest(TTL=600), lease.LeaseGrantResponse),
        (methods.ROLE_ADD, auth.AuthRoleAddRequest(name="app"), auth.AuthRoleAddResponse),
        (
            methods.USER_ADD,
            auth.AuthUserAddRequest(name="root", password="x"),
            auth.AuthUserAddResponse,
        ),
    ],
)
def test_writes_that_do_not_raise_the_revision_are_reported(cluster, call):
    cluster.start("a")
    assert not state(cluster).has_users_or_leases
    cluster.call("a", *call)
    assert state(cluster).has_users_or_leases and state(cluster).revision == 1


def test_an_initial_root_password_is_not_a_write(cluster):
    cluster.start("a", initial_root_password="secret")
    assert not state(cluster).has_users_or_leases


def test_an_anonymous_caller_does_not_learn_of_empty_passwords(cluster):
    cluster.start("a", initial_root_password="secret")
    server = cluster.servers["a"]
    for message in ("some users accept an empty password", "cannot write the audit log"):
        server._log.warn(message)
    facts = MemberFacts.decode(b64decode(cluster.http("a", "/petcd/state?facts")[1]["facts"]))
    assert [each.code for each in facts.conditions] == ["audit_log_failing"]
    with urlopen(f"http://127.0.0.1:{server.client_addresses[0][1]}/metrics") as response:
        metrics = response.read()
    assert b"audit_log_failing" in metrics and b"empty_passwords" not in metrics


def test_an_empty_v2_directory_raises_the_revision(cluster):
    cluster.start("a", enable_v2=True)
    cluster.http("a", "/v2/keys/empty", "dir=true")
    assert state(cluster).revision > 1


def test_the_configuration_file_is_reported(cluster, tmp_path):
    (path := tmp_path / "etcd.yaml").write_text("join: http://127.0.0.1:1")
    cluster.start("a", config_file=load_config([], {"ETCD_CONFIG_FILE": str(path)}).config_file)
    assert ("config-file", str(path)) in [(s.name, s.value) for s in state(cluster).settings]


@pytest.mark.parametrize("other", ["", "lost+found"])
def test_a_backup_directory_may_be_empty_only_until_the_first_backup(tmp_path, other):
    (tmp_path / other).mkdir(exist_ok=True)
    config = load_config([f"--backup-dir={tmp_path}"], {}).backup
    assert not BackupDirectoryCheck(config, lambda: None).sample().problem
    assert BackupDirectoryCheck(config, lambda: "a").sample().problem == "incomplete"


@pytest.mark.slow
def test_an_empty_production_member_hides_its_settings_from_anonymous_callers(tmp_path):
    address = f"127.0.0.1:{free_port()}"
    words = [f"--member=m1={address}", f"--backup-dir={tmp_path}/backup"]
    words += [f"--set=listen-metrics-urls=http://127.0.0.1:{free_port()}"]
    words += [f"--set=listen-peer-urls=https://127.0.0.1:{free_port()}"]
    assert run_init([f"{tmp_path}/tls", *words]) == 0
    tls = ssl.create_default_context(cafile=tmp_path / "tls/ca.pem")
    tls.load_cert_chain(tmp_path / "tls/clients/root.pem")

    def facts_while_joining():
        # Through a proxy, the certificate names no user.
        url = Request(f"https://{address}/petcd/state?facts", headers={"Via": "1.1 proxy"})
        with suppress(OSError), urlopen(url, timeout=30, context=tls) as response:
            facts = b64decode(json.load(response)["facts"])
            return MemberFacts.decode(facts).state.phase == "joining" and facts

    program, path = Path(sys.executable).with_name("etcd"), tmp_path / "tls/members/m1/etcd.yaml"
    with subprocess.Popen([program, f"--config-file={path}"]) as member:
        try:
            assert bytes(tmp_path) not in wait_until(facts_while_joining, timeout_s=120)
        finally:
            member.kill()
