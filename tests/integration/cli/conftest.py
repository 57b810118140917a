"""Fixtures: etcdctl in this process, and gRPC servers with scripted handlers."""

import pytest

from tests.support.clients.fake_servers import serving
from tests.unit.cli.conftest import etcdctl  # noqa: F401

serve = pytest.fixture(serving, name="serve")
