"""Runs draw the bounds of the data path, also in compiled modules, or a list says why not."""

import ast
import tomllib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cache
from importlib import import_module
from pathlib import Path

import pytest

from petcd.base import steps
from petcd.core.raft import replica
from sim import bursts
from sim.bounds import BOUNDS, TINY_VALUES, applied_bounds, draw_bounds, pins_of
from sim.campaign import Run, execute
from sim.campaign_report import failure_lines
from sim.options import Options
from sim.simulation import Simulation

ROOT = Path(__file__).resolve().parents[3]
PACKAGE = ROOT / "src" / "petcd"
DATA_PATH = (
    *("base/steps.py", "core/**/*.py", "storage/wal/*.py", "server/*.py", "server/cycle/*.py"),
    *("server/durability/*.py", "server/peers/**/*.py", "server/snapshots/*.py"),
    *("server/start/opening.py", "storage/snapshots/*.py"),
)
VARIED = {
    f"{module}.{name}"
    for module, names in TINY_VALUES.items()
    for name in names
    if module != "settings"
}


def module_of(path: Path) -> str:
    return ".".join(path.relative_to(PACKAGE).with_suffix("").parts).removesuffix(".__init__")


@cache
def constants() -> dict[str, ast.stmt]:
    """The assignments of numbers to the module constants of the data path."""
    found: dict[str, ast.stmt] = {}
    for path in (path for pattern in DATA_PATH for path in PACKAGE.glob(pattern)):
        values = vars(import_module(f"petcd.{module_of(path)}"))
        for statement in ast.parse(path.read_text()).body:
            if isinstance(statement, ast.Assign | ast.AnnAssign):
                for name in ast.walk(statement):
                    is_target = isinstance(name, ast.Name) and isinstance(name.ctx, ast.Store)
                    if is_target and type(values.get(name.id)) in (int, float):
                        found[f"{module_of(path)}.{name.id}"] = statement
    return found


def executed_on_import(node: ast.AST) -> Iterator[ast.AST]:
    yield node
    is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
    for child in [node.args] if is_function else ast.iter_child_nodes(node):
        yield from executed_on_import(child)


def test_each_constant_of_the_data_path_is_varied_or_listed_with_a_reason() -> None:
    groups = tomllib.loads((ROOT / "sim" / "fixed_bounds.toml").read_text())["fixed"]
    assert all(group["reason"] for group in groups)
    patterns = [pattern for group in groups for pattern in group["names"]]
    fixed = constants().keys() - VARIED
    matches = {each: {name for name in fixed if fnmatchcase(name, each)} for each in patterns}
    assert sorted(fixed.difference(*matches.values())) == [], "neither varied nor listed"
    assert [pattern for pattern, names in matches.items() if not names] == [], "stale"


def test_no_varied_bound_is_final_which_mypyc_would_inline() -> None:
    assert [name for name in VARIED if not isinstance(constants()[name], ast.Assign)] == []


def test_no_module_copies_a_varied_bound_on_import() -> None:
    names, copies = {name.rpartition(".")[2] for name in VARIED}, []
    for path in PACKAGE.rglob("*.py"):
        text = path.read_text()
        if not any(name in text for name in names):
            continue
        for node in executed_on_import(ast.parse(text)):
            if isinstance(node, ast.ImportFrom):
                module = (node.module or "").removeprefix("petcd.")
                read = {f"{module}.{alias.name}" for alias in node.names} & VARIED
            elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
                read = {f"{module_of(path)}.{node.id}"} & VARIED
            else:
                read = {ast.unparse(node)} & BOUNDS.keys() if type(node) is ast.Attribute else set()
            copies += [f"{module_of(path)} copies {name}" for name in read]
    assert copies == []


def test_seeds_range_from_all_production_to_mostly_tiny() -> None:
    counts = [pins_of(draw_bounds(Options(seed))).count("=") for seed in range(1, 31)]
    assert min(counts) == pins_of(draw_bounds(Options(bounds="production"))).count("=")
    assert max(counts) > 0.8 * len(BOUNDS)


def test_the_options_override_the_pins_of_a_suite_and_change_no_other_bound() -> None:
    needs = "snapshot_count=7,steps.STEP_ROWS=5"
    drawn = draw_bounds(Options(3, bounds="steps.STEP_ROWS=production"), needs)
    assert drawn == draw_bounds(Options(3)) | {"snapshot_count": 7, "steps.STEP_ROWS": 200}
    assert draw_bounds(Options(4, bounds=pins_of(drawn))) == drawn


@pytest.mark.parametrize("pins", ["STEP_ROWS=1", "snapshot_count", "snapshot_count=-1", "small"])
def test_an_invalid_pin_is_rejected(pins: str) -> None:
    with pytest.raises(ValueError, match="bound"):
        draw_bounds(Options(bounds=pins))


def test_members_get_the_bounds_only_within_the_context() -> None:
    pins = "steps.STEP_ITEMS=3,snapshot_count=7,replica.INFLIGHT_MESSAGES_MAX=2"
    options = Options(members=1, features="none", bounds=pins)
    with applied_bounds(options):
        sim = Simulation(options)
        sim.slots[0].start()
        sim.schedule.run(1.0)
        assert replica.INFLIGHT_MESSAGES_MAX == 2
    (member,) = sim.members()
    assert (member.entries_per_step, sim.slots[0].config.snapshot_count) == (3, 7)
    assert (steps.STEP_ITEMS, replica.INFLIGHT_MESSAGES_MAX) == (1024, 512)


@pytest.mark.parametrize(("suite", "owner"), [("cluster", Simulation), ("bursts", bursts.Bursts)])
def test_a_failure_shows_its_bounds(suite: str, owner: type, monkeypatch) -> None:
    monkeypatch.setattr(owner, "run", lambda _: 1 / 0)
    outcome = execute(Run(suite, Options(bounds="production,snapshot_count=7")))
    assert any("bounds: production,snapshot_count=7," in line for line in failure_lines(outcome))
