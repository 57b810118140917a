"""The feature `rare-values`: IDs, counters and clocks that are at a boundary or nearly collide.

The cluster starts as after a restore, with a Raft index, a term and a revision just below a power
of two at which an encoding or an integer type changes. The run then crosses these boundaries.

With the feature `old-cluster`, the restored store has a past: removed members, and the rows of
keys that were deleted and recreated, which the members are still compacting when the run begins.
"""

from collections.abc import Iterator, Sequence
from random import Random
from typing import NamedTuple

from petcd.base.buckets import Row
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.member.meta import save_applied, save_conf_state, save_wal_start
from petcd.core.mvcc.revision import KEY_BUCKET, META_BUCKET, TOMBSTONE, row_key
from petcd.core.raft.types import ConfState, HardState
from petcd.server.offline.revision_bump import bump_revision
from petcd.storage.memory import MemoryBackend
from petcd.storage.wal.log import Wal
from petcd.wire.kv import KeyValue
from sim.cluster import EPOCH_S, Slot
from sim.member_files import WAL_DIR

# Varints grow at multiples of 7 bits. The key index packs 44 bits, a float has 53, and compiled
# integers are machine words below 62 bits.
COUNTER_BITS = (14, 16, 21, 31, 32, 44, 53, 56, 62)
# Raft reserves the two highest IDs.
BOUNDARY_IDS = (1, 2, 0xFFFF, 1 << 16, 1 << 32, 1 << 53, (1 << 63) - 1, 1 << 63, (1 << 64) - 3)
# Unix times at which 31 and 32 bits of seconds overflow, and the 40 bits of a request ID's time.
CLOCK_BOUNDARIES_S = (1 << 31, 1 << 32, (1 << 41) // 1000)
AGED_KEYS = tuple(b"k%02d" % number for number in range(0, 24, 2))  # The clients use half of them.
AGED_REVISIONS = 600
REMOVED_IDS = tuple(0xA6ED_0000 + number for number in range(20))


class Origin(NamedTuple):
    """The state in which a cluster starts. The defaults are those of an ordinary bootstrap."""

    member_ids: tuple[int, ...] = ()
    log_index: int = 0
    term: int = 1
    revision: int = 1
    epoch_s: int = EPOCH_S
    is_aged: bool = False


def draw_origin(seed: int, members: int) -> Origin:
    """Draw rare values for a cluster of this size."""
    random = Random(f"rare values {seed}")

    def below_a_boundary(distance_max: int) -> int:
        return (1 << random.choice(COUNTER_BITS)) - random.randint(1, distance_max)

    return Origin(
        _member_ids(random, members),
        log_index=below_a_boundary(100),
        term=below_a_boundary(3),
        revision=below_a_boundary(100),
        epoch_s=random.choice(CLOCK_BOUNDARIES_S) - random.randint(1, 30),
    )


def aged(origin: Origin) -> Origin:
    """Return `origin` with a past. A bootstrap gets the counters of a cluster of some years."""
    if not origin.log_index:
        origin = Origin(log_index=900_000_000, term=700, revision=800_000_000)
    return origin._replace(is_aged=True)


def _past_rows(end: int) -> Iterator[Row]:
    """Yield a history that ends before the revision `end` with every key deleted."""
    random, alive = Random(end), dict[bytes, KeyValue]()
    for revision in range(end - AGED_REVISIONS, end - 1):
        key = random.choice(AGED_KEYS)
        old = alive.pop(key, None)
        if old is not None and random.random() < 0.3:
            yield row_key(revision, 0) + TOMBSTONE, KeyValue(key=key).encode()
            continue
        created, version = (revision, 1) if old is None else (old.create_revision, old.version + 1)
        alive[key] = KeyValue(
            key=key, create_revision=created, mod_revision=revision, version=version
        )
        yield row_key(revision, 0), alive[key].encode()
    for sub, key in enumerate(sorted(alive)):
        yield row_key(end - 1, sub) + TOMBSTONE, KeyValue(key=key).encode()


def _member_ids(random: Random, count: int) -> tuple[int, ...]:
    """Return boundary values, or IDs that differ only in a few adjacent bits."""
    if random.random() < 0.3:
        return tuple(random.sample(BOUNDARY_IDS, count))
    common, shift = random.getrandbits(64), random.choice((0, 16, 32, 60))
    return tuple(common ^ number << shift for number in range(count))


def restore(slot: Slot, members: Sequence[MemberInfo], origin: Origin) -> None:
    """Write what `snapshot restore --bump-revision` writes for an empty store, at `origin`."""
    index, term = origin.log_index, origin.term
    conf_state = ConfState(voters=sorted(member.id for member in members))
    backend = MemoryBackend(slot.disk.store)
    empty = iter([(KEY_BUCKET, iter(())), (META_BUCKET, iter(()))])
    for bucket, chunks in bump_revision(empty, origin.revision - 1):
        for key, value in (row for rows in chunks for row in rows):
            backend.put(bucket, key, value)
    for key, value in _past_rows(origin.revision) if origin.is_aged else ():
        backend.put(KEY_BUCKET, key, value)
    MemberRecords(tuple(members), REMOVED_IDS if origin.is_aged else (), "").write(backend)
    save_applied(backend, index, term)
    save_conf_state(backend, conf_state)
    save_wal_start(backend, index, term)
    backend.commit()
    identity, size = slot.identity.encode(), slot.segment_bytes
    wal = Wal.create(WAL_DIR, identity, files=slot.disk, segment_bytes=size, background=False)
    wal.save_snapshot(index, term, conf_state)
    wal.save(HardState(term, 0, index), [])
    wal.sync()
    wal.close()
