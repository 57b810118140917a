"""Lets an observer see the calls of a method."""

from collections.abc import Callable
from typing import Any


def before_each_call(method: Any, observe: Callable[..., None]) -> None:
    """Pass the arguments of a bound method to `observe` first. Its class must not be compiled."""

    def observed(*arguments: Any) -> Any:
        observe(*arguments)
        return method(*arguments)

    setattr(method.__self__, method.__name__, observed)
