"""Fixtures for the tests of `petcd config render`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import petcd
from tests.support.tools.confd_site import KEYS, Site


@pytest.fixture
def client(petcd_server: petcd.Server) -> Iterator[petcd.Client[str]]:
    with petcd.Client(petcd_server.endpoint) as client:
        for name, value in KEYS.items():
            client.put(f"/web/{name}", value)
        client.put("/web/upstreams", "not below /web/upstream")
        yield client


@pytest.fixture
def site(tmp_path: Path, petcd_server: petcd.Server, client: petcd.Client[str]) -> Site:
    return Site(tmp_path, petcd_server.endpoint)
