"""Which cluster a command reaches, and as which user."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

import petcd
from petcd.cli import etcdctl, installed_connection, installed_member, petcd_runner
from petcd.cli.ctl.table import GLOBAL_FLAGS
from testkit.ports import free_port
from tests.support.tls.certificate_users import SecuredMember, secured_member
from tests.support.tools.commands import run

NOTICE = "installed member"
SOON = "--command-timeout=300ms", "--dial-timeout=300ms"


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredMember]:
    with secured_member(tmp_path_factory.mktemp("member")) as found:
        yield found


@pytest.fixture
def host(member: SecuredMember, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the /etc/etcd of a host on which nothing listens at the default endpoint."""
    lines = [f"export {name}='{value}'\n" for name, value in member.variables().items()]
    (tmp_path / "etcdctl.env").write_text("".join(["# root's settings\n", *lines]))
    monkeypatch.setattr(installed_connection, "DIRECTORY", str(tmp_path))
    monkeypatch.setattr(installed_member, "CONFIG_FILE", str(tmp_path / "etcd.conf"))
    [endpoints] = [flag for flag in GLOBAL_FLAGS if flag.name == "endpoints"]
    monkeypatch.setattr(endpoints, "default", [f"127.0.0.1:{free_port()}"])
    return tmp_path


def test_without_settings_a_command_uses_the_installed_member(host: Path) -> None:
    ran = run(petcd_runner, "tree", env={"ETCDCTL_API": "3", "ETCDCTL_DIAL_TIMEOUT": "30s"})
    assert "private" in ran.out and ran.err.count(NOTICE) == 1
    assert json.loads(run(petcd_runner, "doctor", "-wjson").out)["has_quorum"]


def test_doctor_under_sudo_prints_commands_with_sudo(
    host: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUDO_USER", "admin")
    assert " sudo systemctl start" in run(petcd_runner, "doctor").out


def test_a_chosen_endpoint_never_gets_the_hosts_certificate(host, member: SecuredMember) -> None:
    for words, env in (
        (["tree", "--endpoints", member.url], {}),
        (["tree", "--endpoints="], {}),
        (["tree", "--insecure-skip-tls-verify"], {}),
        (["diff", member.url, member.url], {}),
        (["tree"], {"ETCDCTL_ENDPOINTS": member.url}),
        (["tree"], {"ETCDCTL_ENDPOINTS": ""}),
        (["tree"], {"ETCDCTL_ENDPOINT": member.url}),
    ):
        ran = run(petcd_runner, *words, *SOON, env=env)
        assert ran.code and NOTICE not in ran.err, (words, env)


def test_a_chosen_identity_never_becomes_root(host: Path, member: SecuredMember) -> None:
    pair = member.variables("app")["ETCDCTL_CERT"]
    assert "permission denied" in run(petcd_runner, "tree", "--cert", pair, "--key", pair).err
    ran = run(petcd_runner, "tree", "--user=app:", *SOON)
    assert ran.code and "root.pem" not in ran.err


def test_a_member_without_tls_is_found_by_its_settings(host: Path, petcd_server) -> None:
    (host / "etcdctl.env").unlink()
    lines = [f"ETCD_{use}_CLIENT_URLS={petcd_server.endpoint}\n" for use in ("LISTEN", "ADVERTISE")]
    (host / "etcd.conf").write_text("".join(lines))
    ran = run(petcd_runner, "tree")
    assert ran.code == 0 and NOTICE in ran.err
    (host / "etcd.conf").write_text("ETCD_NAME=default\n")
    assert NOTICE not in run(petcd_runner, "tree", *SOON).err


def test_a_damaged_file_is_an_error(host: Path) -> None:
    for text in "export ETCDCTL_ENDPOINTS='", f"ETCDCTL_CERT={host}/missing":
        (host / "etcdctl.env").write_text(text)
        assert "Error: cannot use the member" in run(petcd_runner, "tree").err


def test_v2_commands_follow_the_variables_of_v3(member: SecuredMember) -> None:
    env, pair = member.variables(), member.variables("app")["ETCDCTL_CERT"]
    assert run(etcdctl, "get", "--consistent", "/private", env=env) == (0, "x\n", "")
    assert run(etcdctl, "cluster-health", env=env).out.endswith("cluster is healthy\n")
    for flags in ["--cert-file", pair], ["--cert", pair, "--key", pair]:
        assert "Insufficient credentials" in run(etcdctl, *flags, "rm", "/private", env=env).err
    login = member.variables("app") | {"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "secret"}
    assert run(etcdctl, "ls", "/private", env=login) == (0, "/private\n", "")


def test_a_flag_overrides_the_variables_in_both_apis(member: SecuredMember) -> None:
    address = member.url.removeprefix("https://")
    env = member.variables() | {"ETCDCTL_ENDPOINTS": f"https://127.0.0.1:{free_port()}"}
    for flag, command in ("--endpoints", "get"), ("--endpoints", "ls"), ("--peers", "ls"):
        assert run(etcdctl, flag, address, command, "/private", env=env)[::2] == (0, "")
    env = member.variables() | {"ETCDCTL_USER": "app", "ETCDCTL_PASSWORD": "other"}
    assert run(etcdctl, "--user=root:secret", "get", "/private", env=env)[::2] == (0, "")


@pytest.mark.parametrize("flag", ["--endpoints", "-endpoints", "-C", "--discovery-srv", "-u"])
def test_a_trailing_v2_flag_is_not_ignored(member: SecuredMember, flag: str) -> None:
    command = partial(run, etcdctl, env=member.variables())
    assert command("set", "/option", f"{flag}=x") == (0, f"{flag}=x\n", "")
    for words in ["rm", "/option"], ["set", "/option"], ["set", "/option", "v"]:
        ran = command(*words, flag, "other")
        assert ran.code == 1 and "put it first" in ran.err
    assert command("rm", "/option", f"--with-value={flag}=x").code == 0


def test_setdir_changes_the_ttl_and_keeps_the_keys(member: SecuredMember) -> None:
    command = partial(run, etcdctl, env=member.variables())
    command("set", "/d/k", "v")
    for ttl in 900, 0:
        assert command("setdir", "/d", "--ttl", ttl) == (0, "", "")
        assert "102: Not a file" in command("setdir", "/d").err
        node = json.loads(command("-o", "json", "ls", "/d").out)["node"]
        assert ttl - 100 < node.get("ttl", 0) <= ttl and node["nodes"][0]["value"] == "v"


def test_a_snapshot_comes_from_a_current_member(tmp_path: Path, petcd_server) -> None:
    def save(*endpoints: str) -> tuple[int, str]:
        words = "snapshot", "save", tmp_path / "s.db", "--endpoints", ",".join(endpoints)
        return run(etcdctl, *words)[::2]

    with petcd.Server(members=3) as cluster:
        first, *others = cluster.endpoints
        code, text = save(first, petcd_server.endpoint)
        assert code == 5 and "different clusters" in text and not any(tmp_path.iterdir())
        cluster.partition("m1")
        with petcd.Client(others, timeout=60) as client:
            client.get("wait for a leader")
            client["late"] = "written after the partition"
        code, text = save(first, *others)
        assert code == 0 and f"skipping {first}" in text
        assert b"after the partition" in (tmp_path / "s.db").read_bytes()
