"""Rules for all subcommands of `petcd`. The tests walk the command table, so they also cover any
subcommand that is added later."""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest

import petcd
from petcd.cli import etcdctl
from petcd.cli import petcd_runner as program
from petcd.cli.framework.commands import Entry, Group, find
from petcd.cli.framework.flags import FlagSet
from petcd.cli.petcd_commands import ALIASES, ROOT
from petcd.version import ETCD_VERSION, PETCD_VERSION
from testkit.ports import free_port
from tests.support.tools.commands import run

PETCD = [sys.executable, "-m", "petcd.cli.petcd"]
SECTIONS = ["NAME", "USAGE", "DESCRIPTION", "EXAMPLES", "OPTIONS"]
EXIT_2_FOR_BAD_FLAGS = {
    "apply",
    "config diff",
    "migrate check",
    "doctor",
    "",
    "init",
    "render",
    "recover",
    "console",
    "compile",
    "version",
    "help",
}
"""The other subcommands exit with 1, like etcdctl. Scripts depend on these codes."""
ARGUMENTS = {
    "load": "dump.jsonl",
    "backup restore": "x --prefix=a",
    "diff": "127.0.0.1:1 127.0.0.1:1",
    "config diff": "--prefix=a a.env",
    "config apply": "--prefix=a a.env",
    "config rollback": "--prefix=a",
    "config render": "--confdir=.",
    "register": "web 127.0.0.1:1",
    "dns": "--listen-addr=127.0.0.1:0",
}
"""Valid arguments, for commands that do not accept "x" for each placeholder in their usage."""


def walk(group: Group, above: str = "") -> Iterator[tuple[str, Group | Entry]]:
    yield above, group
    for child in group.entries:
        name = f"{above} {child.name}".lstrip()
        yield from walk(child, name) if isinstance(child, Group) else [(name, child)]


NODES = dict(walk(ROOT))
COMMANDS = [name for name, node in NODES.items() if isinstance(node, Entry)]
GROUPS = [name for name, node in NODES.items() if isinstance(node, Group)]
CLIENTS = [name for name in COMMANDS if NODES[name].inherits != () and name != "completion"]


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_has_the_same_help_layout(name: str) -> None:
    ran = run(program, "help", *name.split())
    assert (ran.code, ran.err) == (0, "")
    assert run(program, *name.split(), "--help") == ran == run(program, *name.split(), "-h")
    inherited = ["GLOBAL OPTIONS"] * (NODES[name].inherits != ())
    assert re.findall(r"^(\S.*):$", ran.out, re.MULTILINE) == SECTIONS + inherited
    assert f"USAGE:\n    petcd {name} " in ran.out
    assert f"\n    {name}  " in run(program).out


@pytest.mark.parametrize("name", [name for name in COMMANDS if name not in ALIASES])
def test_every_example_uses_flags_that_exist(name: str) -> None:
    lines = [line for line, _ in NODES[name].load().examples if "% " in line]
    assert lines
    for line in lines:
        found = find(ROOT, shlex.split(line.partition("% ")[2].partition(" | ")[0]))
        FlagSet([*found.inherited(), *found.target.load().flags]).parse(found.words)


@pytest.mark.parametrize("name", [name for name in NODES if name not in ALIASES])
def test_an_unknown_flag_is_one_error_line_everywhere(name: str) -> None:
    command_line = f"petcd {name}".strip()
    assert run(program, *name.split(), "--nonsense") == (
        2 if name in EXIT_2_FOR_BAD_FLAGS else 1,
        "",
        f"Error: unknown flag: --nonsense; see '{command_line} --help'\n",
    )


@pytest.mark.parametrize("name", [name for name in NODES if name])
def test_a_misspelled_command_fails_with_a_suggestion(name: str) -> None:
    *above, last = name.split()
    typo = last[0] + "x" + last[2:]
    for words in ([*above, typo], [*above, typo, "--help"], ["help", *above, typo]):
        ran = run(program, *words)
        assert (ran.code, ran.out, ran.err.count("\n")) == (2, "", 1)
        assert ran.err.startswith(f'Error: unknown command "{typo}"')
        assert f'"{last}"' in ran.err.partition("did you mean")[2]


@pytest.mark.parametrize("name", GROUPS)
def test_a_group_shows_its_help_only_without_arguments(name: str) -> None:
    ran = run(program, *name.split())
    assert ran.code == 0 and "COMMANDS:" in ran.out
    for words in (["xyzzy"], [""], ["--", "xyzzy"], ["--endpoints", "127.0.0.1:1", "xyzzy"]):
        ran = run(program, *name.split(), *words)
        assert (ran.code, ran.out) == (2, "") and ran.err.endswith(" --help'\n")


