"""Writes the keys of a dump to a cluster.

The whole dump is validated first. A dump that fits into one request is one batch, so that it is
loaded atomically. Each batch is written in one transaction:

1. Put the batch, on condition that the cluster has no keys in the range that the batch spans.

2. If the cluster has keys in that range, read them, and let `--existing` decide which to overwrite.
   Put the missing and the chosen keys on condition that none of them has changed since the read.
   If one has changed, repeat this step.

A key that already matches the dump counts as loaded. The command is therefore idempotent, and can
be run again after any interruption.
"""

import time
from collections.abc import Iterator
from itertools import batched, islice
from typing import Final

from petcd.client.errors import PermissionDenied
from petcd.client.results import KeyValue
from petcd.client.transactions import Comparison, Delete, Key, Put, Txn
from petcd.tools.keys.atomic import commit
from petcd.tools.keys.cluster import Cluster
from petcd.tools.keys.file import Dump
from petcd.tools.keys.lines import Pair
from petcd.tools.keys.names import shown

BATCH_BYTES: Final = 1 << 20
"""Size limit of one of several transactions."""
REQUEST_BYTES: Final = 3 << 19
"""The size of the largest request that servers accept by default."""
RENEWALS: Final = 3
"""Number of times per TTL that leases are renewed during a load."""


class Conflict(Exception):
    """A key exists with a different value or lease, and `--existing` is "fail"."""


class Counts:
    """Counts what `petcd load` did with the keys of a dump, with one counter for each outcome."""

    def __init__(self) -> None:
        self.new = self.replaced = self.same = self.kept = self.expired = self.leases = 0

    def summary(self, dry_run: bool) -> str:
        """Return a one-line summary of the counts."""
        facts = [
            *(f"{self.new} new", f"{self.replaced} replaced", f"{self.same} unchanged"),
            f"{self.kept} kept",
        ]
        if self.expired:
            facts.append(f"{self.expired} skipped because their lease had expired")
        facts.append(f"{self.leases} leases")
        return ("would load: " if dry_run else "loaded: ") + ", ".join(facts)


class Loader:
    """Writes batches of key-value pairs to the cluster. With `dry_run`, it writes nothing: it only
    reads the existing keys and counts what a real run would do."""

    def __init__(
        self, cluster: Cluster, dump: Dump, existing: str, *, dry_run: bool, ops_max: int
    ) -> None:
        self.counts = Counts()
        self.lost_leases = 0
        """Number of leases that expired during the load. Each expiry deleted the keys that had
        already been loaded with that lease."""
        self._cluster = cluster
        self._dump = dump
        self._existing = existing
        self.dry_run = dry_run
        self._ops_max = max(ops_max, 1)
        self._checks_permissions = dry_run and not may_write_all(cluster, dump)
        self._leases: dict[int, int] = {}
        self._renew_at = 0.0
        self._expects_new_keys = not dump.leases  # A conflict must not leave new leases behind.
        """True if all keys of the previous batch were new to the cluster. The loader then expects
        the next batch to be new too, and tries to write it in one conditional transaction without
        reading its keys first."""

    def put(self, batch: dict[bytes, Pair]) -> None:
        """Write the keys in `batch` that the cluster lacks. With `--existing=replace`, also
        overwrite keys whose value or lease differs. Raises Conflict, TooLarge or ClientError."""
        wanted = list(batch.values())
        if self._expects_new_keys and not self.dry_run and self._put_if_range_empty(wanted):
            return
        while wanted:
            current = self._cluster.existing([pair.key for pair in wanted])
            found = [current.get(pair.key) for pair in wanted]
            chosen = self._choose(wanted, found)
            self._expects_new_keys = not any(found)
            if self._checks_permissions:
                for some in batched(chosen, self._ops_max, strict=False):
                    _check_permission(self._cluster, [Delete(key) for key in some])
            if self.dry_run or not chosen:
                return
            wanted = [batch[key] for key in chosen]
            when = [Key(key).revision == revision for key, revision in chosen.items()]
            if self._put(wanted, when):
                replaced = sum(revision > 0 for revision in chosen.values())
                self.counts.replaced += replaced
                self.counts.new += len(chosen) - replaced
                return

    def _put_if_range_empty(self, wanted: list[Pair]) -> bool:
        """Put the keys in one transaction, on condition that the cluster has no key in the range
        from the smallest to the largest of them. Return whether the keys were written."""
        first, last = min(wanted).key, max(wanted).key
        when = [Key(start=first, end=last + b"\0").create_revision == 0]
        try:
            self._expects_new_keys = self._put(wanted, when)
        # The condition needs permission for the whole key range. The user lacks that permission,
        # but may still be allowed to write the individual keys.
        except PermissionDenied:
            self._expects_new_keys = False
        self.counts.new += len(wanted) * self._expects_new_keys
        return self._expects_new_keys

    def _put(self, wanted: list[Pair], when: list[Comparison]) -> bool:
        """Put the keys if the comparisons in `when` hold. Return whether they held."""
        self._grant(wanted)
        puts = [Put(pair.key, pair.value, lease=pair.lease or None) for pair in wanted]
        return commit(self._cluster, when, puts, ops_max=self._ops_max) is not None

    def _choose(self, wanted: list[Pair], found: list[KeyValue[bytes] | None]) -> dict[bytes, int]:
        """Decide which keys to write, and add the skipped keys to `counts`. Raises Conflict.

        `found` has the cluster's current key-value pair, or None, for each item of `wanted`. The
        result maps each key to write to its current modification revision, which is 0 for a new
        key.
        """
        chosen: dict[bytes, int] = {}
        counts = self.counts
        for pair, current in zip(wanted, found, strict=True):
            if current is not None and (current.raw_value, current.lease) == (
                pair.value,
                pair.lease,
            ):
                counts.same += 1
            elif current is not None and self._existing == "keep":
                counts.kept += 1
            elif current is not None and self._existing == "fail":
                raise Conflict(f"{shown(pair.key)} already exists with a different value or lease")
            else:
                chosen[pair.key] = current.revision if current is not None else 0
                if self.dry_run:
                    counts.new += current is None
                    counts.replaced += current is not None
                    self._leases.setdefault(pair.lease, 0)
        counts.leases = len(self._leases.keys() - {0})
        return chosen

    def _grant(self, wanted: list[Pair]) -> None:
        """Grant the leases of the keys in `wanted`.

        Granting many leases can take longer than a TTL. Between grants, this method therefore
        renews the leases that were granted earlier if their renewal is due.
        """
        for pair in wanted:
            if self._leases and time.monotonic() >= self._renew_at:
                self.renew()
            if pair.lease and pair.lease not in self._leases:
                lease = self._dump.leases[pair.lease]
                self._cluster.grant(lease)
                self._leases[lease.id] = max(lease.granted, 1)
                self._renew_at = min(self._renew_at or 1e99, self._next_renewal())
        self.counts.leases = len(self._leases)

    def renew(self) -> None:
        """Renew all leases of this load to their full TTL."""
        if self._leases and not self.dry_run:
            for lease_id in self._cluster.renew(self._leases):
                self._leases.pop(lease_id, None)
                self.lost_leases += 1
            self._renew_at = self._next_renewal() if self._leases else 0.0

    def _next_renewal(self) -> float:
        return time.monotonic() + min(self._leases.values()) / RENEWALS


