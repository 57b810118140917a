"""Fixtures: embedded servers and clients for them."""

from collections.abc import Callable, Iterator

import pytest

import petcd
from tests.support.members.embedded_calls import Calls


@pytest.fixture
def connect() -> Iterator[Callable[..., Calls]]:
    """Provide `connect(server)` or `connect(url, ...)`. The clients are closed after the test."""
    made: list[Calls] = []

    def connect(*to: object, **options: str) -> Calls:
        endpoints = [
            x for each in to for x in ([each] if isinstance(each, str) else each.endpoints)
        ]
        made.append(Calls(*endpoints, **options))
        return made[-1]

    yield connect
    for calls in made:
        calls.channel.close()


@pytest.fixture(scope="module")
def shared() -> Iterator[petcd.Server]:
    with petcd.Server() as server:
        yield server


@pytest.fixture
def server(shared: petcd.Server) -> petcd.Server:
    """Provide the shared single-member server, cleared."""
    shared.clear()
    return shared


@pytest.fixture(scope="module")
def shared_trio() -> Iterator[petcd.Server]:
    with petcd.Server(members=3) as server:
        yield server


@pytest.fixture
def trio(shared_trio: petcd.Server) -> petcd.Server:
    """Provide the shared three-member cluster, cleared."""
    shared_trio.clear()
    return shared_trio
