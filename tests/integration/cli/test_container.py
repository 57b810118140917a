"""The command lines that the container image accepts. No container engine is involved."""

import subprocess

import pytest

from petcd.cli import bitnami
from petcd.cli.container import check_bitnami_settings, etcd_arguments
from petcd.server.config.settings import load_config
from tests.support.tools.deployment_files import CMD, LOCAL_ENTRYPOINT


def run_image(*words: str) -> subprocess.CompletedProcess[str]:
    command = [*LOCAL_ENTRYPOINT, *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize("program", [[], ["etcd"], ["/usr/local/bin/etcd"]])
@pytest.mark.parametrize("arguments", [["--name", "m1"], ["grpc-proxy", "start"]])
def test_the_program_name_is_optional(program: list[str], arguments: list[str]) -> None:
    assert etcd_arguments([*program, *arguments], {}) == arguments


def test_variables_override_the_default_command() -> None:
    variables = {"ETCD_ADVERTISE_CLIENT_URLS": "http://m1:2379", "ETCD_LISTEN_CLIENT_URLS": ""}
    config = load_config(etcd_arguments(CMD, variables), variables)
    assert config.advertise_client_urls == ("http://m1:2379",)
    assert config.listen_client_urls == ("http://0.0.0.0:2379",)
    assert etcd_arguments(CMD, {"ETCD_CONFIG_FILE": "/etc/etcd.yml"}) == []


def test_the_entry_point_executes_etcd_or_the_named_program() -> None:
    assert run_image("/usr/local/bin/etcd", "--version").stdout.startswith("etcd Version: ")
    assert run_image("sh", "-c", "exit 7").returncode == 7
    failed = run_image("no-such-program")
    assert failed.returncode == 127 and failed.stderr.startswith("cannot run 'no-such-program'")


@pytest.mark.parametrize(
    ("mount", "variables", "error"),
    [
        ("bitnami/etcd", {}, "ETCD_TAKE_OVER=true"),
        ("bitnami/etcd", {"ETCD_DATA_DIR": "bitnami/etcd/own"}, ""),
        ("bitnami/etcd/data", {"ETCD_DATA_DIR": "bitnami/etcd"}, "ETCD_TAKE_OVER=true"),
        ("bitnami/etcd", {"ETCD_DATA_DIR": "bitnami/etcd/data/"}, ""),
        ("conf/etcd.yaml", {}, "set ETCD_CONFIG_FILE"),
        ("other", {"ETCD_START_FROM_SNAPSHOT": "Yes"}, "ETCD_START_FROM_SNAPSHOT"),
        ("other", {"ETCD_DISASTER_RECOVERY": "no"}, ""),
    ],
)
def test_a_new_member_does_not_ignore_settings_for_bitnamis_image(
    mount, variables, error, tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(bitnami, "VOLUME", "bitnami")
    monkeypatch.setattr(bitnami, "CONFIG_DIRECTORY", "conf")
    (tmp_path / mount).mkdir(parents=True)
    if error:
        with pytest.raises(SystemExit):
            check_bitnami_settings([], variables)
        member = tmp_path / variables.get("ETCD_DATA_DIR", "default.etcd") / "member"
        member.mkdir(parents=True)
        (member / "format").touch()
    check_bitnami_settings([], variables)
    printed = capsys.readouterr().err
    assert printed.count(error) == 2 if error else not printed
