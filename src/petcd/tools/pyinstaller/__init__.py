"""Tells PyInstaller what its analysis of import statements cannot find.

petcd imports its public classes and its commands by name. PyInstaller also cannot see the imports
of a compiled module, among them the shared library that holds the code of all compiled modules.
"""

import ast
from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

PACKAGE = Path(__file__).parents[2]
_DEVELOPMENT_ONLY = ("petcd.pytest_plugin", "petcd.tools.compiling.", "petcd.tools.pyinstaller")
"""These modules would add pytest, mypy and setuptools to an application."""


def hook_directories() -> list[str]:
    """Return the directory of `hook-petcd.py`. PyInstaller calls this through an entry point."""
    return [str(Path(__file__).parent)]


def hidden_imports(package: Path) -> list[str]:
    """Return the modules in the directory `package`, and those that its compiled modules import."""
    libraries = {path.name.partition(".")[0] for path in package.parent.glob("*__mypyc.*")}
    found = set()
    for source in package.rglob("*.py"):
        parts = source.relative_to(package.parent).with_suffix("").parts
        found.add(".".join(parts).removesuffix(".__init__"))
        for compiled in filter(Path.exists, map(source.with_suffix, EXTENSION_SUFFIXES)):
            found.update(_imports(source))
            found.update(name for name in libraries if name.encode() in compiled.read_bytes())
    return sorted(name for name in found if not name.startswith(_DEVELOPMENT_ONLY))


def _imports(source: Path) -> Iterator[str]:
    for node in ast.walk(ast.parse(source.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield node.module
