"""Decides which files must be replaced together or not at all, such as a certificate and its key.

Two resources depend on each other if a transaction with several keys has changed the keys of both,
unless they have two different reload commands. A deleted key has no revision. With the same
`reload_cmd`, a deletion that makes a resource fail therefore counts as part of each write that is
noticed in the same update.

A single key also links two resources if one resource fails, the other gets new content, and the
key's change is the only possible cause of both. That excludes a resource that was outdated or whose
template was edited, and the first update.

The first update, and so `--onetime`, knows only the latest write to each resource's keys, and no
deletions.

The dependency lasts until one of the files is up to date. Other resources stay independent, so
that one broken virtual host does not stop the updates of a web server's other files.
"""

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
        self._outdated: set[Resource] = set()
        self._deleted: set[str] = set()
        self._written: set[str] = set()
        self._templates: Mapping[Resource, str] = {}
        self._edited: set[Resource] = set()
        self._pairs: set[frozenset[Resource]] = set()

    def begin(
        self,
        revisions: Mapping[str, int],
        outdated: Set[Resource],
        templates: Mapping[Resource, str],
    ) -> None:
        """Start an update with each key's modification revision and each resource's template text.
        `outdated` has the resources whose files the previous update did not replace."""
        self._before, self._now, self._changes = self._now, revisions, {}
        self._outdated, self._deleted = set(outdated), set(self._before or ()) - revisions.keys()
        before = revisions if self._before is None else self._before
        self._written = {key for key, revision in revisions.items() if before.get(key) != revision}
        self._edited = {each for each in templates if templates[each] != self._templates.get(each)}
        self._templates = templates
        counts = Counter(revisions.values())
        self._transactions = {revision for revision, count in counts.items() if count > 1}
        self._pairs = {pair for pair in self._pairs if pair <= outdated}

    def link(self, failed: Resource, other: Resource) -> bool:
        """Return whether two resources depend on each other, and remember it if so."""
        both_reload = failed.reload_cmd and other.reload_cmd
        if both_reload and failed.reload_cmd != other.reload_cmd:
            return False
        pair = frozenset((failed, other))
        common = self._changes_of(failed) & self._changes_of(other)
        has_lost_key = failed not in self._outdated and any(map(failed.reads, self._deleted))
        if not (both_reload and has_lost_key):
            common &= self._transactions
        if common or self._fails_on_shared_key(failed, other):
            self._pairs.add(pair)
        return pair in self._pairs

    def _fails_on_shared_key(self, failed: Resource, other: Resource) -> bool:
        if {failed, other} & (self._outdated | self._edited):
            return False
        keys = [x for x in self._written | self._deleted if failed.reads(x) or other.reads(x)]
        return len(keys) == 1 and failed.reads(keys[0]) and other.reads(keys[0])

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
