"""Finds constructs that cause hangs or memory leaks, and that ruff and mypy accept."""

import ast
import re
from pathlib import Path

from petcd.tools.compiling.hot_modules import hot_paths
from tests.support.harness.syntax_trees import statements

ROOT = Path(__file__).resolve().parents[2]


def test_compiled_modules_have_no_lazy_imports() -> None:
    """mypyc imports them eagerly, without a warning. Use `if TYPE_CHECKING:` for annotations."""
    paths = hot_paths(str(ROOT / "src" / "petcd"))
    assert not [path for path in paths if re.search(r"(?m)^lazy ", Path(path).read_text())]


def test_compiled_modules_have_no_nested_functions() -> None:
    """mypyc turns a nested `def` into a reference cycle that holds the enclosing variables. Use a
    lambda or `functools.partial` instead."""
    found = [
        f"{path}:{inner.lineno}"
        for path in hot_paths(str(ROOT / "src" / "petcd"))
        for outer in statements(ast.parse(Path(path).read_text()))
        if isinstance(outer, ast.FunctionDef)
        for inner in statements(outer)
        if isinstance(inner, ast.FunctionDef)
    ]
    assert not found


def test_compiled_modules_name_themselves_in_their_log_lines() -> None:
    """A compiled function has no stack frame, so the logger would name one of its callers."""
    for path in hot_paths(str(ROOT / "src" / "petcd")):
        source = Path(path).read_text()
        lines = re.findall(r"log\.(?:debug|info|warn|error|fatal)\b.*", source)
        assert len(lines) == source.count("caller=__name__"), path


def test_compiled_modules_do_not_rely_on_lazy_generator_expressions() -> None:
    """mypyc builds a list from a generator expression, except in `any`, `all` and `next`. Use a
    generator function unless the consumer reads every item."""
    consumers = re.compile(
        r"any|all|next|sum|min|max|sorted|tuple|list|set|frozenset|dict|.*\.(join|extend|update)"
    )
    found = [
        f"{path}:{child.lineno}"
        for path in hot_paths(str(ROOT / "src" / "petcd"))
        for node in ast.walk(ast.parse(Path(path).read_text()))
        for child in ast.iter_child_nodes(node)
        if isinstance(child, ast.GeneratorExp)
        and not isinstance(node, ast.Starred | ast.comprehension)
        and not (isinstance(node, ast.Call) and consumers.fullmatch(ast.unparse(node.func)))
    ]
    assert not found
