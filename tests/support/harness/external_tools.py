"""Access to tools that a machine may lack: Go, Node.js, a browser and etcd's own binaries.

A test that needs a missing tool is skipped with the reason. With `CI=true` the test fails instead,
so that CI cannot pass without having run it.
"""

import shutil
from pathlib import Path
from typing import NoReturn

import pytest

from testkit import etcd_releases


def missing_tool(reason: str) -> NoReturn:
    """Skips the current test. In CI, `skips` turns that into a failure."""
    pytest.skip(reason)


def require_tool(name: str) -> str:
    """Returns the path of the executable `name`. Calls `missing_tool` if it is not on PATH."""
    return shutil.which(name) or missing_tool(f"{name} is not installed")


def etcd_release(series: str) -> Path:
    """Returns the directory with `etcd`, `etcdctl` and `etcdutl` of "3.5", "3.6" or "3.7".

    Calls `missing_tool` if the release is not cached and cannot be built.
    """
    try:
        return etcd_releases.build(series)
    except etcd_releases.Unavailable as error:
        missing_tool(str(error))


def etcd_kind(series: str) -> str:
    """Returns the `kind` that makes `testkit.servers.Server` run the etcd release of `series`."""
    etcd_release(series)
    return f"etcd-{series}"
