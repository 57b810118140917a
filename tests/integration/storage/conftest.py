"""Fixtures that are shared with the unit tests."""

from tests.unit.storage.conftest import crash_disk  # noqa: F401
