"""Checks that no modules of petcd or its test tools import each other, even indirectly.

Every import statement counts, including lazy imports and those inside functions.
Python's implicit import of a module's parent packages does not count.
"""

import ast
from collections.abc import Iterator, Mapping
from functools import cache
from importlib.util import resolve_name
from pathlib import Path

import pytest

from tests.support.harness.syntax_trees import statements

ROOT = Path(__file__).resolve().parents[2]
# Each of these packages may import only those before it.
TOOLS = ("testkit", "sim", "faults", "bench")


@cache
def import_statements(source: str) -> list[ast.Import | ast.ImportFrom]:
    nodes = statements(ast.parse(source))
    return [node for node in nodes if isinstance(node, (ast.Import, ast.ImportFrom))]


def imports_of(module: str, sources: Mapping[str, str]) -> Iterator[str]:
    """Yield the modules of `sources` that `module` imports."""
    is_package = any(name.startswith(f"{module}.") for name in sources)
    package = module if is_package else module.rpartition(".")[0]
    for node in import_statements(sources[module]):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        else:
            base = resolve_name("." * node.level + (node.module or ""), package)
            submodules = [f"{base}.{alias.name}" for alias in node.names]
            names = [name if name in sources else base for name in submodules]
        yield from (name for name in names if name in sources)


def find_cycles(sources: Mapping[str, str]) -> set[frozenset[str]]:
    """Return each group of modules that can all reach each other through imports."""
    imports = {module: set(imports_of(module, sources)) for module in sources}
    reachable: dict[str, set[str]] = {}
    for module in sources:
        seen = reachable[module] = set()
        pending = [module]
        while pending:
            new = imports[pending.pop()] - seen
            seen |= new
            pending += new
    return {
        frozenset(other for other in seen if module in reachable[other])
        for module, seen in reachable.items()
        if module in seen
    }


def sources_of(package: Path) -> dict[str, str]:
    return {
        ".".join(path.relative_to(package.parent).with_suffix("").parts).removesuffix(
            ".__init__"
        ): path.read_text()
        for path in package.rglob("*.py")
    }


def test_the_test_tools_import_each_other_in_one_direction() -> None:
    sources = {name: text for tool in TOOLS for name, text in sources_of(ROOT / tool).items()}
    rank = {module: TOOLS.index(module.partition(".")[0]) for module in sources}
    assert not [(a, b) for a in sources for b in imports_of(a, sources) if rank[b] > rank[a]]


@pytest.mark.parametrize("package", ["src/petcd", *TOOLS])
def test_a_package_has_no_import_cycles(package: str) -> None:
    sources = sources_of(ROOT / package)
    found = {
        " ".join(sorted(module.removeprefix("petcd.") for module in cycle))
        for cycle in find_cycles(sources)
    }
    assert not found, "these modules import each other:\n" + "\n".join(sorted(found))


@pytest.mark.parametrize(
    "source",
    [
        "import p.a",
        "from p import a",
        "from p.a import name",
        "from . import a",
        "from .a import name",
        "if TYPE_CHECKING:\n    from p.a import Name",
        "def f():\n    import p.a",
        "try: pass\nexcept E: import p.a",
        "try: pass\nfinally: import p.a",
        "if x: pass\nelse: import p.a",
        "match x:\n    case 1: import p.a",
    ],
)
def test_every_kind_of_import_can_close_a_cycle(source: str) -> None:
    sources = {"p": "", "p.a": "import p.b", "p.b": "import p.c", "p.c": source, "p.d": source}
    assert find_cycles(sources) == {frozenset({"p.a", "p.b", "p.c"})}


def test_a_package_is_in_a_cycle_only_if_a_submodule_imports_a_name_from_it() -> None:
    sources = {"p": "from .a import name", "p.a": "from p import b", "p.b": "import os"}
    assert find_cycles(sources) == set()
    assert find_cycles(sources | {"p.b": "from p import name"}) == {frozenset(sources)}
