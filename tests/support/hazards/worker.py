"""Runs scenarios through one hazard.

    python -m tests.support.hazards.worker MODE HAZARD ENDPOINTS [NAME...]

Each line of output is a JSON object: a result `{"cell": NAME, "failure": TEXT}`, or `{}` when the
worker waits for the test to start or end a cluster fault. A line on stdin lets the worker continue.
"""

import faulthandler
import importlib
import mmap
import os
import re
import struct
import sys
import time
from pathlib import Path
from types import ModuleType

LIMIT_S = 240
BLOCKING = {
    r"\b(async|await) ": "",
    r"\basynccontextmanager\b": "contextmanager",
    r"\ba(next|closing)\b": r"\1",
    r"__a(enter|exit)__": r"__\1__",
    r"\basyncio_runtime\b": "blocking_runtime",
}


def import_as_blocking(name: str) -> None:
    path = Path(__file__).with_name(f"{name}.py")
    source = path.read_text()
    for pattern, replacement in BLOCKING.items():
        source = re.sub(pattern, replacement, source)
    module = ModuleType(f"{__package__}.{name}")
    sys.modules[module.__name__] = module
    exec(compile(source, path, "exec"), vars(module))


def hide_sleep(path: str) -> None:
    """Makes `time.monotonic` omit the seconds that the test stores in a file."""
    with open(path, "r+b") as file:
        slept, real = mmap.mmap(file.fileno(), 8), time.monotonic

    def monotonic() -> float:
        while True:
            before, now = slept[:], real()
            if before == slept[:]:
                return now - struct.unpack("d", before)[0]

    time.monotonic = monotonic


if __name__ == "__main__":
    mode, hazard, endpoints, *names = sys.argv[1:]
    faulthandler.dump_traceback_later(LIMIT_S, exit=True)
    if hazard == "machine sleep":
        hide_sleep(os.environ["HAZARD_SLEPT"])
    if mode == "blocking":
        import_as_blocking("scenario")
        import_as_blocking("scenarios")
        import_as_blocking("trials")
    trials = importlib.import_module(f"{__package__}.trials")
    trials.main(mode, hazard, endpoints.split(","), names)
