"""A fixture that starts petcd and etcd servers. `tests/conftest.py` selects the etcd version."""

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

from testkit.servers import Server
from tests.support.comparison.etcd_versions import accepted_flags
from tests.support.comparison.etcdctl_runs import StartServer


@pytest.fixture(scope="module")
def start_server() -> Iterator[StartServer]:
    """`start_server(kind, *flags)`: starts a server of kind `petcd` or `etcd` with no data.

    All servers stop after the last test of the module.
    """
    with contextlib.ExitStack() as stack:

        def start(kind: str, *flags: str) -> Server:
            server = Server(kind, *accepted_flags(kind, *flags))
            stack.callback(server.close)
            asyncio.run(server.start())
            return server

        yield start
