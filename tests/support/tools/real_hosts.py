"""Real hosts for tests. `testkit.hosts` describes them."""

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from testkit.hosts import image
from testkit.hosts.host import Host
from testkit.hosts.network import running_hosts
from tests.support.harness.external_tools import missing_tool, require_tool


def require_hosts() -> None:
    """Skips the current test, with the reason, on a machine that cannot run hosts."""
    if os.environ.get("PETCD_SKIP_HOSTS"):
        pytest.skip("run `.ci/run hosts`")
    if obstacle := image.machine_obstacle():
        pytest.skip(obstacle)
    if missing := image.missing_tools():
        missing_tool(missing)
    require_tool("micromamba")  # for the packages


@contextlib.contextmanager
def real_hosts(directory: Path, count: int, *, operator: bool = False) -> Iterator[dict[str, Host]]:
    """Runs `count` hosts, or skips the current test. Their files are deleted afterwards."""
    require_hosts()
    try:
        with running_hosts(directory, count, operator=operator) as hosts:
            yield hosts
    finally:
        shutil.rmtree(directory / "hosts", ignore_errors=True)
