"""Measures rows, and prints a Markdown table.

The two sides of a row take turns, and each side's result is the median of its rounds. A ratio is
the peer's CPU time divided by petcd's, so a higher ratio is better.
"""

from contextlib import closing
from statistics import median

import petcd
from bench.features import comparisons, scaling
from bench.features.lab import Lab, Row
from testkit.polling import WaitTimeout
from testkit.servers import ServerFailed, real_version

ROWS = comparisons.ROWS | scaling.ROWS
FAILURES = (ServerFailed, WaitTimeout, OSError, petcd.errors.ClientError)


def measure(row: Row, lab: Lab) -> tuple[float, float]:
    """Return the CPU seconds of petcd and of the peer."""
    with lab.scope():
        ours, peer = row.prepare(lab)
        rounds = [(ours(), peer()) for _ in range(lab.rounds)]
    return median(each[0] for each in rounds), median(each[1] for each in rounds)


def main(mode: str, *names: str) -> int:
    """Print the table, and return 1 if a row failed or missed its target.

    `mode` is "quick" or "full".
    """
    missed = []
    print(f"petcd {petcd.__version__} and etcd {real_version()}\n")
    print("| Row | Load | petcd (ms) | Peer (ms) | Ratio | Target |")
    print("| --- | --- | ---: | ---: | ---: | ---: |", flush=True)
    with closing(Lab(is_quick=mode == "quick")) as lab:
        for name in names:
            row = ROWS[name]
            try:
                ours_s, peer_s = measure(row, lab)
            except FAILURES as error:
                missed.append(name)
                print(f"| `{name}` | failed: {error} | | | | {row.target} |", flush=True)
                continue
            if peer_s / ours_s < row.target and not lab.is_quick:
                missed.append(name)
            print(
                f"| `{name}` | {row.prepare.__doc__} | {ours_s * 1e3:,.1f} | {peer_s * 1e3:,.1f} "
                f"| {peer_s / ours_s:.2f} | {row.target}{' MISSED' if name in missed else ''} |",
                flush=True,
            )
    if missed:
        print(f"\npetcd missed: {', '.join(missed)}")
    return 1 if missed else 0
