"""Runs `etcd` with the cycle collector off, and reports on SIGUSR1 what has not been freed.

The report is the file `unfreed.json` next to the data directory. It describes each unreachable
reference cycle since the previous report, and counts the reachable objects of petcd's classes.
Nothing in petcd is patched, so this script also runs a compiled petcd.
"""

import gc
import json
import signal
import sys
import time
from collections import Counter, deque
from pathlib import Path
from types import FrameType, FunctionType, MethodType

from petcd.cli.etcd_member import run

REPORT = "unfreed.json"


def describe(item: object) -> str:
    if isinstance(item, FrameType):
        return f"frame of {item.f_code.co_qualname}"
    if isinstance(item, FunctionType | MethodType):
        return f"{item.__qualname__}()"
    return type(item).__qualname__


def shortest_cycle(start: int, edges: dict[int, list[int]]) -> list[int]:
    """Returns the shortest path from `start` back to `start`, or an empty list."""
    paths, seen = deque([[start]]), set()
    while paths:
        path = paths.popleft()
        for target in edges.get(path[-1], ()):
            if target == start:
                return path
            if target not in seen:
                seen.add(target)
                paths.append([*path, target])
    return []


def collect_cycles() -> list[str]:
    """Frees all unreachable objects, and describes the distinct cycles among them."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    names = {id(item): describe(item) for item in gc.garbage}
    edges = {
        id(item): [id(target) for target in gc.get_referents(item) if id(target) in names]
        for item in gc.garbage
    }
    cycles = set()
    for start in names:
        if path := [names[each] for each in shortest_cycle(start, edges)]:
            first = path.index(min(path))
            cycles.add(" -> ".join(path[first:] + path[:first]))
        del edges[start]
    if names:
        gc.garbage.clear()
        gc.collect()
    return sorted(cycles)


def count_objects() -> Counter[str]:
    """Counts the instances of petcd's classes by the name of the class."""
    counts = Counter()
    for kind, count in Counter(map(type, gc.get_objects())).items():
        if str(kind.__module__).startswith("petcd."):
            counts[kind.__name__] += count
    return counts


def write_report(path: Path) -> None:
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(60)  # Other threads must not free objects between the two counts.
    time.sleep(0.001)  # Threads that already wait for the GIL still use the old interval.
    before, cycles, live = count_objects(), collect_cycles(), count_objects()
    sys.setswitchinterval(interval_s)
    # The collector closes suspended generators, which removes their cycles without a description.
    if not cycles and before - live:
        cycles = [f"a generator's cycle held {sorted(before - live)}"]
    path.with_suffix(".tmp").write_text(json.dumps({"cycles": cycles, "live": live}))
    path.with_suffix(".tmp").rename(path)


def main() -> None:
    data_dir = next(word.partition("=")[2] for word in sys.argv if word.startswith("--data-dir="))
    signal.signal(signal.SIGUSR1, lambda *_: write_report(Path(data_dir).with_name(REPORT)))
    gc.disable()
    sys.exit(run(sys.argv[1:]))


if __name__ == "__main__":
    main()