def valid_words(name: str) -> list[str]:
    """Returns a command line, and writes its input files to the working directory."""
    head = '{"dump":1,"api":3,"revision":1,"time":""}'
    Path("dump.jsonl").write_text(head + '\n{"key":"a","value":""}\n{"end":true}\n')
    Path("a.env").write_text("A=1")
    Path("conf.d").mkdir()
    Path("conf.d/a.toml").write_text('[template]\nsrc = "a"\ndest = "out"\nkeys = ["/a"]\n')
    Path("templates").mkdir()
    Path("templates/a").write_text("text")
    required = re.findall(r"<\w+>", NODES[name].load().usage)
    return [*name.split(), *ARGUMENTS.get(name, " x" * len(required)).split()]


@pytest.mark.parametrize("login", [[], ["--user=ann:secret"]])
@pytest.mark.parametrize("name", sorted({*CLIENTS} - {"console", "backup run", "backup restore"}))
def test_a_connection_error_names_the_endpoint_and_the_cause(
    name: str, login: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    endpoint = f"127.0.0.1:{free_port()}"
    words = [word.replace("127.0.0.1:1", endpoint) for word in valid_words(name)]
    words += [*login, f"--endpoints={endpoint}", *["--onetime"] * (name == "config render")]
    for limit in ("100ms", "5s"):  # On a busy machine, the short limit can precede the refusal.
        ran = run(program, *words, f"--command-timeout={limit}", f"--dial-timeout={limit}")
        if "refused" in (text := ran.out + ran.err):
            break
    assert ran.code and endpoint in text and "refused" in text


def test_a_snapshot_that_times_out_names_the_endpoint(tmp_path: Path) -> None:
    endpoint = f"127.0.0.1:{free_port()}"
    flags = (f"--endpoints={endpoint}", "--command-timeout=10ms")
    assert f"{endpoint}: timed out" in run(etcdctl, "snapshot", "save", tmp_path / "s", *flags).err


def test_the_help_lists_each_command_once_under_its_task_within_80_columns() -> None:
    sections = dict(re.findall(r"(.+) COMMANDS:\n((?:.+\n)+)", run(program, "--help").out))
    lines = "".join(sections.values()).splitlines()
    assert sorted(line.strip().split("  ")[0] for line in lines) == sorted(COMMANDS)
    assert max(map(len, lines)) <= 80
    assert "  render  " in sections["SETUP"] and "config render" in sections["APPLICATION"]


def test_listings_print_json(tmp_path: Path) -> None:
    with petcd.Server() as server, server.client() as client:
        env = {"ETCDCTL_ENDPOINTS": server.endpoint, "ETCDCTL_COMMAND_TIMEOUT": "60s"}

        def listed(*words: object, code: int = 0) -> list[dict]:
            assert run(program, *words, "-w", "yaml", env=env)[:2] == (2, "")
            ran = run(program, *words, "-w", "json", env=env)
            assert (ran.code, ran.err) == (code, "")
            return [json.loads(line) for line in ran.out.splitlines()]

        client["a/b/c"] = client["a/d"] = client["a/e"] = "1"
        folder = {"key": "a/b/", "count": 1, "children": [], "omitted": 1}
        assert listed("tree", "a/", "--depth=1", "--max=2") == [
            {
                "key": "a/",
                "count": 3,
                "children": [folder, {"key": "a/d", "count": 1}],
                "omitted": 1,
            }
        ]
        (tree,) = listed("tree", "a/", "--depth=0", "--sizes")
        assert tree["children"][0]["children"] == [{"key": "a/b/c", "count": 1, "bytes": 6}]
        (tmp_path / "dump").write_text(run(program, "dump", env=env).out)
        del client["a/d"]
        client["a/e"], client["f"] = b"\xff", ""
        assert listed("diff", tmp_path / "dump", server.endpoint, "--values", code=1) == [
            {"key": "a/d", "change": "removed", "left": "1"},
            {"key": "a/e", "change": "changed", "left": "1", "right": {"base64": "/w=="}},
            {"key": "f", "change": "added", "right": ""},
        ]
        run(program, "queue", "push", "--id=x", "q", "a\nb", env=env)
        assert listed("queue", "list", "q") == [
            {"id": "x", "priority": 5, "state": "waiting", "attempts": 0, "value": "a\nb"}
        ]
        position = int(run(program, "topic", "publish", "t", "news", env=env).out)
        messages = listed("topic", "subscribe", "t", "--after=0", "--count=1")
        assert messages == [{"position": position, "value": "news"}]


@pytest.mark.parametrize("name", CLIENTS)
def test_every_client_reads_variables_and_a_flag_overrides_its_variable(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error about a missing CA file shows which setting the command used."""
    monkeypatch.chdir(tmp_path)
    words = valid_words(name)
    env = {
        "ETCDCTL_ENDPOINTS": "127.0.0.1:1",
        "ETCDCTL_CACERT": "variable.pem",
        "ETCDCTL_WRITE_OUT": "json",
    }
    for flags, used in (([], "variable.pem"), (["--cacert=flag.pem"], "flag.pem")):
        ran = run(program, *words, *flags, env=env)
        assert ran.code != 0 and re.fullmatch(f"Error: .*{used}.*\n", ran.err)


def test_failed_attempts_are_not_logged_and_variable_problems_are_warnings() -> None:
    env = {"ETCDCTL_ENDPOINTS": "127.0.0.1:1", "ETCDCTL_DEBUG": "maybe", "ETCDCTL_PASWORD": "hush"}
    ran = run(program, "tree", "--command-timeout=10ms", env=env)
    invalid, unrecognized, advice, error = ran.err.splitlines()
    assert advice.endswith("use ETCDCTL_PASSWORD")
    assert invalid.startswith("Warning: ignoring invalid ETCDCTL_DEBUG")
    assert unrecognized == "Warning: ignoring unrecognized environment variable ETCDCTL_PASWORD"
    assert error.startswith("Error: ")


def test_a_nested_command_is_suggested_and_can_be_abbreviated() -> None:
    assert 'did you mean "queue pull" or "topic pull"?' in run(program, "pull").err
    assert 'did you mean "ctl put"?' in run(program, "put", "a").err
    assert 'did you mean "ctl get" or "queue get"?' in run(program, "get", "a").err
    assert run(program, "queue", "rev", "-h") == run(program, "queue", "revive", "-h")


@pytest.mark.parametrize("word", ["version", "--version", "-version"])
def test_the_version_names_petcd_and_etcd(word: str) -> None:
    ran = run(program, word)
    assert (ran.code, ran.out.splitlines()[0]) == (
        0,
        f"petcd {PETCD_VERSION} (etcd {ETCD_VERSION})",
    )


@pytest.mark.parametrize(
    ("line", "start"),
    [
        ("server --version", "etcd Version: "),
        ("ctl version", "etcdctl version: "),
        ("utl version", "etcdutl version: "),
        ("ctl lease nonsense", "NAME:"),  # etcd's etcdctl also prints its help and exits with 0
    ],
)
def test_an_alias_behaves_like_the_program_it_runs(line: str, start: str) -> None:
    done = subprocess.run([*PETCD, *line.split()], capture_output=True, text=True, check=True)
    assert done.stdout.startswith(start)


def test_the_console_reaches_a_tls_cluster_with_variables_alone() -> None:
    with petcd.Server(tls=True) as server:
        variables = {
            "ETCDCTL_ENDPOINTS": server.endpoint.removeprefix("https://"),
            "ETCDCTL_CACERT": server.ca,
            "ETCDCTL_USER": "root",  # must not cause a password prompt
        }
        command = [*PETCD, "console", "--listen-addr=127.0.0.1:0", "--cert="]
        env = {**os.environ, **variables}
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as console:
            try:
                base, key = re.findall(r"Open (.*)/console/#key=(.*)", console.stdout.readline())[0]
                request = Request(f"{base}/v3/kv/range", b'{"key":"YQ=="}', {"x-console-key": key})
                with build_opener(ProxyHandler({})).open(request, timeout=30) as response:
                    assert "header" in json.load(response)
            finally:
                console.terminate()
        assert console.returncode == 0


def test_the_process_passes_the_variables_of_a_member_to_its_commands(tmp_path) -> None:
    ran = subprocess.run(
        [sys.executable, "-c", "from petcd.cli.petcd import main; main()", "recover", "--dry-run"],
        env={**os.environ, "ETCD_DATA_DIR": str(tmp_path / "from-variable")},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert "from-variable" in ran.stderr


def test_the_package_runs_as_a_module() -> None:
    output = subprocess.check_output([sys.executable, "-m", "petcd", "ctl", "version"], text=True)
    assert output.startswith("etcdctl version")
