"""The table of metrics, with their units and targets, from which every report is generated.

A target applies to petcd's result divided by etcd's result from the same run, or to petcd's own
result for a `Bound.OWN` metric. The target is a minimum for `Better.MORE` and a maximum for
`Better.LESS`.
"""

from enum import Enum
from typing import NamedTuple


class Better(Enum):
    MORE = "more"
    LESS = "less"


class Bound(Enum):
    RATIO = "ratio"
    OWN = "own"


class Unit(Enum):
    """What a figure is counted in, and how it is shown."""

    PER_SECOND = "/s"
    SECONDS = "s"
    BYTES = "MB"
    TIMES = "x"


class Measure(NamedTuple):
    name: str  # as in the JSON file
    title: str
    unit: Unit
    better: Better
    must: float | None = None
    aim: float | None = None
    bound: Bound = Bound.RATIO


class Verdict(Enum):
    AIM = "aim reached"
    MUST = "ok"
    MISSED = "MISSED"
    NONE = ""  # nothing is demanded of it
    UNKNOWN = "?"  # a figure is missing


def rate(name: str, title: str, must: float | None = None, aim: float | None = None) -> Measure:
    return Measure(name, title, Unit.PER_SECOND, Better.MORE, must, aim)


def wait(name: str, title: str, must: float | None = None, aim: float | None = None) -> Measure:
    return Measure(name, title, Unit.SECONDS, Better.LESS, must, aim)


def size(name: str, title: str, must: float | None = None, aim: float | None = None) -> Measure:
    return Measure(name, title, Unit.BYTES, Better.LESS, must, aim)


def stall(name: str, title: str) -> Measure:
    """A measure of how long one request blocks the event loop: at most 50 ms, ideally 5 ms."""
    return Measure(name, title, Unit.SECONDS, Better.LESS, 0.050, 0.005, Bound.OWN)


def start(name: str, title: str) -> Measure:
    """A measure of a command's run time: at most 0.08 s, ideally 0.04 s."""
    return Measure(name, title, Unit.SECONDS, Better.LESS, 0.08, 0.04, Bound.OWN)


def within(name: str, title: str, most_s: float) -> Measure:
    """A measure with an absolute time limit for petcd."""
    return Measure(name, title, Unit.SECONDS, Better.LESS, most_s, None, Bound.OWN)


def times(name: str, title: str, must: float) -> Measure:
    """A measure of the throughput of petcd's client relative to another Python client."""
    return Measure(name, title, Unit.TIMES, Better.MORE, must, None, Bound.OWN)


# The operations on large values during which stalls are measured.
LONG_WORK = {
    "idle": "nothing",
    "range": "a range of all",
    "sort": "a range of all, sorted by value",
    "read-txn": "a read-only transaction of two such ranges",
    "txn": "a transaction that writes a key and reads all",
    "watch": "a watch from revision 1",
    "hash": "a hash of all",
    "snapshot": "a snapshot",
    "compact": "a compaction of half",
}

