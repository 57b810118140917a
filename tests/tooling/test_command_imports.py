"""The program starts fast: nothing heavy is imported before it is needed."""

import subprocess
import sys

import pytest

# What a v3 command may load of the standard library, besides what Python starts with. Each of the
# others takes a millisecond or several, and `typing`, `re`, `enum`, `signal` and `socket` did
# together as much as all the rest.
LIGHT = {
    *("__future__", "_collections", "_operator", "_socket", "_struct", "_weakref"),
    *("binascii", "collections", "collections.abc", "errno", "gc", "itertools", "keyword"),
    *("operator", "reprlib", "select", "struct"),
}
HEAVY = {
    *("asyncio", "uvloop", "argparse", "subprocess", "threading", "logging", "ssl"),
    *("inspect", "dataclasses", "random", "http", "getpass", "petcd.server"),
}
PROBE = """
import io, sys
before = set(sys.modules)
from petcd.cli.ctl.console import Console
from petcd.cli.etcdctl import run
run({words!r}, {{}}, Console(io.BytesIO(), io.BytesIO(), io.BytesIO()))
print(" ".join(set(sys.modules) - before))
"""


@pytest.mark.parametrize(
    "words",
    [
        ["get", "a", "--endpoints=127.0.0.1:1", "--command-timeout=1ms"],
        ["put", "a", "b", "--endpoints=127.0.0.1:1", "--command-timeout=1ms"],
        ["lease", "grant", "5", "--endpoints=127.0.0.1:1", "--command-timeout=1ms", "-w", "json"],
        ["version"],
        ["get", "--help"],
    ],
    ids=" ".join,
)
def test_a_command_imports_only_what_it_uses(words: list[str]) -> None:
    loaded = imported_by(words)
    assert {name for name in loaded if not name.startswith("petcd")} <= LIGHT
    assert not {name for name in loaded if name.startswith(("petcd.server", "petcd.storage"))}


@pytest.mark.parametrize("words", [["ls"], ["set", "a", "b"], ["cluster-health"]], ids=" ".join)
def test_a_v2_command_imports_json_and_nothing_else_that_is_heavy(words: list[str]) -> None:
    loaded = imported_by(["--endpoints=http://127.0.0.1:1", *words])
    assert not loaded & {*HEAVY, "socket"}


@pytest.mark.parametrize("command", ["lock", "elect"])
def test_locks_do_not_import_the_python_client(command: str) -> None:
    loaded = imported_by([command, "--help"])
    assert "petcd.wire.queue_position" in loaded
    assert not loaded & {"petcd.client.requests", "petcd.wire.fast.hot", "typing"}


def imported_by(words: list[str]) -> set[str]:
    ended = subprocess.run(
        [sys.executable, "-c", PROBE.format(words=words)],
        capture_output=True,
        text=True,
        check=True,
    )
    return set(ended.stdout.split())
