"""pytest fixtures for testing applications that use etcd.

| Fixture | Provides |
| --- | --- |
| `petcd_server` | An empty single-member `petcd.Server`, for use with any etcd client |
| `petcd_cluster` | An empty three-member `petcd.Server` |
| `petcd_client` | A `petcd.Client` connected to the test's server or cluster |

The marker `@pytest.mark.petcd(tls=True, users={"root": "secret"})` passes options to
`petcd.Server`. `pytest --petcd-server=/path/to/etcd` runs the tests against an etcd binary instead.

A server starts when a test first needs it. Tests with the same options share the server, which is
cleared before each test. Each pytest-xdist worker has its own servers.

pytest loads this module in every run where petcd is installed, so it imports the rest of petcd
lazily. PYTEST_DONT_REWRITE
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, cast

import pytest

if TYPE_CHECKING:
    from petcd.client.blocking.client import Client
    from petcd.embedded.server import Server

_MARK = "petcd(**options): options of petcd.Server for the server of this test"


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Add `--petcd-server`, and disable assertion rewriting for the `petcd` package.

    pytest rewrites the assertions in a plugin's whole package, which would make the server slow to
    import.
    """
    parser.getgroup("petcd").addoption(
        "--petcd-server",
        metavar="PATH",
        help="run this etcd binary for the petcd fixtures instead of the in-process server",
    )
    hook = pluginmanager.rewrite_hook
    marked = getattr(hook, "_must_rewrite", None)
    if isinstance(marked, set) and "petcd" in marked:
        marked.discard("petcd")
        hook.mark_rewrite()  # Clear pytest's cache of which modules get assertion rewriting.


def pytest_configure(config: pytest.Config) -> None:
    """Register the `petcd` marker."""
    config.addinivalue_line("markers", _MARK)


class _Servers:
    """The running servers, keyed by their options."""

    def __init__(self, program: str | None) -> None:
        self._program = program
        self._running: dict[str, Server] = {}

    def get(self, options: dict[str, Any]) -> Server:
        """Return an empty server with these options, reusing a running one if possible."""
        from petcd.embedded.errors import ServerError

        name = repr(sorted(options.items()))
        found = self._running.get(name)
        if found is not None:
            try:
                found.clear()
            except ServerError:  # An earlier test closed or broke the server.
                found.close()
            else:
                return found
        started = self._running[name] = self._make(options).start()
        return started

    def _make(self, options: dict[str, Any]) -> Server:
        from petcd.embedded.server import Server

        server = Server(**options)
        if self._program is None:
            return server
        from petcd.embedded.program import EtcdProgram

        return cast(Server, EtcdProgram(self._program, server._options, pytest.skip))

    def close(self) -> None:
        """Stop all servers."""
        for server in self._running.values():
            server.close()


@pytest.fixture(scope="session")
def _petcd_servers(pytestconfig: pytest.Config) -> Iterator[_Servers]:
    servers = _Servers(pytestconfig.getoption("--petcd-server"))
    yield servers
    servers.close()


def _options(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Merge the options of all `petcd` markers. The marker closest to the test wins."""
    found: dict[str, Any] = {}
    for mark in reversed(list(request.node.iter_markers("petcd"))):
        found |= mark.kwargs
    return found


@pytest.fixture
def petcd_server(request: pytest.FixtureRequest, _petcd_servers: _Servers) -> Server:
    """Provide a running single-member `petcd.Server` with no keys, leases or users.

    Connect any etcd client to its `endpoint` or `port`. To set options, use
    `@pytest.mark.petcd(...)`.

    Example:
        ```python
        def test_a_session_expires(petcd_server, petcd_client):
            petcd_client.put("session", "ann", lease=petcd_client.lease(30, renew=False))
            petcd_server.clock.advance(31)
            assert petcd_client.get("session") is None
        ```
    """
    return _petcd_servers.get(_options(request))


@pytest.fixture
def petcd_cluster(request: pytest.FixtureRequest, _petcd_servers: _Servers) -> Server:
    """Provide a running, empty three-member `petcd.Server`, for tests that inject faults.

    The members are named `m1`, `m2` and `m3`. To set options, use `@pytest.mark.petcd(...)`.

    Example:
        ```python
        def test_reads_survive_a_failover(petcd_cluster, petcd_client):
            petcd_client.put("color", "blue")
            petcd_cluster.kill(petcd_cluster.leader())
            assert petcd_client["color"] == "blue"
        ```
    """
    return _petcd_servers.get({"members": 3, **_options(request)})


@pytest.fixture
def petcd_client(request: pytest.FixtureRequest) -> Iterator[Client[str]]:
    """Provide a `petcd.Client` that is closed after the test.

    The client connects to `petcd_cluster` if the test uses that fixture, and otherwise to
    `petcd_server`. If the server has users, the client logs in as `root`.
    """
    name = "petcd_cluster" if "petcd_cluster" in request.fixturenames else "petcd_server"
    with request.getfixturevalue(name).client() as client:
        yield client
