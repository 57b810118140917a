"""The rule that says whether a quorum survives without some members. No I/O.

`petcd doctor`, `petcd install` and `petcd apply` all decide with this rule.
"""

from collections.abc import Collection
from itertools import combinations


def has_connected_majority[Voter](
    healthy: Collection[Voter], voter_count: int, broken_links: Collection[tuple[Voter, Voter]]
) -> bool:
    """Return whether the `healthy` voters include a majority whose links all work.

    One voter that reaches a majority is not enough: its log may be too old to win an election.
    """
    return any(
        not any(a in majority and b in majority for a, b in broken_links)
        for majority in combinations(healthy, voter_count // 2 + 1)
    )
