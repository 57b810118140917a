"""Size limits: functions of up to 70 lines, files of up to 600, and keyword-only arguments.

A docstring counts as one line, so that the limits never argue against documenting a parameter.
An exception is listed in an allowance with its length, which may shrink but never grow.
"""

import ast
from itertools import pairwise
from pathlib import Path

import pytest

from petcd.tools.compiling.hot_modules import hot_paths

ROOT = Path(__file__).resolve().parents[2]
FUNCTION_LINES_MAX = 70
FILE_LINES_MAX = 600
COUNTED = ("src", "bench", "sim", "faults", "testkit", "package", "tools", "devtools", "tests")

ALLOWED_FILES: dict[str, int] = {}
ALLOWED_FUNCTIONS: dict[str, int] = {}

POSITIONAL_MAX = 4
# Made for each request, entry or connection, where a keyword costs time.
POSITIONAL_RECORDS = {
    "api/v2/keys_request.py": "KeysRequest",
    "client/endpoint.py": "Endpoint",
    "client/v2/exchange.py": "Request",
    "client/watch_session.py": "WatchUpdate",
    "core/lease/lessor.py": "_Lease",
    "core/member/v2/nodes.py": "Node",
    "core/member/v2/notes.py": "Note",
    "core/member/v2/watch.py": "V2Watch",
    "core/mvcc/hashing.py": "HashJob HashKV",
    "core/mvcc/range.py": "RangeResult _Reader",
    "core/mvcc/revision.py": "Change",
    "core/mvcc/store.py": "DeleteOutcome",
    "core/mvcc/watch_groups.py": "Watcher",
    "core/mvcc/watch_ranges.py": "_Node",
    "server/peers/rafthttp/messages.py": "Route",
    "server/peers/rafthttp/streams.py": "AppendReader MessageReader",
    "proxy/remotes.py": "Remote",
    "core/raft/inflights.py": "Inflights",
    "core/raft/progress.py": "Progress",
    "core/raft/quorum.py": "JointVoters",
    "core/raft/ready.py": "Ready",
    "core/raft/status.py": "Status",
    "core/raft/tracker.py": "GroupConfig Tracker",
    "core/raft/types.py": "ConfChange ConfChangeSingle ConfState Entry HardState Message "
    "SnapshotMetadata SoftState",
    "base/scheduler.py": "Task",
    "server/start/etcd_v2_tree.py": "Node",
    "storage/snapshots/store.py": "Export",
    "storage/wal/record.py": "SnapshotRecord",
    "storage/wal/segment.py": "Segment",
    "transport/http2/call.py": "Call",
    "transport/http.py": "HttpRequest",
    "transport/http1/body.py": "BodyReader",
    "transport/http1/head.py": "RequestLine",
    "transport/http2/request_headers.py": "Rejection",
}
# Rows of tables and the like, which read better without a word before each column.
POSITIONAL_ROWS = {
    "cli/framework/commands.py": "Command Entry Group",
    "cli/ctl/check.py": "RandomPut",
    "cli/ctl/console.py": "Console",
    "cli/ctl/printers.py": "Health",
    "cli/framework/flags.py": "Flag",
    "cli/framework/help_text.py": "Versions",
}


def counted_files() -> list[Path]:
    files = [path for folder in COUNTED for path in (ROOT / folder).rglob("*.py")]
    return sorted([*files, ROOT / "dev"])


def docstring_lines(tree: ast.AST) -> int:
    """The number of docstring lines in `tree`, not counting the first line of each docstring."""
    return sum(
        node.end_lineno - node.lineno
        for node in ast.walk(tree)
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    )


def file_lines(source: str) -> int:
    return source.count("\n") - docstring_lines(ast.parse(source))


def long_functions(source: str, where: str) -> dict[str, int]:
    """Functions over the limit as `file:name` -> lines."""
    found = {}
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            assert node.end_lineno is not None
            lines = node.end_lineno - node.lineno + 1
            if lines > FUNCTION_LINES_MAX:
                lines -= docstring_lines(node)
            if lines > FUNCTION_LINES_MAX:
                found[f"{where}:{node.name}"] = lines
    return found


def over_the_allowance(found: dict[str, int], allowed: dict[str, int]) -> list[str]:
    grown = [f"{name}: {n} lines" for name, n in found.items() if n > allowed.get(name, 0)]
    shrunk = [
        f"{name} may be {allowed[name]} lines and has {found.get(name, 'few')}: lower the allowance"
        for name in allowed
        if found.get(name, 0) < allowed[name]
    ]
    return grown + shrunk


def test_no_function_is_longer_than_70_lines() -> None:
    found: dict[str, int] = {}
    for path in counted_files():
        found |= long_functions(path.read_text(), str(path.relative_to(ROOT)))
    faults = over_the_allowance(found, ALLOWED_FUNCTIONS)
    assert not faults, "\n" + "\n".join(faults)


