"""The Markdown tables of `./dev bench loads`."""

from math import inf
from pathlib import Path

from bench.loads.estimates import ROUNDS_MIN, STABLE_ERROR, estimate
from bench.loads.setups import LOADS, SETUPS, Figures, floor_s
from bench.report import machine
from testkit.results import write_between_marks

Rounds = list[Figures]
Rows = dict[str, list[Rounds]]  # by load: petcd's rounds, etcd's, and those of earlier releases
README_SETUP = "production"  # the recommended setup, and the only one with figures in the docs
README_LOADS = ("one-put", "puts", "gets", "locks", "lists")
USEFUL_ERROR = 0.5  # A ratio with a wider interval, relative to its value, says nothing.
INTERVAL_NOTE = "± is the 95% confidence interval of a ratio. An interval that includes 1 is a tie."
METHOD_NOTE = (
    "Each figure is the geometric mean of two-second rounds, in which the servers take turns. "
    "It is rounded to the first digit of its confidence interval. By default, a load runs at least "
    f"{ROUNDS_MIN} rounds, until its ratio is within ±{STABLE_ERROR:.0%} or its time limit is "
    f"reached. {INTERVAL_NOTE} A dash replaces a ratio with an interval above ±{USEFUL_ERROR:.0%}."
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
    """Format the mean ratio, or a dash if it is too uncertain. A single round has no interval."""
    if not ratios:
        return "-"
    mean = estimate(ratios)
    return "-" if USEFUL_ERROR * mean.value < mean.error < inf else mean.ratio_text()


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


def summary(rows: Rows, peer: str) -> str:
    """Format the throughputs of `README_LOADS`, and their ratio."""
    lines = [_line(["Load", "petcd", peer, "Ratio"]), _line(["---", *["---:"] * 3])]
    for name in README_LOADS:
        rates = [f"{_rate(rounds)}/s" for rounds in rows[name][:2]]
        lines.append(_line([LOADS[name].title, *rates, _ratio(main_ratios(name, rows[name]))]))
    return "\n".join([*lines, "", INTERVAL_NOTE])


def write_pages(root: Path, others: list[str], rows: Rows, flags: str) -> None:
    """Write the table to performance.md, the summary to the README, and the capacity to sizing.md.

    `rows` has the results of `README_SETUP`, and `others` the names of the compared servers.
    """
    about = machine(others[0])
    conditions = "{processor}, Python {python}, {build}, {when}".format_map(about)
    command = f"./dev bench loads {flags} --readme"
    table = [heading(README_SETUP, others), *(row(README_SETUP, *each) for each in rows.items())]
    parts = [f"Measured with `{command}` ({conditions}).", METHOD_NOTE, "\n".join(table)]
    write_between_marks(root / "docs/reference/performance.md", "\n\n".join(parts), "loads")
    write_between_marks(root / "README.md", summary(rows, others[0]), "loads")
    write_between_marks(root / "docs/operating/sizing.md", capacity(rows), "capacity")
