"""The Markdown tables of `./dev bench loads`."""

from pathlib import Path

from bench.loads.setups import LOADS, SETUPS, Figures, floor_s
from bench.measures import Unit
from bench.report import machine, shown
from testkit.results import write_between_marks

Rows = dict[str, list[Figures]]  # by load: petcd's figures, etcd's, and those of earlier releases
README_LOADS = ("one-put", "puts", "gets")


def _line(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _milliseconds(seconds: list[float]) -> str:
    return " / ".join(f"{each * 1000:.{int(each < 0.1)}f}" for each in seconds)


def _ratio(ours: float, theirs: float) -> str:
    return f"{ours / theirs:.2f}x" if theirs else "-"


def heading(setup: str, others: list[str]) -> str:
    """Format the column titles. `others` names etcd, and then the earlier releases."""
    floor = ["Floor (ms)"] if SETUPS[setup].round_trip_s else []
    titles = ["petcd", *others, "Throughput", *floor, "Median (ms)", "p99 (ms)", "CPU"]
    return _line(["Load", *titles]) + "\n" + _line(["---", *["---:"] * len(titles)])


def row(setup: str, name: str, figures: list[Figures]) -> str:
    """Format each server's rate and latencies, and petcd's ratios to etcd."""
    load, (ours, etcd, *_) = LOADS[name], figures
    rates = [shown(each.rate, Unit.PER_SECOND) for each in figures] + [_ratio(ours.rate, etcd.rate)]
    cells = [load.title, *(["-"] * len(rates) if load.pause_s else rates)]
    if SETUPS[setup].round_trip_s:
        floors = {floor_s(load, SETUPS[setup], is_leader=not member) for member in load.members}
        cells.append(" or ".join(f"{each * 1000:g}" for each in sorted(floors)))
    cells.append(_milliseconds([each.median_s for each in figures]))
    cells.append(_milliseconds([each.p99_s for each in figures]))
    return _line([*cells, _ratio(ours.cpu_s, etcd.cpu_s)])


def summary(results: dict[str, Rows]) -> str:
    """Format petcd's throughput of `README_LOADS` on three members, and its ratio to etcd's."""
    setups = [name for name in results if SETUPS[name].is_cluster]
    trips_ms = [SETUPS[name].round_trip_s * 1000 for name in setups]
    lines = [
        _line(["Load", *(f"{ms:g} ms round trip" if ms else "Loopback" for ms in trips_ms)]),
        _line(["---", *["---:"] * len(setups)]),
    ]
    for name in README_LOADS:
        pairs = [results[setup][name][:2] for setup in setups]
        cells = [f"{shown(a.rate, Unit.PER_SECOND)} ({_ratio(a.rate, b.rate)})" for a, b in pairs]
        lines.append(_line([LOADS[name].title, *cells]))
    return "\n".join(lines)


def write_pages(
    root: Path, others: dict[str, list[str]], results: dict[str, Rows], flags: str
) -> None:
    """Write all tables to performance.md, and the summary to the README.

    `others` has the names of the compared servers for each setup.
    """
    about = machine(next(iter(others.values()))[0])
    conditions = ", ".join(about[field] for field in ("processor", "build", "when"))
    parts = [f"Measured with `./dev bench loads {flags} --readme` ({conditions})."]
    for setup, rows in results.items():
        lines = [heading(setup, others[setup]), *(row(setup, *each) for each in rows.items())]
        parts += [f"### {SETUPS[setup].title}", "\n".join(lines)]
    write_between_marks(root / "docs/reference/performance.md", "\n\n".join(parts), "loads")
    write_between_marks(root / "README.md", summary(results), "loads")
