"""Runs the operations of "Run in production" and the failures of hosts, under write load, with the
commands of the manual. Needs root, `debootstrap` and `nft`."""

import argparse
import os
import shutil
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from devtools.packaging.development import current_deb, wheel_deb
from faults.lifecycle.sequences import NAMED, Sequence, draw, run_steps, running_site
from testkit.hosts import image
from testkit.releases import ROOT

COMMAND = "./dev faults lifecycle"
LOGS = ROOT / ".cache" / "lifecycle"


def _sequences(text: str) -> dict[str, Sequence]:
    if text == "named" or text in NAMED:
        return {name: each for name, each in NAMED.items() if text in ("named", name)}
    first, _, last = text.partition("-")
    if not (first.isdecimal() and (last or first).isdecimal()):
        raise argparse.ArgumentTypeError(f"use SEED, FIRST-LAST, named, {', '.join(NAMED)}")
    return {str(seed): draw(seed) for seed in range(int(first), int(last or first) + 1)}


def _options(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=COMMAND, description=__doc__)
    parser.add_argument(
        "sequences",
        nargs="*",
        type=_sequences,
        default=[NAMED, _sequences("1-20")],
        help=f"a seed, a range, one of {', '.join(NAMED)}, or `named` for all of these "
        "(default: named 1-20)",
    )
    parser.add_argument("--wheel", type=Path, help="test this wheel instead of the checkout")
    parser.add_argument(
        "--jobs", type=int, default=2 * (os.cpu_count() or 1), help="sequences at once"
    )
    parser.add_argument("--list", action="store_true", help="print the steps, and run nothing")
    return parser.parse_args(arguments)


def _passes(name: str, sequence: Sequence, deb: Path) -> bool:
    started_s, writes, cpu_s = time.monotonic(), 0, 0.0
    try:
        with running_site(name, sequence, deb, LOGS / name) as site:
            problems = run_steps(site, sequence)
            writes = len(site.cluster.acknowledged())
            cpu_s = site.cluster.cpu_s()
    except Exception:  # The other sequences continue.
        problems = [traceback.format_exc()]
    lines = [
        f"{'FAILED' if problems else 'ok'} {name}: {writes} writes, "
        f"{time.monotonic() - started_s:.0f} s, CPU time: {cpu_s:.0f} s"
    ]
    if problems:
        lines += [str(sequence), *problems, f"logs: {LOGS / name}", f"repeat: {COMMAND} {name}"]
    print("\n  ".join(lines), flush=True)
    return not problems


def main(arguments: list[str]) -> int:
    given = _options(arguments)
    sequences = {name: each for group in given.sequences for name, each in group.items()}
    if given.list:
        print("\n".join(f"{name}: {sequence}" for name, sequence in sequences.items()))
        return 0
    if obstacle := image.machine_obstacle() or image.missing_tools():
        print(f"lifecycle: {obstacle}", file=sys.stderr)
        return 2
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(max(1, given.jobs)) as pool:
        # The copy outlasts a change of the sources, which removes the cached package.
        deb = Path(shutil.copy(wheel_deb(given.wheel) if given.wheel else current_deb(), work))
        results = pool.map(lambda name: _passes(name, sequences[name], deb), sequences)
        failed = [name for name, passed in zip(sequences, results, strict=True) if not passed]
    print(f"{len(sequences)} sequences, {len(failed)} failed", *failed)
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
