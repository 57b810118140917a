"""Fixtures for tests of programs that use etcd; see docs/python/testing.md.

    petcd_server     a server as good as new, for any client
    petcd_cluster    the same with three members
    petcd_client     a `petcd.Client` of the one that the test has

    @pytest.mark.petcd(tls=True, users={"root": "secret"})      options of `petcd.Server`
    pytest --petcd-server=/path/to/etcd                         the real etcd in its place

Servers are started when a test first wants them and shared by all that want the same options; each
test finds them cleared. Each worker of pytest-xdist has its own. PYTEST_DONT_REWRITE

This module is loaded with every run of pytest where petcd is installed: it imports nothing else.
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
    """Also keeps pytest from rewriting the asserts of the whole package, as it does for plugins:
    that would load the server slowly."""
    parser.getgroup("petcd").addoption(
        "--petcd-server",
        metavar="PATH",
        help="an etcd program for the petcd fixtures to start, instead of petcd's own server",
    )
    hook = pluginmanager.rewrite_hook
    marked = getattr(hook, "_must_rewrite", None)
    if isinstance(marked, set) and "petcd" in marked:
        marked.discard("petcd")
        hook.mark_rewrite()  # forget what was decided before


def pytest_configure(config: pytest.Config) -> None:
    """The marker is known."""
    config.addinivalue_line("markers", _MARK)


class _Servers:
    """Those that run, by their options."""

    def __init__(self, program: str | None) -> None:
        self._program = program
        self._running: dict[str, Server] = {}

    def get(self, options: dict[str, Any]) -> Server:
        """One that is as good as new."""
        from petcd.embedded.errors import ServerError

        name = repr(sorted(options.items()))
        found = self._running.get(name)
        if found is not None:
            try:
                found.clear()
            except ServerError:  # a test has closed or broken it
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
        """All of them."""
        for server in self._running.values():
            server.close()


@pytest.fixture(scope="session")
def _petcd_servers(pytestconfig: pytest.Config) -> Iterator[_Servers]:
    servers = _Servers(pytestconfig.getoption("--petcd-server"))
    yield servers
    servers.close()


def _options(request: pytest.FixtureRequest) -> dict[str, Any]:
    """Those of all markers, the closest last."""
    found: dict[str, Any] = {}
    for mark in reversed(list(request.node.iter_markers("petcd"))):
        found |= mark.kwargs
    return found


@pytest.fixture
def petcd_server(request: pytest.FixtureRequest, _petcd_servers: _Servers) -> Server:
    """An etcd server without keys, leases or users: `.endpoint`, `.port`, `.clock.advance(30)`."""
    return _petcd_servers.get(_options(request))


@pytest.fixture
def petcd_cluster(request: pytest.FixtureRequest, _petcd_servers: _Servers) -> Server:
    """Three members: `.endpoints`, `.leader()`, `.kill("m1")`, `.partition("m2")`, `.heal()`."""
    return _petcd_servers.get({"members": 3, **_options(request)})


@pytest.fixture
def petcd_client(request: pytest.FixtureRequest) -> Iterator[Client[str]]:
    """A `petcd.Client` of `petcd_cluster`, if the test has that, else of `petcd_server`."""
    name = "petcd_cluster" if "petcd_cluster" in request.fixturenames else "petcd_server"
    with request.getfixturevalue(name).client() as client:
        yield client
