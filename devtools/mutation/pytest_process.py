"""A pytest process that has collected tests, and runs them on request; see pytest_plugin.py."""

import contextlib
import json
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from devtools.mutation.mutant import MutationError
from devtools.mutation.workspace import Workspace, last_lines

REQUEST, EVENTS = "mutation-request.json", "mutation-events.jsonl"
READY = "ready after exit code "
TEST_CPU_S_MAX = 120.0  # for a test whose duration is unknown
PYTEST = (
    *("-m", "pytest", "-p", "devtools.mutation.pytest_plugin", "-p", "no:cacheprovider"),
    *("-m", "not real_etcd and not slow", "--tb=line", "--capture=sys"),
)


class Request(NamedTuple):
    """Which tests to run, and how.

    Attributes:
        limits_s: The tests in order, each with its CPU limit. If empty, all collected tests run.
        excluded: Tests that do not run.
        originals: The earlier text of each module that was mutated after the collection.
        measured: The modules whose executed lines are recorded. If there are none, the run stops
            at the first failure.
    """

    limits_s: Mapping[str, float] = {}
    excluded: Sequence[str] = ()
    originals: Mapping[str, str] = {}
    measured: Sequence[str] = ()


class Result(NamedTuple):
    """The outcome of one test. `lines` has the executed lines of each measured module."""

    test: str
    has_passed: bool
    elapsed_s: float
    lines: dict[str, list[int]]
    error: str = ""


class PytestProcess:
    """Raises `MutationError` if pytest fails for another reason than a failed test."""

    def __init__(self, process: subprocess.Popen[str], root: Path) -> None:
        self._process = process
        self._root = root
        self._wait()

    def run(self, request: Request) -> list[Result]:
        (self._root / REQUEST).write_text(json.dumps(request))
        (self._root / EVENTS).write_text("")
        print(file=self._process.stdin, flush=True)
        self._wait()
        lines = (self._root / EVENTS).read_text().splitlines()
        events = (Result(*json.loads(line)) for line in lines)
        return list({event.test: event for event in events}.values())

    def _wait(self) -> None:
        output = []
        for line in self._process.stdout or ():
            output.append(line)
            if line.startswith(READY):
                # A member exits with code 1 after a fatal error, which fails the running test.
                if int(line.removeprefix(READY)) in (0, 1, -signal.SIGPROF):
                    return
                break
        raise MutationError(f"pytest failed:\n{last_lines(''.join(output))}")


@contextlib.contextmanager
def collected(workspace: Workspace, arguments: Sequence[str]) -> Iterator[PytestProcess]:
    """Starts pytest on the workspace as it is now."""
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory,
        workspace.start(*PYTEST, f"--basetemp={directory}", *arguments) as process,
    ):
        yield PytestProcess(process, workspace.root)
