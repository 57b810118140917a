"""Replaces the code of imported functions, so that a mutant needs no new Python process.

This works for mutants that change only the bodies of functions, as every generated mutant does.
"""

import ast
import gc
import inspect
from collections.abc import Iterator
from pathlib import Path
from types import CodeType, FunctionType


def functions_by_file() -> dict[str, list[FunctionType]]:
    """Returns all functions in this process, including those that decorators have wrapped."""
    found: dict[str, list[FunctionType]] = {}
    gc.unfreeze()
    for each in gc.get_objects():
        if type(each) is FunctionType:
            found.setdefault(each.__code__.co_filename, []).append(each)
    gc.freeze()
    return found


def differs_only_in_bodies(original: str, mutated: str) -> bool:
    """Returns whether `swap_code` can turn one version of a module into the other."""

    def outline(source: str) -> str:
        tree = ast.parse(source)
        for node in ast.walk(tree):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                node.body = []
        return ast.dump(tree)

    return outline(original) == outline(mutated)


def swap_code(functions: list[FunctionType], original: str, file: Path) -> None:
    """Gives `functions`, which were compiled from `original`, the code that is now in `file`."""
    old, new = (bodies(compile(text, file, "exec")) for text in (original, file.read_text()))
    codes = {(a.co_qualname, a.co_firstlineno): b for a, b in zip(old, new, strict=True)}
    for function in functions:
        code = function.__code__
        function.__code__ = codes.get((code.co_qualname, code.co_firstlineno), code)


def bodies(scope: CodeType) -> Iterator[CodeType]:
    """Yields the code of the functions and methods of a module or class."""
    for code in scope.co_consts:
        if isinstance(code, CodeType):
            yield from [code] if code.co_flags & inspect.CO_OPTIMIZED else bodies(code)