class Batches:
    """Splits a dump's keys with `prefix` into batches. `next_line` is the number of the first line
    of the dump that has not been loaded yet."""

    def __init__(self, dump: Dump, *, ops_max: int, first_line: int, prefix: bytes = b"") -> None:
        self._dump = dump
        self._prefix = prefix
        self._ops_max = max(ops_max, 1)
        self.next_line = first_line
        self.expired = 0
        """Number of keys skipped because their lease had expired when the dump was taken."""

    def whole(self) -> dict[bytes, Pair] | None:
        """Return all keys as one batch, or None if they cannot fit into one request."""
        first_line = self.next_line
        found = list(islice(self._split(self._dump.keys, REQUEST_BYTES, key_copies=1), 2))
        self.next_line = first_line
        return found[0] if len(found) == 1 else None

    def __iter__(self) -> Iterator[dict[bytes, Pair]]:
        # A key is sent in a comparison, in a put and possibly in a read.
        return self._split(self._ops_max, BATCH_BYTES, key_copies=3)

    def _split(
        self, keys_max: int, bytes_max: int, *, key_copies: int
    ) -> Iterator[dict[bytes, Pair]]:
        batch: dict[bytes, Pair] = {}
        size, leases, self.expired = 0, self._dump.leases, 0
        for number, pair in self._dump.entries():
            assert isinstance(pair, Pair), pair
            if number < self.next_line or not pair.key.startswith(self._prefix):
                continue
            if pair.lease and leases[pair.lease].remaining < 0:
                self.expired += 1
                continue
            more = key_copies * len(pair.key) + len(pair.value)
            full = len(batch) == keys_max or size + more > bytes_max
            if batch and (full or pair.key in batch):
                yield batch
                self.next_line = number
                batch, size = {}, 0
            batch[pair.key] = pair
            size += more
        if batch:
            yield batch


def may_write_all(cluster: Cluster, dump: Dump) -> bool:
    """Return whether the user may write every key between the dump's smallest and largest key."""
    try:
        if dump.keys:
            _check_permission(cluster, [Delete(start=dump.first, end=dump.last + b"\0")])
    except PermissionDenied:
        return False
    return True


def _check_permission(cluster: Cluster, writes: list[Delete]) -> None:
    """Raise PermissionDenied unless the user may make these writes. Nothing is written: a
    transaction without conditions never runs `otherwise`, but the server checks both branches."""
    cluster.transact(Txn([], [], writes))


def may_conflict(cluster: Cluster, dump: Dump) -> bool:
    """Return whether the cluster may already have keys between the dump's smallest and largest key.
    The result is also True if the user lacks permission to read that range."""
    try:
        return dump.keys > 0 and cluster.has_between(dump.first, dump.last)
    except PermissionDenied:
        return True
