"""The Markdown tables of `./dev bench loads`."""

from pathlib import Path

from bench.loads.estimates import ROUNDS_MIN, STABLE_ERROR, estimate
from bench.loads.setups import LOADS, SETUPS, Figures, floor_s
from bench.report import machine
from testkit.results import write_between_marks

Rounds = list[Figures]
Rows = dict[str, list[Rounds]]  # by load: petcd's rounds, etcd's, and those of earlier releases
README_LOADS = ("one-put", "puts", "gets")
INTERVAL_NOTE = "± is the 95% confidence interval of a ratio. An interval that includes 1 is a tie."
METHOD_NOTE = (
    "Each figure is the geometric mean of two-second rounds, in which the servers take turns. "
    "It is rounded to the first digit of its confidence interval. By default, a load runs at least "
    f"{ROUNDS_MIN} rounds, until its ratio is within ±{STABLE_ERROR:.0%} or its time limit is "
    f"reached. {INTERVAL_NOTE}"
)


def main_ratios(name: str, servers: list[Rounds]) -> list[float]:
    """Return each round's ratio of the throughputs, or of the median latencies of a light load."""
    pairs = zip(*servers[:2], strict=True)
    return [a.median_s / b.median_s if LOADS[name].pause_s else a.rate / b.rate for a, b in pairs]


def _line(cells: list[str]) -> str:
    return f"| {' | '.join(cells)} |"


def _rate(rounds: Rounds) -> str:
    return estimate([each.rate for each in rounds]).text()


def _milliseconds(seconds: list[list[float]]) -> str:
    return " / ".join(estimate([each * 1000 for each in rounds]).text() for rounds in seconds)


def _ratio(ratios: list[float]) -> str:
    return estimate(ratios).ratio_text() if ratios else "-"


def heading(setup: str, others: list[str]) -> str:
    """Format the column titles. `others` names etcd, and then the earlier releases."""
    floor = ["Floor (ms)"] if SETUPS[setup].round_trip_s else []
    titles = ["petcd", *others, "Throughput", *floor, "Median (ms)", "p99 (ms)", "CPU", "Rounds"]
    return _line(["Load", *titles]) + "\n" + _line(["---", *["---:"] * len(titles)])


def row(setup: str, name: str, servers: list[Rounds]) -> str:
    """Format each server's rate and latencies, and petcd's ratios to etcd."""
    load, ratio = LOADS[name], _ratio(main_ratios(name, servers))
    rates = [*(f"{_rate(rounds)}/s" for rounds in servers), ratio]
    cells = [load.title, *(["-"] * len(rates) if load.pause_s else rates)]
    if SETUPS[setup].round_trip_s:
        floors = {floor_s(load, SETUPS[setup], is_leader=not member) for member in load.members}
        cells.append(" or ".join(f"{each * 1000:g}" for each in sorted(floors)))
    medians = _milliseconds([[each.median_s for each in rounds] for rounds in servers])
    cells.append(f"{medians} ({ratio})" if load.pause_s else medians)
    cells.append(_milliseconds([[each.p99_s for each in rounds] for rounds in servers]))
    cpu_ratios = [a.cpu_s / b.cpu_s for a, b in zip(*servers[:2], strict=True) if b.cpu_s]
    return _line([*cells, _ratio(cpu_ratios), str(len(servers[0]))])


def capacity(production: Rows) -> str:
    """Format the throughput of the production setup for the sizing page."""
    puts, gets = (_rate(production[name][0]) for name in ("puts", "gets"))
    return (
        f"Three members with TLS and authentication served about **{puts} puts or {gets} gets per "
        "second** to 100 connections. The members and the clients shared one machine."
    )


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
        cells = [f"{_rate(pair[0])}/s ({_ratio(main_ratios(name, pair))})" for pair in pairs]
        lines.append(_line([LOADS[name].title, *cells]))
    return "\n".join([*lines, "", INTERVAL_NOTE])


def write_pages(
    root: Path, others: dict[str, list[str]], results: dict[str, Rows], flags: str
) -> None:
    """Write the tables to performance.md, the summary to the README, and the capacity to sizing.md.

    `others` has the names of the compared servers for each setup.
    """
    about = machine(next(iter(others.values()))[0])
    conditions = ", ".join(about[field] for field in ("processor", "build", "when"))
    parts = [f"Measured with `./dev bench loads {flags} --readme` ({conditions}).", METHOD_NOTE]
    for setup, rows in results.items():
        lines = [heading(setup, others[setup]), *(row(setup, *each) for each in rows.items())]
        parts += [f"### {SETUPS[setup].title}", "\n".join(lines)]
    write_between_marks(root / "docs/reference/performance.md", "\n\n".join(parts), "loads")
    write_between_marks(root / "README.md", summary(results), "loads")
    sizing = root / "docs/operating/sizing.md"
    write_between_marks(sizing, capacity(results["production"]), "capacity")
