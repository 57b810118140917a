"""pytest fixtures for testing applications that use etcd.

| Fixture | Provides |
| --- | --- |
| `petcd_server` | An empty single-member `petcd.Server`, for use with any etcd client |
| `petcd_cluster` | An empty three-member `petcd.Server` |
| `petcd_client` | A `petcd.Client` connected to the test's server or cluster |
| `petcd_async_client` | A `petcd.AsyncClient`, for tests that pytest-asyncio or anyio runs |

The marker `@pytest.mark.petcd(tls=True, users={"root": "secret"})` passes options to
`petcd.Server`. `pytest --petcd-server=/path/to/etcd` runs the tests against an etcd binary instead.

A server starts when a test first needs it. Tests with the same options share the server, which is
cleared before each test. Each pytest-xdist worker has its own servers.

pytest loads this module in every run where petcd is installed, with any version of pytest and of
other plugins. Until a test uses a fixture, the module therefore imports neither those plugins nor
the rest of petcd, and declares no async fixture. PYTEST_DONT_REWRITE
"""

# pytest reads every name and fixture signature here, which would resolve a `lazy import`.
from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from functools import partial
from types import ModuleType
from typing import TYPE_CHECKING, Any, cast

import pytest

if TYPE_CHECKING:
    from petcd.client.aio.client import AsyncClient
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
    with _server_of(request).client() as client:
        yield client


def _server_of(request: pytest.FixtureRequest) -> Server:
    name = "petcd_cluster" if "petcd_cluster" in request.fixturenames else "petcd_server"
    return cast("Server", request.getfixturevalue(name))


@pytest.fixture
def petcd_async_client(request: pytest.FixtureRequest) -> AsyncClient[str]:
    """Provide a `petcd.AsyncClient` that is closed after the test, on the test's event loop.

    The test must be run by pytest-asyncio, or by anyio's pytest plugin with the asyncio backend.
    The client connects and logs in like `petcd_client`.

    Example:
        ```python
        @pytest.mark.asyncio
        async def test_a_greeting_is_kept(petcd_async_client):
            await petcd_async_client.put("greeting", "hello")
        ```
    """
    from petcd.client.aio.client import AsyncClient
    from petcd.client.settings import Tls

    server = _server_of(request)
    user, password = server._options.root
    tls = Tls(ca=server.ca) if server.ca else None
    client = AsyncClient(server.endpoints, user=user, password=password, tls=tls)
    _close_after_test(request, client)
    return client


def _close_after_test(request: pytest.FixtureRequest, client: AsyncClient[str]) -> None:
    """Close `client` during the teardown of this test, on the test's event loop."""
    if "anyio_backend" in request.fixturenames:
        _closed_by_fixture(request, "_petcd_closed_by_anyio", pytest.fixture).append(client)
        return
    scope = _loop_scope(request)
    import pytest_asyncio

    version = getattr(pytest_asyncio, "__version__", "")
    if version.startswith(("0.", "1.0.")):  # These ignore async fixtures added after collection.
        loop = request.getfixturevalue(_loop_fixture(request, version, scope))
        request.addfinalizer(lambda: loop.run_until_complete(client.close()))
    else:
        declare = partial(pytest_asyncio.fixture, loop_scope=cast(Any, scope))
        _closed_by_fixture(request, f"_petcd_closed_on_{scope}", declare).append(client)


def _loop_scope(request: pytest.FixtureRequest) -> str:
    """Return the scope of the event loop on which pytest-asyncio runs this test."""
    marker = request.node.get_closest_marker("asyncio")
    if marker is None or not request.config.pluginmanager.hasplugin("asyncio"):
        pytest.fail(
            "petcd_async_client needs an event loop: install pytest-asyncio and mark the test with "
            "@pytest.mark.asyncio, or install anyio and mark the test with @pytest.mark.anyio",
            pytrace=False,
        )
    scope = marker.kwargs.get("loop_scope") or marker.kwargs.get("scope")  # `scope` in 0.23
    with suppress(ValueError):  # The option is new in pytest-asyncio 0.26.
        scope = scope or request.config.getini("asyncio_default_test_loop_scope")
    return str(scope or "function")


def _loop_fixture(request: pytest.FixtureRequest, version: str, scope: str) -> str:
    """Return the name of the fixture with a scope's event loop, in pytest-asyncio up to 1.0."""
    if version.startswith("1.") or scope == "session":
        return f"_{scope}_event_loop"
    if scope == "function":
        return "event_loop"
    collector = request.node.getparent(getattr(pytest, scope.capitalize()))
    return f"{collector.nodeid}::<event_loop>"


def _closed_by_fixture(
    request: pytest.FixtureRequest, name: str, declare: Callable[..., Any]
) -> list[AsyncClient[str]]:
    """Return the list of clients that the async fixture `name` closes. The first call declares that
    fixture with the decorator `declare`."""

    async def closing() -> AsyncIterator[list[AsyncClient[str]]]:
        clients: list[AsyncClient[str]] = []
        yield clients
        for client in clients:
            await client.close()

    if not request.config.pluginmanager.hasplugin(name):
        plugin = ModuleType(name)
        vars(plugin)[name] = declare(name=name)(closing)
        request.config.pluginmanager.register(plugin, name)
    return cast("list[AsyncClient[str]]", request.getfixturevalue(name))
