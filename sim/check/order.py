"""Checks that the writes of one connection take effect in the order in which they were sent."""

from collections.abc import Iterable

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


def check_order(history: h.History) -> None:
    """Check the v3 puts of each connection. Raises InvariantViolation."""
    puts: dict[int, list[int]] = {}
    for each in history.operations:
        if type(each.request) is h.Put and each.revision:
            puts.setdefault(each.session, []).append(each.revision)
    for connection, revisions in puts.items():
        check_revisions(f"connection {connection}", revisions)
