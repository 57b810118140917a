"""Decides which files must be replaced together or not at all, such as a certificate and its key.

Two resources depend on each other if one revision has changed the keys of both, and

* they have the same `reload_cmd`, or
* at most one has a `reload_cmd`, and the revision was a transaction that wrote several keys.

The dependency lasts until one of the files is up to date. Other resources stay independent, so
that one broken virtual host does not stop the updates of a web server's other files.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Set

from petcd.tools.config_render.resources import Resource


class Dependencies:
    """Follows the revisions of the keys from one update to the next."""

    def __init__(self) -> None:
        self._before: Mapping[str, int] | None = None
        self._now: Mapping[str, int] | None = None
        self._changes: dict[Resource, set[int]] = {}
        self._transactions: set[int] = set()
        self._pairs: set[frozenset[Resource]] = set()

    def begin(self, revisions: Mapping[str, int], outdated: Set[Resource]) -> None:
        """Start an update with each key's modification revision. `outdated` has the resources
        whose files the previous update did not replace."""
        self._before, self._now, self._changes = self._now, revisions, {}
        counts = Counter(revisions.values())
        self._transactions = {revision for revision, count in counts.items() if count > 1}
        self._pairs = {pair for pair in self._pairs if pair <= outdated}

    def link(self, first: Resource, second: Resource) -> bool:
        """Return whether two resources depend on each other, and remember it if so."""
        pair = frozenset((first, second))
        common = self._changes_of(first) & self._changes_of(second)
        if not (first.reload_cmd and second.reload_cmd):
            common &= self._transactions
        elif first.reload_cmd != second.reload_cmd:
            return False
        if common:
            self._pairs.add(pair)
        return pair in self._pairs

    def _changes_of(self, resource: Resource) -> set[int]:
        if resource not in self._changes:
            self._changes[resource] = _changes(resource, self._before, self._now or {})
        return self._changes[resource]


def _changes(
    resource: Resource, before: Mapping[str, int] | None, now: Mapping[str, int]
) -> set[int]:
    """Return the revisions that may have changed a resource's keys since the previous update."""
    if before is None:  # At the start, only the latest change is known to be pending.
        return set(sorted(revision for key, revision in now.items() if resource.reads(key))[-1:])
    written = {key: revision for key, revision in now.items() if before.get(key) != revision}
    if any(map(resource.reads, before.keys() - now.keys())):  # A deleted key has no revision.
        return set(written.values())
    return {revision for key, revision in written.items() if resource.reads(key)}
