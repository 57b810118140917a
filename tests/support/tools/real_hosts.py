"""Real hosts for tests. `testkit.hosts` describes them."""

import contextlib
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from testkit.hosts import image
from testkit.hosts.host import Host
from testkit.hosts.network import running_hosts
from tests.support.harness.external_tools import missing_tool


def require_hosts() -> None:
    """Skips the current test, with the reason, on a machine that cannot run hosts."""
    is_system_python = Path(sys.executable).resolve() == Path("/usr/bin/python3").resolve()
    if image.PYTHON not in image.RELEASES and not is_system_python:
        pytest.skip("run `.ci/run hosts`, because a .deb needs the Python of a Debian release")
    if obstacle := image.machine_obstacle():
        pytest.skip(obstacle)
    if missing := image.missing_tools():
        missing_tool(missing)


@contextlib.contextmanager
def real_hosts(directory: Path, count: int, *, operator: bool = False) -> Iterator[dict[str, Host]]:
    """Runs `count` hosts, or skips the current test. Their files are deleted afterwards."""
    require_hosts()
    try:
        with running_hosts(directory, count, operator=operator) as hosts:
            yield hosts
    finally:
        shutil.rmtree(directory / "hosts", ignore_errors=True)
