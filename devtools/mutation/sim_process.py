"""Runs in the workspace: imports the suites in its arguments, and then executes runs on request.

Each line of the input is a `Request` as JSON. A forked child executes the request and prints a JSON
line for each run, so this process keeps its code and its state.
"""

import json
import os
import sys
import traceback
from collections.abc import Mapping, Sequence
from importlib import import_module
from pathlib import Path
from types import FunctionType
from typing import NamedTuple

from devtools.mutation.code_swap import functions_by_file, swap_code
from sim.campaign import Run, execute, map_unordered, prepare_process
from sim.options import Options

OUTCOME, READY = "outcome: ", "ready after exit code "


class Request(NamedTuple):
    """Which runs to execute, and how.

    Attributes:
        modules: The mutated modules. Inside a run, a failing import would count as a violation.
        originals: The earlier text of each file that was mutated after this process started.
    """

    runs: Sequence[Run]
    jobs: int = 1
    modules: Sequence[str] = ()
    originals: Mapping[str, str] = {}


def main(suites: list[str]) -> None:
    prepare_process(suites)
    functions = functions_by_file()
    print(f"\n{READY}0", flush=True)
    for line in sys.stdin:
        if not (child := os.fork()):
            try:
                serve(Request(*json.loads(line)), suites, functions)
            except BaseException:
                traceback.print_exc()
                os._exit(1)
            os._exit(0)
        try:
            _, status = os.waitpid(child, 0)
        except KeyboardInterrupt:
            os.waitpid(child, 0)  # The child is removing its files.
            raise
        print(f"\n{READY}{os.waitstatus_to_exitcode(status)}", flush=True)


def serve(request: Request, suites: list[str], functions: dict[str, list[FunctionType]]) -> None:
    for path, original in request.originals.items():
        file = Path.cwd() / path
        swap_code(functions.get(str(file), []), original, file)
    for module in request.modules:
        import_module(module)
    runs = [Run(suite, Options(*options)) for suite, options in request.runs]
    for line in map_unordered(report, enumerate(runs), request.jobs, suites):
        print(f"\n{OUTCOME}{line}", flush=True)


def report(numbered: tuple[int, Run]) -> str:
    position, run = numbered
    outcome = execute(run)
    return json.dumps([position, outcome.failure, outcome.cpu_s])


if __name__ == "__main__":
    main(sys.argv[1:])
