"""Builds a component whose collaborators are mocks, to test what it asks of them, and when."""

import inspect
from unittest.mock import Mock


def isolated(component: type, **given: object):
    """Returns the component, and a mock with each argument that is not `given` as an attribute."""
    mocks = Mock()
    arguments = {name: getattr(mocks, name) for name in inspect.signature(component).parameters}
    return component(**arguments | given), mocks


def take_calls(mocks: Mock) -> list[str]:
    """Returns the names of the calls since the last time, in order, except reading the clock."""
    names = [name for name, _, _ in mocks.mock_calls if name != "loop.time"]
    mocks.reset_mock()
    return names
