"""Compiles the simulator together with petcd using mypyc. `./dev compile --sim` runs this.

Compiled runs are identical to interpreted runs, event by event. Both packages form one compilation
unit, so that calls and attribute accesses between them need no lookup. The unit includes more of
petcd than the server's hot modules, because a simulated member never waits and all its code affects
the run time. Not compiled are the command-line interface, the seeded bugs, which patch code, and
the trace replay.

Run `python sim/setup.py build_ext --inplace` in a directory with copies of `petcd`, `sim` and
`testkit`.
"""

import runpy
from pathlib import Path

from mypyc.build import mypycify
from setuptools import setup

HOT: dict[str, tuple[str, ...]] = runpy.run_path("petcd/tools/compiling/hot_modules.py")["HOT"]
BESIDES = {
    "core/cluster": ("membership",),
    "core/lease": ("deadlines", "lessor"),
    "server": ("engine", "timers"),
    "server/cycle": ("mailbox",),
    "server/durability": ("committer", "maintenance", "wal_truncation"),
    "server/observability": ("slow_requests",),
    "server/peers": ("peer_list",),
}
# Prefixes of the modules that are not compiled.
LEFT_OUT = (
    *("__", "bug_search", "campaign", "cluster_suite", "command", "options", "outcome", "setup"),
    *("bursts", "safety_critical", "suites"),
)


def modules() -> list[str]:
    """Paths of the modules to compile."""
    packages = (*HOT.items(), *BESIDES.items())
    members = sorted(
        {f"petcd/{package}/{name}.py" for package, names in packages for name in names}
    )
    paths = sorted([*Path("sim").glob("*.py"), *Path("sim/check").glob("*.py")])
    return members + [str(path) for path in paths if not path.stem.startswith(LEFT_OUT)]


flags = ["--strict", "--ignore-missing-imports", "--follow-imports=silent"]
setup(
    name="petcd-sim",
    packages=[],
    ext_modules=mypycify([*flags, *modules()], opt_level="2", debug_level="0"),
)
