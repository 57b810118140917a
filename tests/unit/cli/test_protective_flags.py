"""Every protective flag of the commands and proxies, with each kind of mistake."""

import io

import pytest

from petcd.cli import etcd_gateway, etcd_grpc_proxy, etcdctl, etcdutl, petcd_runner
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.environment import variable_of
from petcd.cli.ctl.table import ROOT as ETCDCTL
from petcd.cli.ctl2.session import Session as V2Session
from petcd.cli.ctl2.table import ROOT as V2
from petcd.cli.framework.commands import Group
from petcd.cli.framework.flags import BOOL, STRING, STRINGS, Flag, FlagSet
from petcd.cli.petcd_commands import ROOT as PETCD
from petcd.cli.utl.table import ROOT as ETCDUTL
from petcd.storage.backup.encryption import load_keys
from petcd.storage.backup.errors import KeyRejected
from petcd.transport.tls.pem_files import read_certificates
from petcd.transport.tls.settings import TlsError
from tests.support.tools.commands import run

SECRET = "Xq7vTm2Lp9"
# An invalid output format or endpoint ends a command after its checks, and before it connects.
GET = ("get", "key", "--write-out=invalid")
TREE = ("tree", "--endpoints=")


def own_flags(program, group, path=()):
    for entry in group.entries:
        if isinstance(entry, Group):
            yield from own_flags(program, entry, (*path, entry.name))
            continue
        for flag in entry.load().flags:
            if flag.guard is not None:
                words = (*path, entry.name)
                yield pytest.param(program, words, flag, id=" ".join((*words, flag.name)))


def mistakes_in(flag):
    name = f"--{flag.name}"
    if flag.kind == BOOL:
        return [[name, f"{name}=false"], [name, "false"]]
    repeated = [] if flag.kind == STRINGS else [[f"{name}=a", f"{name}=b"]]
    return [[f"{name}="], [name, " "], [name, "--help"], *repeated]


def protective(flags):
    return pytest.mark.parametrize("flag", [f for f in flags if f.guard], ids=lambda f: f.name)


@pytest.mark.parametrize(
    ("program", "command", "flag"),
    [
        *own_flags(etcdctl, ETCDCTL),
        *own_flags(etcdutl, ETCDUTL),
        *own_flags(petcd_runner, PETCD),
    ],
)
def test_a_mistake_in_a_flag_of_a_command_is_reported_before_the_command_runs(
    program, command, flag, monkeypatch
):
    started = []
    entry = {etcdctl: ETCDCTL, etcdutl: ETCDUTL, petcd_runner: PETCD}[program]
    for word in command:
        entry = entry.child(word)
    monkeypatch.setattr(entry.load(), "run", started.append)
    for words in mistakes_in(flag):
        ran = run(program, *command, *words)
        assert ran.err.startswith("Error: " if flag.guard.is_strict else "Warning: "), words
        assert f"--{flag.name}" in ran.err and bool(started) != flag.guard.is_strict
    if flag.guard.is_strict:
        ran = run(program, *command, env={variable_of(flag.name): "true"})
        assert ran.code and f"use --{flag.name}" in ran.err and not started


@protective(ETCDCTL.flags)
def test_a_mistake_in_a_connection_flag_is_a_warning_in_etcdctl_and_stops_petcd(flag):
    variable = variable_of(flag.name)
    inputs = [(words, {}) for words in mistakes_in(flag)]
    inputs += [([], {variable: ""}), ([], {variable: " "}), ([], {f"{variable}S": "true"})]
    if flag.kind == BOOL:
        inputs.append(([], {variable: "no"}))
    for words, env in inputs:
        if words in (["--cert="], ["--key="], ["--cacert="]):  # etcdctl rejects these itself
            assert run(etcdctl, *GET, *words).err.startswith("Error: empty string is passed")
            continue
        name = variable if env else f"--{flag.name}"
        lines = run(etcdctl, *GET, *words, env=env).err.splitlines()
        assert any(name in line for line in lines if line.startswith("Warning: ")), (words, env)
        if flag in PETCD.flags and not flag.guard.is_secret:
            ran = run(petcd_runner, *TREE, *words, env=env)
            assert ran.code == 2 and name in ran.err.splitlines()[-1], (words, env)


@pytest.mark.parametrize("flag", ["--cacert=ca", "--cert=cert", "--insecure-transport=false"])
def test_a_tls_flag_with_an_http_endpoint_is_a_warning_in_etcdctl_and_stops_petcd(flag):
    words = (flag, "--endpoints=https://127.0.0.1:1,http://127.0.0.1:1")
    problem = "http://127.0.0.1:1 is reached without TLS"
    assert run(etcdctl, *GET, *words).err.startswith(f"Warning: {problem}")
    assert run(petcd_runner, "tree", *words).err.startswith(f"Error: {problem}")