MEASURES = (
    rate("put-1x1", "put, 1 x 1"),
    wait("put-1x1-p50", "put, 1 x 1, median"),
    wait("put-1x1-p99", "put, 1 x 1, p99"),
    rate("put-10x20", "put, 10 x 20", 1.5, 3.0),
    wait("put-10x20-p50", "put, 10 x 20, median"),
    wait("put-10x20-p99", "put, 10 x 20, p99", 1.0, 0.5),
    wait("put-10x20-cpu", "put, 10 x 20, CPU per request"),
    rate("put-100x10", "put, 100 x 10", 1.5, 3.0),
    wait("put-100x10-p99", "put, 100 x 10, p99", 1.0, 0.5),
    rate("range-1x1", "get, 1 x 1"),
    wait("range-1x1-p50", "get, 1 x 1, median"),
    rate("range-10x20", "get, 10 x 20", 1.5, 5.0),
    wait("range-10x20-p99", "get, 10 x 20, p99"),
    wait("range-10x20-cpu", "get, 10 x 20, CPU per request"),
    rate("range-100x10", "get, 100 x 10"),
    rate("client-put", "petcd.Client, one thread: put"),
    times("client-put-times", "petcd.Client put, relative to etcd3", 3.0),
    rate("client-get", "petcd.Client, one thread: get"),
    times("client-get-times", "petcd.Client get, relative to etcd3", 3.0),
    rate("client-async-put", "petcd.AsyncClient, 200 in flight: put"),
    times("client-async-put-times", "petcd.AsyncClient put, relative to aetcd", 5.0),
    rate("client-async-get", "petcd.AsyncClient, 200 in flight: get"),
    times("client-async-get-times", "petcd.AsyncClient get, relative to aetcd", 5.0),
    Measure("client-import", "import petcd", Unit.SECONDS, Better.LESS, 0.030, 0.005, Bound.OWN),
    within("embedded-start", "petcd.Server(): startup and first put", 0.1),
    within("embedded-clear", "petcd.Server(): 200 resets between tests", 1.0),
    rate("watch-events", "events delivered to 1,000 watchers", 1.0, 2.0),
    wait("watch-p50", "time to reach all 1,000 watchers, median"),
    wait("watch-cpu", "CPU per delivered event"),
    rate("kubernetes-writes", "Kubernetes: conditional writes of 4 kB", 2.0),
    wait("kubernetes-write-p99", "Kubernetes: write, p99", 0.5),
    wait("kubernetes-write-cpu", "Kubernetes: CPU per write, including events and lists"),
    wait("kubernetes-page-p99", "Kubernetes: page of 500 objects, p99", 0.5),
    wait("kubernetes-event-p50", "Kubernetes: watch event delay, median"),
    wait("kubernetes-event-p99", "Kubernetes: watch event delay, p99", 0.5),
    rate("load-keys", "keys loaded, 100 puts per transaction", 1.0, 2.0),
    size("rss-loaded", "RSS after loading", 1.2, 0.7),
    size("rss-loaded-anonymous", "anonymous RSS after loading"),
    size("rss-restarted", "RSS after a restart", 1.2, 0.7),
    size("rss-restarted-anonymous", "anonymous RSS after a restart"),
    size("disk-loaded", "data directory size after loading"),
    wait("restart", "restart time", 1.2, 0.5),
    wait("page-500", "get the first 500 keys, with total count", 1.0, 0.1),
    within("console-search", "console search for one key by substring", 0.3),
    Measure("stall-idle", "maximum latency while idle", Unit.SECONDS, Better.LESS),
    stall("stall-range", "maximum latency during a read of all keys"),
    stall("stall-hash", "maximum latency during hashing"),
    stall("stall-snapshot", "maximum latency during a snapshot"),
    stall("stall-compact", "maximum latency during compaction"),
    *(
        measure
        for name, length in (("1k", "1 KB"), ("100k", "100 KB"), ("1m", "1 MB"))
        for measure in (
            rate(f"long-{name}-put", f"{length} values: put, 4 x 2"),
            rate(f"long-{name}-range", f"{length} values: get, 4 x 2"),
            rate(f"long-{name}-watch", f"{length} values: events of a watch from revision 1"),
            *(
                stall(f"long-{name}-stall-{work}", f"{length} values: maximum latency, {meaning}")
                for work, meaning in LONG_WORK.items()
            ),
            size(f"long-{name}-rss", f"{length} values: anonymous RSS"),
            size(f"long-{name}-rss-restarted", f"{length} values: anonymous RSS after a restart"),
        )
    ),
    rate("v2-get", "v2 GET, 50 connections", 0.7, 1.5),
    wait("v2-get-p99", "v2 GET, p99"),
    wait("v2-get-cpu", "v2 GET, CPU per request"),
    rate("v2-put", "v2 PUT, 50 connections", 1.0, 2.0),
    wait("v2-put-p99", "v2 PUT, p99"),
    wait("v2-put-cpu", "v2 PUT, CPU per request"),
    rate("v2-list", "v2 listing of 10,000 keys, recursive", 1.0, 2.0),
    rate("v2-list-fresh", "v2 listing after a write"),
    wait("v2-list-fresh-p50", "v2 listing after a write, median"),
    rate("gateway-put", "JSON put, 50 connections", 2.0, 3.0),
    wait("gateway-put-p99", "JSON put, p99"),
    wait("gateway-put-cpu", "JSON put, CPU per request"),
    rate("gateway-range", "JSON get, 50 connections", 2.0, 3.0),
    wait("gateway-range-cpu", "JSON get, CPU per request"),
    start("ctl-get", "etcdctl get, start to exit"),
    start("ctl-get-v2", "etcdctl get (v2), start to exit"),
    wait("start-cpu", "start of an empty member, CPU time"),
    wait("login-idle-p99", "put without logins, p99"),
    wait("login-busy-p99", "put during 1,000 logins per second, p99"),
    Measure(
        "login-busy-times",
        "put p99 with logins, relative to without",
        Unit.TIMES,
        Better.LESS,
        2.0,
        1.2,
        Bound.OWN,
    ),
    rate("logins", "logins completed"),
    *(
        measure
        for load in ("s", "m", "l", "xl")
        for measure in (
            rate(f"perf-{load}-writes", f"check perf {load}, writes"),
            wait(f"perf-{load}-slowest", f"check perf {load}, slowest"),
        )
    ),
)
BY_NAME = {measure.name: measure for measure in MEASURES}


def compared_value(measure: Measure, petcd: float | None, etcd: float | None) -> float | None:
    """The number that `must` and `aim` apply to."""
    if measure.bound is Bound.OWN:
        return petcd
    return petcd / etcd if petcd is not None and etcd else None


def verdict(measure: Measure, petcd: float | None, etcd: float | None) -> Verdict:
    if measure.must is None:
        return Verdict.NONE
    number = compared_value(measure, petcd, etcd)
    if number is None:
        return Verdict.UNKNOWN
    if reaches(measure, number, measure.aim):
        return Verdict.AIM
    return Verdict.MUST if reaches(measure, number, measure.must) else Verdict.MISSED


def reaches(measure: Measure, number: float, wanted: float | None) -> bool:
    if wanted is None:
        return False
    return number >= wanted if measure.better is Better.MORE else number <= wanted
