"""Checks that the writes of one connection take effect in the order in which they were sent."""

from collections.abc import Collection, Iterable

from sim.check import history as h
from sim.check.invariants import broken


def check_revisions(connection: str, revisions: Iterable[int]) -> None:
    """`revisions` are those of a connection's acknowledged puts, in the order of the requests.

    Raises InvariantViolation.
    """
    highest = 0
    for revision in revisions:
        if revision <= highest:
            detail = f"{connection} has the revision {revision} after {highest}"
            broken("a connection's writes changed their order", detail)
        highest = revision


def check_order(history: h.History, v2_keys: Collection[bytes]) -> None:
    """Check the v3 puts of each connection. Raises InvariantViolation.

    A put of one of `v2_keys` may be a v2 request, which real clients send on another connection.
    It waits until all members are known to run petcd, so a v3 put can overtake it.
    """
    puts: dict[int, list[int]] = {}
    for each in history.operations:
        if type(each.request) is h.Put and each.revision and each.request.key not in v2_keys:
            puts.setdefault(each.session, []).append(each.revision)
    for connection, revisions in puts.items():
        check_revisions(f"connection {connection}", revisions)
