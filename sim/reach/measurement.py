"""Records branch coverage in each process of a campaign, and merges the results."""

import json
from collections.abc import Iterable, Iterator
from functools import cache
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

from coverage import Coverage

import petcd
from sim.campaign import Run, execute
from sim.outcome import Outcome
from sim.reach.places import Missing
from sim.safety_critical import SAFETY_CRITICAL

PACKAGE = Path(petcd.__file__).resolve().parent
DATA_FILE = Path(__file__).resolve().parents[2] / ".cache" / "reach" / "coverage"
SLOWDOWN = 10.0  # an upper bound for the cost of tracing before Python 3.14
Arcs = dict[str, list[tuple[int, int]]]


def modules() -> dict[str, Path]:
    """Return the safety-critical files by their path within the package."""
    paths = sorted(path for pattern in SAFETY_CRITICAL for path in PACKAGE.glob(pattern))
    return {str(path.relative_to(PACKAGE)): path for path in paths}


def is_compiled() -> bool:
    """Return whether a safety-critical module is compiled, and so cannot be traced."""
    paths = modules().values()
    return any(path.with_suffix(suffix).exists() for path in paths for suffix in EXTENSION_SUFFIXES)


def _coverage(data_file: Path | None) -> Coverage:
    include = [str(path) for path in modules().values()]
    coverage = Coverage(data_file, branch=True, config_file=False, include=include)
    coverage.set_option("run:disable_warnings", ["no-data-collected"])
    coverage.clear_exclude()  # only the rules in `places` exclude code
    return coverage


@cache
def _tracer() -> Coverage:
    return _coverage(None)


def execute_traced(run: Run) -> tuple[Outcome, Arcs]:
    """Execute one run. Also return the jumps between lines that this process has made so far."""
    with _tracer().collect():
        outcome = execute(run, slowdown=SLOWDOWN)
    data = _tracer().get_data()
    return outcome, {path: data.arcs(path) or [] for path in data.measured_files()}


def record(results: Iterable[tuple[Outcome, Arcs]]) -> Iterator[Outcome]:
    """Yield the outcomes, and replace `DATA_FILE` with the coverage of their runs."""
    data = _coverage(DATA_FILE).get_data()
    data.erase()
    seen: dict[str, set[tuple[int, int]]] = {str(path): set() for path in modules().values()}
    data.add_arcs(seen)
    data.touch_files(seen)
    for outcome, arcs in results:
        data.add_arcs({path: set(each) - seen[path] for path, each in arcs.items()})
        for path, each in arcs.items():
            seen[path].update(each)
        yield outcome


def missing_by_module() -> dict[str, Missing]:
    """Return what `DATA_FILE` does not cover."""
    coverage, output = _coverage(DATA_FILE), DATA_FILE.with_suffix(".json")
    coverage.load()
    coverage.json_report(outfile=str(output))
    return {
        str(Path(path).resolve().relative_to(PACKAGE)): Missing(
            set(found["missing_lines"]), {tuple(arc) for arc in found["missing_branches"]}
        )
        for path, found in json.loads(output.read_text(encoding="utf-8"))["files"].items()
    }
