"""The hot modules stay such that mypyc can compile them, though tests run the plain ones."""

import importlib
import pkgutil
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Protocol

import pytest

import petcd
from petcd.cli.compiling.hot_modules import HOT

ROOT = Path(__file__).parents[2]
# What `petcd compile` does, but for the C compiler.
TRANSLATE = """
from petcd.cli.compiling.extensions import hot_extensions

hot_extensions("petcd")
"""


@pytest.mark.timeout(900)  # CPU-bound, so a busy machine takes many times longer
def test_mypyc_takes_the_hot_modules(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "src" / "petcd", tmp_path / "petcd")
    command = [sys.executable, "-c", TRANSLATE]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]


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
