"""The command lines that the container image accepts. No container engine is involved."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from petcd.cli.container import etcd_arguments
from petcd.server.config.settings import load_config

CONTAINERFILE = (Path(__file__).resolve().parents[3] / "Containerfile").read_text()
INSTRUCTIONS = dict(re.findall(r"^([A-Z]+) (.*)$", CONTAINERFILE, re.MULTILINE))
ENTRYPOINT, CMD = json.loads(INSTRUCTIONS["ENTRYPOINT"]), json.loads(INSTRUCTIONS["CMD"])


def run_image(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, *ENTRYPOINT[1:], *words]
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
