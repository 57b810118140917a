"""Properties of the compiled build that a successful `build` phase does not show."""

import importlib
import pkgutil
from concurrent.futures import ThreadPoolExecutor
from typing import Protocol
from unittest.mock import Mock

import pytest
from setuptools import Distribution, Extension

import petcd
from petcd.server.process import cgroups
from petcd.tools.compiling import extensions
from petcd.tools.compiling.hot_modules import HOT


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


@pytest.mark.slow
@pytest.mark.parametrize(("quota", "compilers"), [("50000", 1), ("250000", 3), ("max", 8)])
def test_the_number_of_compilers_follows_the_cpu_limit(quota, compilers, tmp_path, monkeypatch):
    (tmp_path / "own").write_text("0::/\n")
    (tmp_path / "cpu.max").write_text(f"{quota} 100000\n")
    monkeypatch.setattr(cgroups, "GROUPS", tmp_path)
    monkeypatch.setattr(cgroups, "OWN_GROUPS", tmp_path / "own")
    monkeypatch.setattr("os.cpu_count", lambda: 64)
    monkeypatch.setattr("os.sched_getaffinity", lambda pid: set(range(8)), raising=False)
    pool = Mock(wraps=ThreadPoolExecutor)
    monkeypatch.setattr(extensions, "ThreadPoolExecutor", pool)
    command = extensions.CompileOnAllCores(Distribution())
    command.extensions = [Extension("empty", [])]
    command._compile_header = command.build_extension = Mock()
    command.build_extensions()
    pool.assert_called_once_with(compilers)
    assert command.parallel == compilers


def is_open(base: type) -> bool:
    """Whether mypyc leaves a class as Python makes it."""
    return issubclass(base, BaseException) or Protocol in base.__bases__
