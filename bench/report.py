"""From figures to a table, to JSON, and to the pages that show them."""

import json
import os
import platform
import time
from pathlib import Path
from typing import NamedTuple

from bench.disturbance import TOLERABLE
from bench.h2load import median
from bench.measures import BY_NAME, MEASURES, Better, Bound, Measure, Unit, compared_value, verdict
from testkit.etcd_releases import pinned_version, serves_v2
from testkit.results import write_between_marks

# The headings of performance.md, by the name of the first measure under each heading.
SECTIONS = {
    "put-1x1": "Single key, single member",
    "client-put": "Python library",
    "watch-events": "Watches",
    "kubernetes-writes": "Kubernetes",
    "load-keys": "One million keys",
    "long-1k-put": "Large values",
    "v2-get": "v2 API and JSON gateway",
    "ctl-get": "Command line",
    "login-idle-p99": "Authentication",
    "perf-s-writes": "etcdctl check perf",
}

Runs = dict[str, dict[str, list[float]]]  # measure -> server -> one figure a round


class Report(NamedTuple):
    """All that one bench run found out."""

    command: str
    machine: dict[str, str]
    disk: dict[str, float]
    runs: Runs
    failures: list[str]
    disturbed: list[tuple[str, str, float]]  # round, server, CPU of others as a share of a core


def machine(etcd_version: str) -> dict[str, str]:
    model = "unknown processor"
    try:
        lines = Path("/proc/cpuinfo").read_text().splitlines()
        model = next(line.split(": ", 1)[1] for line in lines if line.startswith("model name"))
    except OSError, StopIteration:
        pass
    has_profile = os.environ.get("PETCD_COMPILE") == "profile"
    build = "compiled with a profile, as released" if has_profile else "hot modules compiled"
    return {
        "when": time.strftime("%Y-%m-%d %H:%M"),
        "processor": f"{os.cpu_count()} x {model}",
        "system": f"{platform.system()} {platform.release()}",
        "python": platform.python_version(),
        "etcd": etcd_version,
        "build": build if os.environ.get("PETCD_COMPILED") else "plain Python",
        "load": f"{os.getloadavg()[0]:.1f}",
    }


def middle(runs: Runs, name: str, kind: str) -> float | None:
    values = runs.get(name, {}).get(kind)
    return median(values) if values else None


def shown(value: float | None, unit: Unit) -> str:
    if value is None:
        return "-"
    if unit is Unit.PER_SECOND:
        return f"{value:,.0f}/s"
    if unit is Unit.BYTES:
        return f"{value / 1e6:,.0f} MB"
    if unit is Unit.TIMES:
        return f"{value:.2f}x"
    if value < 0.001:
        return f"{value * 1e6:.1f} us" if value < 0.000_01 else f"{value * 1e6:.0f} us"
    return f"{value * 1e3:.1f} ms" if value < 1 else f"{value:.2f} s"


def wanted(measure: Measure, value: float | None) -> str:
    if value is None:
        return ""
    return shown(value, measure.unit) if measure.bound is Bound.OWN else f"{value:.1f}x"


def row(measure: Measure, runs: Runs) -> tuple[str, ...]:
    petcd, etcd = (middle(runs, measure.name, kind) for kind in ("petcd", "etcd"))
    ratio = petcd / etcd if petcd is not None and etcd else None
    return (
        measure.title,
        shown(petcd, measure.unit),
        shown(etcd, measure.unit),
        "-" if ratio is None else f"{ratio:.2f}x",
        wanted(measure, measure.must),
        wanted(measure, measure.aim),
        verdict(measure, petcd, etcd).value,
    )


def headings(report: Report) -> tuple[str, ...]:
    etcd = f"etcd {report.machine['etcd']}"
    return ("measure", "petcd", etcd, "ratio", "must", "aim", "verdict")


def rows(runs: Runs) -> list[tuple[str, ...]]:
    return [row(measure, runs) for measure in MEASURES if measure.name in runs]


def text(report: Report) -> str:
    table = [headings(report), *rows(report.runs)]
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    widths[0] = -widths[0]  # the names are left-aligned

    def laid_out(line: tuple[str, ...]) -> str:
        cells = zip(line, widths, strict=True)
        return "  ".join(c.ljust(-w) if w < 0 else c.rjust(w) for c, w in cells).rstrip()

    rule = "  ".join("-" * abs(width) for width in widths)
    lines = [laid_out(table[0]), rule, *(laid_out(line) for line in table[1:])]
    lines += ["", about(report), *v2_note(report), *disturbance(report)]
    lines += [f"failed: {failure}" for failure in report.failures]
    return "\n".join(lines)


