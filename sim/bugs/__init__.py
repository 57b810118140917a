"""Seeded bugs: defects that other systems have shipped, as switchable patches of petcd's code.

    with injected("torn tail accepted"):
        Simulation(options).run()            # must fail, or the simulator has missed the bug

Each `SeededBug` temporarily patches one or two production functions, in this process only. petcd
has none of these bugs. They show that the simulator would detect them. A patch whose target is
missing or has different parameters raises `StalePatch`, so that no seeded bug becomes stale
unnoticed.

`definition` defines a seeded bug, and `patching` applies and reverts patches. Each of the other
modules holds the bugs of one area. `sim.bug_search` runs them.

Each seeded bug names its source. Most come from the bug lists of etcd's robustness tests, from
Jepsen reports, or from the issue trackers of Raft implementations.
"""

from sim.bugs import (
    applying,
    backup,
    corruption,
    large_entries,
    leadership,
    membership,
    permissions,
    quotas,
    slow_watching,
    snapshots,
    storing,
    v2,
    watching,
)
from sim.bugs.definition import SeededBug
from sim.bugs.patching import StalePatch, applied

__all__ = ["SEEDED_BUGS", "SeededBug", "StalePatch", "expected", "injected", "names"]

_MODULES = (
    *(storing, corruption, applying, watching, snapshots, membership),
    *(quotas, slow_watching, v2, permissions, large_entries, backup, leadership),
)
SEEDED_BUGS: dict[str, SeededBug] = {
    bug.name: bug for module in _MODULES for bug in module.SEEDED_BUGS
}


def names() -> list[str]:
    """Return the names of all seeded bugs, grouped by module."""
    return list(SEEDED_BUGS)


def injected(name: str) -> applied:
    """A context in which the production code has this defect. Raises KeyError, StalePatch."""
    return applied(SEEDED_BUGS[name].patches())


def expected(name: str) -> tuple[str, ...]:
    """Return the violations of which a run with this bug must report one."""
    return SEEDED_BUGS[name].violated
