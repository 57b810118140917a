"""Divides a module into places that a run can reach, and names them without line numbers.

A place is a function, an outcome of an `if` or of a loop's condition, an exception handler, or any
other statement. Code that runs on import, logging, `__repr__`, `__str__`, the empty methods of
protocols and failing assertions are not places.
"""

import ast
import re
from collections.abc import Iterator, Sequence, Set
from typing import NamedTuple

_LOG_METHOD = re.compile(r"(log|logger)\.(debug|info|warn|warning|error)$")
_FAILING_ASSERTION = re.compile(r"assert False|broken\(|raise (AssertionError|InvariantBroken)\b")
_Function = ast.FunctionDef | ast.AsyncFunctionDef
_Branching = ast.If | ast.While | ast.For | ast.AsyncFor


class Missing(NamedTuple):
    """The lines of a module that did not run, and the jumps between lines that were not taken."""

    lines: Set[int] = frozenset()
    branches: Set[tuple[int, int]] = frozenset()


class Place(NamedTuple):
    """One place. `key` is the qualified name of its function, followed by any statement text.

    `is_implied` means that an enclosing or preceding unreached place already accounts for it.
    """

    key: str
    line: int
    is_reached: bool
    is_implied: bool = False


def places_of(source: str, missing: Missing) -> Iterator[Place]:
    """Yield all places of a module."""
    for name, function in _functions(ast.parse(source), ""):
        if function.name not in ("__repr__", "__str__"):
            yield from _Walker(name, missing).entered(name, function.lineno, function.body)


def _functions(parent: ast.AST, prefix: str) -> Iterator[tuple[str, _Function]]:
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, _Function):
            yield prefix + node.name, node
        inner = f"{prefix}{node.name}." if isinstance(node, _Function | ast.ClassDef) else prefix
        yield from _functions(node, inner)


def _is_excluded(node: ast.stmt) -> bool:
    match node:
        case ast.Expr(ast.Constant()) | ast.Global() | ast.Nonlocal() | ast.AnnAssign(value=None):
            return True
        case ast.Expr(ast.Call(function)):
            return bool(_LOG_METHOD.search(ast.unparse(function)))
        case ast.If(ast.Compare(left), orelse=[]) if _text(left).endswith("logger.level"):
            return True
        case ast.If() | ast.For():
            return not _included(node.body) and not _included(node.orelse)
    return False


def _fails(block: Sequence[ast.stmt]) -> bool:
    """Return whether a block only prepares and raises an assertion failure."""
    if not block or not all(isinstance(node, ast.Assign | ast.Expr) for node in block[:-1]):
        return False
    last = block[-1]
    return not hasattr(last, "body") and bool(_FAILING_ASSERTION.match(_text(last)))


def _included(block: Sequence[ast.stmt]) -> list[ast.stmt]:
    if _fails(block):
        return []
    return [node for node in block if not _is_excluded(node) and not _fails([node])]


def _text(node: ast.AST) -> str:
    return ast.unparse(node).partition("\n")[0].removesuffix(":")


class _Walker(NamedTuple):
    function: str
    missing: Missing

    def entered(self, key: str, line: int, block: Sequence[ast.stmt]) -> Iterator[Place]:
        """Yield the place at which a block is entered, and the places in the block."""
        if statements := _included(block):
            is_reached = statements[0].lineno not in self.missing.lines
            yield Place(key, line, is_reached)
            yield from self._block(statements, has_gap=not is_reached)

    def _block(self, block: Sequence[ast.stmt], *, has_gap: bool = False) -> Iterator[Place]:
        for node in _included(block):
            is_reached = node.lineno not in self.missing.lines
            yield Place(self._key(node), node.lineno, is_reached, is_implied=has_gap)
            inner = list(self._inside(node))
            yield from inner if is_reached else (Place(p.key, p.line, False, True) for p in inner)
            has_gap = not is_reached or not all(place.is_reached for place in inner)

    def _inside(self, node: ast.stmt) -> Iterator[Place]:
        if isinstance(node, _Branching):
            yield from self._branches(node)
        elif isinstance(node, ast.With | ast.AsyncWith):
            yield from self._block(node.body)
        elif isinstance(node, ast.Try | ast.TryStar):
            yield from self._block([*node.body, *node.orelse, *node.finalbody])
            for handler in node.handlers:
                yield from self.entered(self._key(handler), handler.lineno, handler.body)
        elif isinstance(node, ast.Match):
            for case in node.cases:
                yield from self.entered(self._key(case), case.pattern.lineno, case.body)

    def _branches(self, node: _Branching) -> Iterator[Place]:
        taken, skipped = ("true", "false") if isinstance(node, ast.If) else ("body", "end")
        key, line = self._key(node), node.lineno
        yield from self.entered(f"{key} [{taken}]", line, node.body)
        if node.orelse:
            yield from self.entered(f"{key} [{skipped}]", line, node.orelse)
        else:
            own_lines = range(line, (node.end_lineno or line) + 1)
            targets = (target for source, target in self.missing.branches if source == line)
            yield Place(f"{key} [{skipped}]", line, all(each in own_lines for each in targets))

    def _key(self, node: ast.AST) -> str:
        return f"{self.function}: {_text(node)}"
