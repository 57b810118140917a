"""A model of a cluster that remembers every state, independently of petcd's store."""

from dataclasses import dataclass, field, replace
from random import Random

from petcd.core.mvcc.revision import TOMBSTONE, parse_row_key, row_key, tombstone_value
from petcd.storage.backend import BUCKETS
from petcd.storage.memory import MemoryBackend, MemoryView
from petcd.wire.fast.hot import decode_kv_key_meta, encode_kv

Write = tuple[bytes, bytes, bytes | None]


@dataclass(frozen=True, eq=False)
class State:
    """A cluster after the entry with `writes`. `keys` has the encoded KeyValue of each key."""

    time_ms: int
    index: int = 1
    revision: int = 1
    compacted: int = 0
    keys: dict[bytes, bytes] = field(default_factory=dict)
    buckets: dict[bytes, dict[bytes, bytes]] = field(
        default_factory=lambda: {name: {} for name in BUCKETS}
    )
    writes: tuple[Write, ...] = ()

    def view(self) -> MemoryView:
        """Return the database as a member would read it."""
        backend = MemoryBackend()
        for name, rows in self.buckets.items():
            for key, value in sorted(rows.items()):
                backend.put(name, key, value)
        backend.commit()
        return backend.snapshot_view()


@dataclass(eq=False)
class Cluster:
    """One history. `replaces` has the states that the operator's restores have discarded."""

    id: int
    timeline_id: int
    states: list[State]
    replaces: list[State] = field(default_factory=list)
    is_running: bool = True

    @property
    def last(self) -> State:
        """The current state."""
        return self.states[-1]

    def append(self, time_ms: int, *writes: Write) -> None:
        """Apply an entry with these writes."""
        old = self.last
        buckets = {name: dict(rows) for name, rows in old.buckets.items()}
        keys, revision = dict(old.keys), old.revision
        for bucket, key, value in writes:
            if value is None:
                del buckets[bucket][key]
                continue
            buckets[bucket][key] = value
            if bucket == b"key":
                revision, _, is_delete = parse_row_key(key)
                keys[name := decode_kv_key_meta(value)[0]] = value
                if is_delete:
                    del keys[name]
        self.states.append(
            State(time_ms, old.index + 1, revision, old.compacted, keys, buckets, writes)
        )

    def write(self, time_ms: int, random: Random) -> None:
        """Change keys or a user. There are few values, so that clones make some equal writes."""
        old, writes = self.last, list[Write]()
        if random.random() < 0.15:
            user = b"user%d" % random.randrange(3)
            number = int.from_bytes(old.buckets[b"auth"].get(b"authRevision", b"\1")) + 1
            row = None if user in old.buckets[b"authUsers"] else random.randbytes(4)
            writes += [(b"authUsers", user, row), (b"auth", b"authRevision", number.to_bytes(8))]
        for sub, number in enumerate(
            [] if writes else random.sample(range(8), random.randint(1, 2))
        ):
            key, revision = b"/app/%d" % number, old.revision + 1
            created, version = revision, 0
            if key in old.keys:
                _, created, _, version, _ = decode_kv_key_meta(old.keys[key])
            if version and random.random() < 0.25:
                writes.append((b"key", row_key(revision, sub) + TOMBSTONE, tombstone_value(key)))
            else:
                kv = encode_kv(key, created, revision, version + 1, b"%d" % random.randrange(9), 0)
                writes.append((b"key", row_key(revision, sub), kv))
        self.append(time_ms, *writes)

    def compact(self, time_ms: int) -> None:
        """Compact at the current revision."""
        bound = row_key(self.last.revision, 0)
        self.append(time_ms, (b"meta", b"scheduledCompactRev", bound))
        rows, live = self.last.buckets[b"key"], set(self.last.keys.values())
        self.last.buckets[b"key"] = {k: v for k, v in rows.items() if k >= bound or v in live}
        self.states[-1] = replace(self.last, compacted=self.last.revision)