def test_no_file_is_longer_than_600_lines() -> None:
    long = (path for path in counted_files() if path.read_text().count("\n") > FILE_LINES_MAX)
    lines = {str(path.relative_to(ROOT)): file_lines(path.read_text()) for path in long}
    found = {name: count for name, count in lines.items() if count > FILE_LINES_MAX}
    faults = over_the_allowance(found, ALLOWED_FILES)
    assert not faults, "\n" + "\n".join(faults)


def test_no_wait_swallows_a_cancel() -> None:
    """`asyncio.wait_for` of Python 3.11 does, when the result comes at the same time; what was
    cancelled then goes on for ever. `async with asyncio.timeout(...)` does not."""
    shipped = [path for path in counted_files() if "tests" not in path.relative_to(ROOT).parts]
    found = [str(path) for path in shipped if "asyncio.wait_for(" in path.read_text()]
    assert not found


@pytest.mark.parametrize("lines", [FUNCTION_LINES_MAX, FUNCTION_LINES_MAX + 1])
def test_a_function_over_the_limit_is_caught(lines: int) -> None:
    source = "def f() -> None:\n" + "    pass\n" * (lines - 1)
    assert bool(long_functions(source, "x.py")) == (lines > FUNCTION_LINES_MAX)


def test_a_docstring_counts_as_one_line() -> None:
    assert file_lines('def f():\n    """One.\n\n    Two.\n    """\n    pass\n') == 3


def test_the_allowance_may_shrink_and_never_grow() -> None:
    assert over_the_allowance({"a": 80}, {"a": 80}) == []
    assert over_the_allowance({"a": 81}, {"a": 80}) == ["a: 81 lines"]
    assert "lower the allowance" in over_the_allowance({"a": 75}, {"a": 80})[0]
    assert "lower the allowance" in over_the_allowance({}, {"a": 80})[0]


def mixed_up_arguments(source: str) -> set[str]:
    """Classes whose constructor takes arguments by place that can be taken for each other.

    Errors are left alone: they are raised in one place each, and read by their fields.
    """
    found = set()
    for owner in ast.walk(ast.parse(source)):
        if not isinstance(owner, ast.ClassDef) or is_error(owner):
            continue
        for function in owner.body:
            if isinstance(function, ast.FunctionDef) and function.name == "__init__":
                taken = [*function.args.posonlyargs, *function.args.args][1:]
                types = [ast.unparse(each.annotation) for each in taken if each.annotation]
                if len(taken) > POSITIONAL_MAX or any(a == b for a, b in pairwise(types)):
                    found.add(owner.name)
    return found


def is_error(owner: ast.ClassDef) -> bool:
    ends = ("Error", "Exception", "Corrupt", "Failure", "Rejected", "Refused")
    return any(ast.unparse(base).endswith(ends) for base in owner.bases)


def test_what_can_be_mixed_up_is_named() -> None:
    """Whoever gives a class keyword-only arguments takes its name out of the allowance. Drop-ins
    take what the libraries take that they stand in for."""
    found, allowed = set(), set()
    for path in (ROOT / "src/petcd").rglob("*.py"):
        where = str(path.relative_to(ROOT / "src/petcd"))
        if where.startswith("compat/"):
            continue
        found |= {f"{where}:{name}" for name in mixed_up_arguments(path.read_text())}
    for where, names in [*POSITIONAL_RECORDS.items(), *POSITIONAL_ROWS.items()]:
        allowed |= {f"{where}:{name}" for name in names.split()}
    assert not found - allowed, f"make these arguments keyword-only: {sorted(found - allowed)}"
    assert not allowed - found, f"take these out of the allowance: {sorted(allowed - found)}"


@pytest.mark.parametrize(
    ("arguments", "is_caught"),
    [
        ("a: int, b: str, c: int, d: str", False),
        ("a: int, b: str, c: int, d: str, e: int", True),
        ("a: int, b: int", True),
        ("a: int, *, b: int, c: int, d: int, e: int", False),
    ],
)
def test_arguments_that_can_be_mixed_up_are_caught(arguments: str, is_caught: bool) -> None:
    source = f"class A:\n    def __init__(self, {arguments}) -> None: ..."
    assert bool(mixed_up_arguments(source)) == is_caught
    assert not mixed_up_arguments(source.replace("A:", "A(ValueError):"))


def test_compiled_modules_have_no_nested_functions() -> None:
    """mypyc turns a nested `def` into a reference cycle that holds the enclosing variables. Use a
    lambda or `functools.partial` instead."""
    found = [
        f"{path}:{inner.lineno}"
        for path in hot_paths(str(ROOT / "src" / "petcd"))
        for outer in ast.walk(ast.parse(Path(path).read_text()))
        if isinstance(outer, ast.FunctionDef)
        for inner in ast.walk(outer)
        if isinstance(inner, ast.FunctionDef) and inner is not outer
    ]
    assert not found
