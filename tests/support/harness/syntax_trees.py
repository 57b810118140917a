"""Finds statements in Python source code. `ast.walk` also visits every expression, and is slow."""

import ast
from collections.abc import Iterator

BLOCKS = ("body", "handlers", "cases", "orelse", "finalbody")


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the statements, `except` clauses and `case` clauses in `node`, at any depth."""
    for block in BLOCKS:
        for child in getattr(node, block, ()):
            yield child
            yield from statements(child)