def v2_note(report: Report) -> list[str]:
    """Names the etcd of the v2 rows, if it is not the etcd in the column heading."""
    if "etcd" not in report.runs.get("v2-get", ()) or serves_v2(report.machine["etcd"]):
        return []
    return [f"The v2 rows compare with etcd {pinned_version('3.5')}, because 3.6 removed that API."]


def disturbance(report: Report) -> list[str]:
    """A line for each round in which others used so much CPU that its figures mislead."""
    return [
        f"disturbed: {name} on {kind}: other programs used {share:.0%} of a core"
        for name, kind, share in report.disturbed
        if share > TOLERABLE
    ]


def about(report: Report) -> str:
    disk = report.disk
    return (
        f"{report.machine['processor']}, {report.machine['system']}, "
        f"Python {report.machine['python']}, petcd: {report.machine['build']}, "
        f"{report.machine['when']}; "
        f"fdatasync of 300 bytes on this disk: median {disk['p50_s'] * 1e3:.2f} ms, "
        f"p99 {disk['p99_s'] * 1e3:.2f} ms; load average before: {report.machine['load']}"
    )


def advantage(measure: Measure, petcd: float | None, etcd: float | None) -> str:
    """Format the factor by which petcd is better than etcd. Below 1, etcd is better."""
    if not petcd or not etcd or measure.unit is Unit.TIMES:
        return "-"
    factor = petcd / etcd if measure.better is Better.MORE else etcd / petcd
    if factor < 0.1:
        return f"1/{1 / factor:,.0f}"
    return f"{factor:.1f}x" if factor < 10 else f"{factor:,.0f}x"


def page_table(report: Report, titles: dict[str, str]) -> str:
    """Format the measures in `titles` for users, without the project's own targets."""
    lines = [
        f"| Measurement | petcd | etcd {report.machine['etcd']} | petcd advantage |",
        "| --- | ---: | ---: | ---: |",
    ]
    for name, title in titles.items():
        measure = BY_NAME[name]
        petcd, etcd = (middle(report.runs, name, kind) for kind in ("petcd", "etcd"))
        values = f"{shown(petcd, measure.unit)} | {shown(etcd, measure.unit)}"
        lines.append(f"| {title} | {values} | {advantage(measure, petcd, etcd)} |")
    return "\n".join(lines)


def markdown(report: Report) -> str:
    """Format the results for performance.md, with one table per section."""
    sections: dict[str, dict[str, str]] = {}
    heading = ""
    for measure in MEASURES:
        heading = SECTIONS.get(measure.name, heading)
        if measure.name in report.runs:
            sections.setdefault(heading, {})[measure.name] = measure.title
    parts = [f"Measured with `{report.command}` ({about(report)}).", *v2_note(report)]
    if disturbed := disturbance(report):
        parts.append("\n".join(f"* {line}" for line in disturbed))
    for heading, titles in sections.items():
        parts += [f"### {heading}", page_table(report, titles)]
    return "\n\n".join(parts)


def write_pages(root: Path, report: Report) -> None:
    """Write the results to performance.md."""
    write_between_marks(root / "docs" / "reference" / "performance.md", markdown(report), "bench")


def write_json(path: Path, report: Report) -> None:
    found = {
        "command": report.command,
        "machine": report.machine,
        "disk": report.disk,
        "measures": {name: figures(BY_NAME[name], report.runs) for name in report.runs},
        "failures": report.failures,
        "disturbed": report.disturbed,
    }
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(found, indent=1) + "\n")


def figures(measure: Measure, runs: Runs) -> dict[str, object]:
    petcd, etcd = (middle(runs, measure.name, kind) for kind in ("petcd", "etcd"))
    return {
        "title": measure.title,
        "unit": "bytes" if measure.unit is Unit.BYTES else measure.unit.value,
        "runs": runs[measure.name],
        "petcd": petcd,
        "etcd": etcd,
        "judged": compared_value(measure, petcd, etcd),
        "must": measure.must,
        "aim": measure.aim,
        "verdict": verdict(measure, petcd, etcd).name.lower(),
    }
