"""Runs inside pytest: collects the tests once, and then forks a process for each request.

A byte on stdin announces a request in the file REQUEST. The forked process writes a JSON line to
EVENTS when a test starts and when it ends, so a test that kills the process can be identified.
"""

import json
import os
import signal
import time
import traceback
from pathlib import Path

import pytest
from coverage import Coverage

from devtools.mutation.code_swap import functions_by_file, swap_code
from devtools.mutation.pytest_process import EVENTS, READY, REQUEST, TEST_CPU_S_MAX, Request, Result

ERROR = pytest.StashKey[str]()


def pytest_exception_interact(node: pytest.Item, call: pytest.CallInfo[object]) -> None:
    if call.excinfo:
        node.stash[ERROR] = call.excinfo.exconly()


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    if session.testsfailed:
        return None  # pytest reports the collection error
    root, functions = session.config.rootpath, functions_by_file()
    os.write(1, f"\n{READY}0\n".encode())
    while os.read(0, 1):
        if child := os.fork():
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            os.write(1, f"\n{READY}{code}\n".encode())
            continue
        try:
            os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
            request = Request(*json.loads((root / REQUEST).read_text()))
            for path, original in request.originals.items():
                swap_code(functions.get(str(root / path), []), original, root / path)
            run_tests(session, request)
        except BaseException:
            os.write(1, traceback.format_exc().encode())
            os._exit(pytest.ExitCode.INTERNAL_ERROR)
        os._exit(0)
    return True


def run_tests(session: pytest.Session, request: Request) -> None:
    root, coverage = session.config.rootpath, None
    by_id = {item.nodeid: item for item in session.items if item.nodeid not in request.excluded}
    items = [by_id[test] for test in request.limits_s or by_id if test in by_id]
    if request.measured:
        coverage = Coverage(data_file=None, config_file=False, include=request.measured)
        coverage.set_option("run:disable_warnings", ["no-data-collected"])
        coverage.set_option("run:core", "ctrace")  # Python 3.14's default core has no contexts.
        coverage.start()
    with open(root / EVENTS, "a", buffering=1) as events:
        for item, following in zip(items, [*items[1:], None], strict=False):
            test, failures, start_s = item.nodeid, session.testsfailed, time.monotonic()
            print(json.dumps(Result(test, False, 0, {})), file=events)
            limit_s = request.limits_s.get(test, TEST_CPU_S_MAX)
            if limit_s < TEST_CPU_S_MAX and session.config.pluginmanager.hasplugin("timeout"):
                item.add_marker(pytest.mark.timeout(10 * limit_s))  # a mutant may also wait forever
            # SIGPROF has no handler, so it ends the process whatever the test is doing.
            signal.setitimer(signal.ITIMER_PROF, limit_s)
            session.config.hook.pytest_runtest_protocol(item=item, nextitem=following)
            signal.setitimer(signal.ITIMER_PROF, 0)
            has_passed, elapsed_s = session.testsfailed == failures, time.monotonic() - start_s
            lines = take_lines(coverage, root) if coverage else {}
            error = item.stash.get(ERROR, "")
            print(json.dumps(Result(test, has_passed, elapsed_s, lines, error)), file=events)
            if not has_passed and not coverage:
                return


def take_lines(coverage: Coverage, root: Path) -> dict[str, list[int]]:
    """Returns the lines that were executed since the previous call."""
    data = coverage.get_data()
    executed = {file: lines for file in data.measured_files() if (lines := data.lines(file))}
    if executed:
        data.purge_files(executed)
    return {str(Path(file).relative_to(root)): lines for file, lines in executed.items()}
