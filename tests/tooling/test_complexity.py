"""No function in src/ joins the list of those that are too complex to review at a glance.

Complexity is one plus a function's branches, loops, conditional expressions and boolean operators.
"""

import ast
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[2] / "src" / "petcd"
COMPLEXITY_MAX = 20
TOLERATED = {
    "base/go_text/json_syntax.py:scan_steps",
    "client/aio/recipes/writer.py:Writer._write_with_retries",
    "client/blocking/recipes/writer.py:Writer._write_with_retries",
    "core/cluster/startup.py:decide_bootstrap",
    "core/mvcc/range.py:_Reader.steps",
    "core/mvcc/txn_plan.py:Planner.check",
    "server/start/repair_donors.py:find_donors",
    "server/tracing/variables.py:read_variables",
    "storage/backup/moments.py:_read",
    "transport/http2/server.py:Http2ServerEngine._fast_frames",
}
BRANCHES = (ast.If, ast.IfExp, ast.For, ast.AsyncFor, ast.While, ast.ExceptHandler, ast.match_case)


def branches(node: ast.AST) -> int:
    if isinstance(node, ast.BoolOp):
        return len(node.values) - 1
    if isinstance(node, ast.comprehension):
        return 1 + len(node.ifs)
    return int(isinstance(node, BRANCHES))


def complexities(parent: ast.AST, prefix: str = "") -> Iterator[tuple[str, int]]:
    """Yield each function's qualified name and complexity, which includes its nested functions."""
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield prefix + node.name, 1 + sum(map(branches, ast.walk(node)))
        elif isinstance(node, ast.ClassDef):
            yield from complexities(node, f"{prefix}{node.name}.")
        else:
            yield from complexities(node, prefix)


def test_only_the_listed_functions_are_too_complex() -> None:
    found = {
        f"{path.relative_to(PACKAGE)}:{name}": complexity
        for path in PACKAGE.rglob("*.py")
        for name, complexity in complexities(ast.parse(path.read_bytes()))
        if complexity > COMPLEXITY_MAX
    }
    new = {name: complexity for name, complexity in found.items() if name not in TOLERATED}
    assert not new, f"split these functions: {new}"
    assert not TOLERATED - found.keys(), "remove the simplified functions from TOLERATED"


def test_branches_loops_and_boolean_operators_count() -> None:
    source = """
class Outer:
    def method(self):
        while a and b and c:
            if d:
                return [e if f else g for e in h if e]
"""
    assert list(complexities(ast.parse(source))) == [("Outer.method", 8)]
