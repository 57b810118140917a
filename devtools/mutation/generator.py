"""Generates the mutants of the safety-critical modules, and samples them.

A mutant negates a condition, changes a comparison or drops a statement in a function. Logging,
assertions and docstrings are not mutated. The first assignment of a variable, the assignments in
`__init__` and a final `return` are never dropped, because nearly any test would catch that.

An ID depends on the file, the function and the mutated code, but not on line numbers. A sample is
the mutants with the lowest hashes of seed and ID, so an unrelated change barely alters it.
"""

import ast
import copy
import hashlib
import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from devtools.mutation.mutant import Mutant
from sim.safety_critical import SAFETY_CRITICAL

PACKAGES = ("core/", "server/cycle/", "server/start/")
TARGETS = [pattern for pattern in SAFETY_CRITICAL if pattern.startswith(PACKAGES)]
OPERATOR_PAIRS: dict[type[ast.cmpop], type[ast.cmpop]] = {
    ast.Lt: ast.LtE,
    ast.Gt: ast.GtE,
    ast.Eq: ast.NotEq,
    ast.Is: ast.IsNot,
    ast.In: ast.NotIn,
}
CHANGED_OPERATOR = OPERATOR_PAIRS | {new: old for old, new in OPERATOR_PAIRS.items()}
ORDERINGS = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)
# `broken` is Raft's assertion.
DIAGNOSTIC_CALL = re.compile(r"^broken$|(log|logger)\.(debug|info|warn|warning|error)$")
LOG_FORMATTERS = ("_describe_change", "describe_vote", "_prototext", "_why_not_stable")
Function = ast.FunctionDef | ast.AsyncFunctionDef


class Site(NamedTuple):
    """A generated mutant: `replacement` takes the place of `node` in the file `path`."""

    id: str
    path: str
    kind: str
    node: ast.expr | ast.stmt
    replacement: str

    def name(self) -> str:
        return f"{self.id} {self.path.removeprefix('src/petcd/')}:{self.node.lineno} {self.kind}"

    def lines(self) -> range:
        return range(self.node.lineno, (self.node.end_lineno or 0) + 1)

    def mutant(self, root: Path) -> Mutant:
        lines = (root / self.path).read_bytes().splitlines(keepends=True)  # columns count bytes
        first, last = self.lines()[0] - 1, self.lines()[-1] - 1
        before = lines[first][: self.node.col_offset]
        after = lines[last][self.node.end_col_offset :]
        lines[first : last + 1] = [before, self.replacement.encode(), after]
        return Mutant(self.name(), {self.path: b"".join(lines).decode()})


def target_paths(root: Path) -> list[str]:
    files = (file for pattern in TARGETS for file in root.glob(f"src/petcd/{pattern}"))
    return sorted(str(file.relative_to(root)) for file in files)


def all_sites(root: Path) -> list[Site]:
    return [site for path in target_paths(root) for site in sites(path, (root / path).read_text())]


def equivalent_mutants(root: Path) -> dict[str, str]:
    """Returns the reason for each mutant that cannot change petcd's behavior, by ID."""
    return tomllib.loads((root / "devtools/mutation/equivalent.toml").read_text())


def sample(population: list[Site], count: int, seed: int) -> list[Site]:
    return sorted(population, key=lambda site: digest(f"{seed} {site.id}"))[:count]


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:8]


def sites(path: str, source: str) -> Iterator[Site]:
    """Yields all mutants of one module."""
    lines = source.splitlines()
    seen: Counter[str] = Counter()
    for name, function in functions(ast.parse(source)):
        for kind, node, replacement in mutations(function):
            key = f"{path} {name} {kind} {lines[node.lineno - 1].strip()}"
            seen[key] += 1
            yield Site(digest(f"{key} {seen[key]}"), path, kind, node, replacement)


def functions(scope: ast.Module | ast.ClassDef, prefix: str = "") -> Iterator[tuple[str, Function]]:
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            yield from functions(node, f"{prefix}{node.name}.")
        elif isinstance(node, Function) and node.name not in LOG_FORMATTERS:
            yield prefix + node.name, node


def mutations(function: Function) -> Iterator[tuple[str, ast.expr | ast.stmt, str]]:
    bound: set[str] = set()
    for node in walk(function):
        for test in conditions(node):
            if not is_negated_by_its_operator(test):
                yield "negated condition", test, f"not ({ast.unparse(test)})"
        if isinstance(node, ast.Compare):
            for position, operator in enumerate(node.ops):
                changed = copy.deepcopy(node)
                changed.ops[position] = CHANGED_OPERATOR[type(operator)]()
                yield "changed comparison", node, ast.unparse(changed)
        elif isinstance(node, ast.stmt) and can_drop(node, function, bound):
            yield "dropped statement", node, "pass"
        elif isinstance(node, ast.arg):
            bound.add(node.arg)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            bound.add(node.id)


def walk(parent: ast.AST) -> Iterator[ast.AST]:
    """Yields the nodes that may be mutated, in source order."""
    for node in ast.iter_child_nodes(parent):
        if not is_diagnostic(node):
            yield node
            yield from walk(node)


def is_diagnostic(node: ast.AST) -> bool:
    """Returns whether `node` only asserts, logs or formats a message."""
    if isinstance(node, ast.If):
        only_logs = "logger.level" in ast.unparse(node.test) or all(map(is_diagnostic, node.body))
        return only_logs and all(map(is_diagnostic, node.orelse))
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
        return bool(DIAGNOSTIC_CALL.search(ast.unparse(node.value.func)))
    return isinstance(node, ast.Assert | ast.JoinedStr)


def conditions(node: ast.AST) -> list[ast.expr]:
    if isinstance(node, ast.If | ast.IfExp | ast.While):
        return [] if isinstance(node.test, ast.Constant) else [node.test]
    return node.ifs if isinstance(node, ast.comprehension) else []


def is_negated_by_its_operator(test: ast.expr) -> bool:
    """Returns whether the changed comparison is already the negation, as it is for `a == b`."""
    is_simple = isinstance(test, ast.Compare) and len(test.ops) == 1
    return is_simple and not any(isinstance(each, ORDERINGS) for each in ast.iter_child_nodes(test))


def can_drop(node: ast.stmt, function: Function, bound: set[str]) -> bool:
    """`bound` has the local variables that earlier statements assign."""
    if isinstance(node, ast.Assign):
        names = (name for target in node.targets for name in ast.walk(target))
        is_new = any(isinstance(name, ast.Name) and name.id not in bound for name in names)
        return not is_new and function.name != "__init__"
    if isinstance(node, ast.Expr):
        # Without `super()`, a method has another closure, which code_swap.py cannot replace.
        return not isinstance(node.value, ast.Constant) and "super()" not in ast.unparse(node)
    if isinstance(node, ast.Return):
        return node is not function.body[-1]
    return isinstance(node, ast.AugAssign | ast.Delete | ast.Raise | ast.Break | ast.Continue)
