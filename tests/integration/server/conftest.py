"""Fixtures that start members in this process."""

import pytest

from tests.support.members.running_member import starting
from tests.unit.server.conftest import in_memory_cluster  # noqa: F401

start = pytest.fixture(starting, name="start")
