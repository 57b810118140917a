"""Compares a running member with a new process that loads the same database.

The comparison visits every attribute of the state machines, so new state is checked without a
change to this module. The tables list the exceptions. The running member is never modified.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from functools import cache
from inspect import isdatadescriptor

from petcd.core.lease.attached_keys import AttachedKeys
from petcd.core.member import Member
from petcd.core.member.meta import load_applied
from petcd.core.mvcc.key_map import KeyMap
from petcd.core.mvcc.sorted_keys import SortedKeys
from petcd.core.raft.log import Log
from petcd.core.raft.types import HardState
from petcd.server.config.settings import ServerConfig
from petcd.server.start.opening import Opening
from petcd.storage.backend import Backend
from petcd.storage.memory import MemoryBackend, MemoryStore
from petcd.wire.internal import Metadata
from sim.check.invariants import InvariantViolation

Attributes = Mapping[str, str]
"""Attribute names, separated by spaces, by the name of their class."""

# What describes the process and not its database.
LOCAL: Attributes = {
    "Applier": "now_s _who _decoded _decoded_bytes step_work",
    "AlarmStore": "changes",
    "AuthorRuns": "_recorded _who",
    "AuthStore": "revocations tokens",
    "Logouts": "_tokens",
    "KeySpace": "counts watchers retained step_work",
    "Lessor": "granted_total revoked_total renewed_total ttl_counts ttl_sum_s unfinished _renewals"
    " _epoch _promoted_s _start_s _checkpoint_interval_s",
    "Membership": "changes version_changes publication_requests",
    "Notes": "_trimmed",
    "Quota": "bytes_max",
    "Store": "counts step_work",
    "Timeline": "_lineage _lineage_changes directory_id",
    "V2View": "stats _now_s _trimming",
}
# What loading resets, and running changes: a leader's timers, work in progress, and hints.
TRANSIENT: Attributes = {
    "Granted": "_tree",
    "HiddenRows": "changed",
    "KeyIndex": "to_trim turnover _deletions",
    "KeySpace": "changes pins history_length _encoder _keys_before _first_key _last_key",
    "Lessor": "primary _primary _without_expiry _spread _expiries _checkpoints",
    "_Lease": "checkpoint_due expiry_s is_renewal_late epoch",
    "Notes": "_newest",
    "Store": "_compactor compacted_rows compaction_hashes",
    "V2View": "rejected",
}
# What a running compaction removes from memory before it removes the rows.
_COMPACTED: Attributes = {"KeyIndex": "history history_bytes dead", "HiddenRows": "revisions"}
_POSITION = ("is_sole_voter", "applied_index", "applied_term")


def load_member(config: ServerConfig, backend: Backend, identity: Metadata) -> Member:
    """Load a member from its database as a new process does, with an empty Raft log."""
    log = Log(*load_applied(backend))
    return Opening(config, lambda limit: 0)._assemble(backend, log, HardState(), identity)


def identity_of(member: Member) -> Metadata:
    """Return the IDs with which a new process would load the member."""
    directory_id = member.applier.timeline.directory_id
    cluster_id = member.membership.cluster_id
    return Metadata(NodeID=member.id, ClusterID=cluster_id, directory_id=directory_id)


def check_database(member: Member, store: MemoryStore, config: ServerConfig) -> None:
    """Raise InvariantViolation unless `store`, which has all of the member's writes, has its state.

    No entry may be partly applied, and no snapshot partly installed.
    """
    loaded = load_member(config, MemoryBackend(store), identity_of(member))
    _fill_caches(member, loaded)
    _hide_first_tombstones(member, loaded)
    compacted = _COMPACTED if member.store.compacting else {}
    found = differences(member, loaded, LOCAL, TRANSIENT, compacted)
    own, stored = (each.node.state.config for each in (member, loaded))
    if own.to_state() != stored.to_state():
        found.append(f"the Raft configuration is {own} instead of {stored}")
    if found:
        detail = f"{member.id:x} at {member.applied_index}: {'; '.join(found[:3])}"
        raise InvariantViolation("a restart would load another state", detail)


def _fill_caches(member: Member, loaded: Member) -> None:
    """Look up what `member` has cached, so that an outdated item is a difference."""
    cached, users = member.applier.users, loaded.applier.users
    for name in cached._permissions:
        users.has_user(name)
    for name in cached._hashes:
        users.password_hash(name)
    if cached._guest is not None:
        users.guest_permissions(users.revision)


def _hide_first_tombstones(member: Member, loaded: Member) -> None:
    """No row says that a tombstone at the compacted revision belongs to a v2 directory."""
    space, compacted = loaded.store._space, member.store.compact_revision
    for key, revisions in member.store._space.hidden.revisions.items():
        if revisions[0] == compacted and space.index.at(key, compacted) is None:
            space.hidden.revisions[key] = (compacted, *space.hidden.revisions.get(key, ()))


def differences(member: Member, loaded: Member, *ignored: Attributes) -> list[str]:
    """Describe where `member` differs from `loaded`, except in functions and in `ignored`."""
    seen: dict[int, object] = {id(member._backend): member._backend}

    def compare(old: object, new: object, path: str) -> Iterator[str]:
        if id(old) in seen or callable(old) or callable(new) or old == new:
            return
        parts, new_parts = _parts(old, ignored), _parts(new, ignored)
        if parts is None or new_parts is None:
            yield f"{path} is {old!r:.200} instead of {new!r:.200}"
        elif unshared := parts.keys() ^ new_parts.keys():
            yield f"{path} has or lacks {sorted(map(repr, unshared))[:4]}"
        else:
            seen[id(old)] = old
            for name, part in parts.items():
                yield from compare(part, new_parts[name], f"{path}.{name}")

    found = list(compare(member.applier, loaded.applier, "applier"))
    for name in _POSITION:
        found += compare(getattr(member, name), getattr(loaded, name), name)
    return found


def _parts(value: object, ignored: tuple[Attributes, ...]) -> Mapping[object, object] | None:
    """Return a container's items or an object's attributes, also if its class is compiled."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, list | tuple | deque):
        return dict(enumerate(value))
    if isinstance(value, KeyMap):
        return {"size": len(value), "items": {key: value[key] for key in value}}
    if isinstance(value, SortedKeys):
        return {"size": len(value), "keys": _keys_of(value)}
    kind: type = type(value)
    if not kind.__module__.startswith("petcd."):
        return None
    skipped = " ".join(each.get(kind.__name__, "") for each in ignored).split()
    names = (*_declared(kind), *getattr(value, "__dict__", ()))
    return {name: _plain(getattr(value, name, None)) for name in names if name not in skipped}


@cache
def _declared(kind: type) -> list[str]:
    names = (name for name in dir(kind) if not name.startswith("__"))
    return [name for name in names if isdatadescriptor(getattr(kind, name))]


def _plain(value: object) -> object:
    """Return the keys of a lease in one form, whichever form the lease has grown into."""
    if not isinstance(value, AttachedKeys):
        return value
    return (sorted(value._few) if value._many is None else _keys_of(value._many)) or None


def _keys_of(keys: SortedKeys) -> list[bytes]:
    """Iteration would sort the blocks, and so hide a read that fails to sort them."""
    return [key for run in keys._runs for key in sorted(run.keys + run.fresh)]