def test_the_v2_commands_and_the_destination_of_a_mirror_warn_of_plaintext():
    env = {"ETCDCTL_CA_FILE": "missing", "ETCDCTL_USERNAME": ""}
    flags, err = FlagSet(V2.flags), io.BytesIO()
    console = Console(io.BytesIO(), io.BytesIO(), err)
    V2Session(flags=FlagSet([]), global_flags=flags, env=env, console=console).open_cluster()
    text = err.getvalue().decode()
    assert "though --ca-file is given" in text and "ETCDCTL_USERNAME is set but empty" in text
    words = ("make-mirror", "http://127.0.0.1:1", "--dest-cacert=ca", "--write-out=invalid")
    assert "though --dest-cacert is given" in run(etcdctl, *words).err


@pytest.mark.parametrize(
    ("words", "env"),
    [
        (["--key-file="], {}),
        (["--hook", "--key-file=key"], {}),
        ([], {"ETCD_BACKUP_KEY_FILE": "key"}),
    ],
)
def test_backup_run_begins_no_backup_without_the_requested_key(tmp_path, words, env):
    ran = run(petcd_runner, "backup", "run", str(tmp_path), "--endpoints=", *words, env=env)
    assert ran.code == 2 and "would not be encrypted" in ran.err


class Log(list):
    warn = list.append


def proxy_warnings(known, words):
    flags, log = FlagSet([*known, Flag("help", BOOL, False, "", guard=None)]), Log()
    flags.parse(words)
    if known is etcd_grpc_proxy.FLAGS:
        etcd_grpc_proxy.check_combinations(flags)
    etcd_gateway.warn_of_mistakes(flags, log)
    return "\n".join(log)


@pytest.mark.parametrize("known", [etcd_gateway.FLAGS, etcd_grpc_proxy.FLAGS])
def test_a_proxy_warns_of_each_mistake(known, monkeypatch):
    assert not proxy_warnings(known, [])
    for flag in (flag for flag in known if flag.guard):
        for words in mistakes_in(flag):
            assert f"--{flag.name}" in proxy_warnings(known, words), words
    monkeypatch.setenv("ETCD_TRUSTED_CA_FILE", "ca")
    assert "ignores ETCD_TRUSTED_CA_FILE" in proxy_warnings(known, [])


@pytest.mark.parametrize(
    "words",
    [["--cacert=ca", "--endpoints=http://a:1"], ["--client-crl-file=a"], ["--tls-min-version=a"]],
)
def test_the_grpc_proxy_warns_of_a_tls_flag_without_effect(words):
    assert words[0].partition("=")[0] in proxy_warnings(etcd_grpc_proxy.FLAGS, words)


def test_a_flag_cannot_be_declared_without_a_guard():
    with pytest.raises(TypeError, match="guard"):
        Flag("new", STRING, "", "help")


@pytest.mark.parametrize(
    ("words", "env"),
    [
        ([], {"ETCDCTL_PASWORD": SECRET, "ETCDCTL_USERNAME": f"root:{SECRET}"}),
        ([f"--password {SECRET}"], {}),
        ([f"---password={SECRET}"], {}),
        ([f"-password={SECRET}"], {}),
        ([f"-user=root:{SECRET}"], {}),
        ([f"-uroot:{SECRET}"], {}),
        (["--dial-timeout", f"--password={SECRET}"], {}),
        (["--debug", f"--endpoints=http://root:{SECRET}@127.0.0.1:1", "--cacert=ca"], {}),
    ],
)
def test_no_message_contains_a_password(words, env):
    for program, command in ((etcdctl, GET), (petcd_runner, TREE)):
        ran = run(program, *command, *words, env=env)
        assert ran.code and SECRET not in ran.out + ran.err


@pytest.mark.parametrize("program", [etcdctl, petcd_runner])
def test_credentials_in_place_of_a_command_are_masked(program):
    ran = run(program, "--endpoints", "--user", f"root:{SECRET}", "get")
    assert 'unknown command "root:xxxxx"' in ran.err


def test_the_status_of_an_endpoint_does_not_show_its_password():
    # Without a port, the command does not connect.
    words = (f"--endpoints=http://root:{SECRET}@127.0.0.1", "--command-timeout=1ms")
    ran = run(etcdctl, "endpoint", "health", "-w", "table", *words)
    assert "root:xxxxx@" in ran.out and SECRET not in ran.out + ran.err


@pytest.mark.parametrize("name", ["ETCDCTL_CA", "ETCDCTL_CA_FILE"])
def test_another_name_for_the_ca_stops_petcd(name):
    assert f"{name} is unknown; use ETCDCTL_CACERT" in run(petcd_runner, *TREE, env={name: "a"}).err


def test_a_key_that_is_given_in_place_of_its_path_is_not_printed():
    with pytest.raises(TlsError, match="a key, not the path"):
        read_certificates(f"-----BEGIN PRIVATE KEY-----\n{SECRET}")
    with pytest.raises(KeyRejected, match="a key, not the path"):
        load_keys(SECRET.ljust(43, "A") + "=")
