"""Rules for the hot modules that mypyc does not check when the `build` phase compiles them."""

import importlib
import pkgutil
from typing import Protocol

import pytest

import petcd
from petcd.tools.compiling.hot_modules import HOT

pytestmark = pytest.mark.slow


def test_no_plain_class_derives_from_a_compiled_one() -> None:
    """A compiled petcd could not make its objects, and says so only when it tries."""
    compiled = {f"petcd.{room.replace('/', '.')}.{name}" for room in HOT for name in HOT[room]}
    found = []
    for module in pkgutil.walk_packages(petcd.__path__, "petcd."):
        if module.name in compiled or module.name.endswith("__main__"):
            continue
        for name, kind in vars(importlib.import_module(module.name)).items():
            if isinstance(kind, type) and kind.__module__ == module.name:
                found += [
                    f"{module.name}.{name}({base.__name__})"
                    for base in kind.__bases__
                    if base.__module__ in compiled and not is_open(base)
                ]
    assert not found


def is_open(base: type) -> bool:
    """Whether mypyc leaves a class as Python makes it."""
    return issubclass(base, BaseException) or Protocol in base.__bases__
