"""Seeded bugs: defects that other systems have shipped, as switchable patches of petcd's code.

    with switched("torn tail accepted"):
        World(options).run()            # must fail, or the simulator has missed the bug

Each `Exhibit` temporarily patches one or two production functions, in this process only. petcd has
none of these bugs. They show that the simulator would detect them. A patch whose target is missing
or has different parameters raises `Rotten`, so that no seeded bug becomes stale unnoticed.

`exhibit` defines a seeded bug, and `switch` applies and reverts patches. Each of the other modules
holds the bugs of one area. `sim.bug_search` runs them.

Each seeded bug names its source. Most come from the bug lists of etcd's robustness tests, from
Jepsen reports, or from the issue trackers of Raft implementations.
"""

from sim.bugs import (
    applying,
    backup,
    damage,
    large_entries,
    leadership,
    membership,
    quotas,
    rights,
    slow_watching,
    snapshots,
    storing,
    v2,
    watching,
)
from sim.bugs.exhibit import Exhibit
from sim.bugs.switch import Rotten, applied

__all__ = ["EXHIBITS", "Exhibit", "Rotten", "expected", "names", "switched"]

_ROOMS = (
    *(storing, damage, applying, watching, snapshots, membership),
    *(quotas, slow_watching, v2, rights, large_entries, backup, leadership),
)
EXHIBITS: dict[str, Exhibit] = {
    exhibit.name: exhibit for room in _ROOMS for exhibit in room.EXHIBITS
}


def names() -> list[str]:
    """All exhibits, room by room."""
    return list(EXHIBITS)


def switched(name: str) -> applied:
    """A context in which the production code has this defect. Raises KeyError, Rotten."""
    return applied(EXHIBITS[name].patches())


def expected(name: str) -> tuple[str, ...]:
    """The laws of which one must be found broken."""
    return EXHIBITS[name].laws
