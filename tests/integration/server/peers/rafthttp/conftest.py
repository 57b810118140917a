"""Fixtures that are shared with the unit tests."""

from tests.unit.server.peers.rafthttp.conftest import bench  # noqa: F401
