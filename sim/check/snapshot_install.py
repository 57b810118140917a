"""Checks that installing a snapshot leaves nothing of the state that the snapshot replaced.

* The state machines equal those of a new process that loads the same database. The comparison
  visits every attribute, so a new cache is checked without a change to this module.
* Every counter by which other components notice a change has advanced.
* No token outlives a change of the users.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from functools import partial

from petcd.core.member import Member
from petcd.core.member.meta import load_applied, load_conf_state
from petcd.core.mvcc.sorted_keys import SortedKeys
from petcd.core.raft import MemoryStorage, Snapshot, SnapshotMetadata
from petcd.server.config.settings import ServerConfig
from petcd.server.snapshots.receiver import SnapshotReceiver
from petcd.server.start.opening import Opening
from petcd.storage.backend import Backend
from petcd.wire.internal import Metadata
from sim.check.invariants import InvariantViolation

# By class, the attributes that describe the process and not its database.
LOCAL = {
    "Applier": "now_s _who _headroom_bytes _decoded _decoded_bytes step_work",
    "AlarmStore": "changes",
    "AuthStore": "revocations tokens",
    "KeySpace": "counts watchers retained step_work",
    "Lessor": "granted_total revoked_total renewed_total ttl_counts ttl_sum_s unfinished _renewals"
    " _epoch _promoted_s _start_s _checkpoint_interval_s",
    "Membership": "changes version_changes publication_requests",
    "Notes": "_trimmed",
    "Store": "counts step_work",
    "Timeline": "_claim _claim_changes directory_id",
    "V2View": "stats _now_s _trimming",
}
_POSITION = ("is_sole_voter", "applied_index", "applied_term")


def load_member(config: ServerConfig, backend: Backend, identity: Metadata) -> Member:
    """Load a member from its database as a new process does, with an empty Raft log."""
    storage = MemoryStorage()
    position = SnapshotMetadata(load_conf_state(backend), *load_applied(backend))
    storage.apply_snapshot(Snapshot(b"", position))
    return Opening(config, lambda limit: 0)._assemble(backend, storage, identity)


def check_installs(receiver: SnapshotReceiver, backend: Backend, config: ServerConfig) -> None:
    """Make each installation by `receiver` raise InvariantViolation if it breaks a rule."""
    member, committer = receiver._member, receiver._committer
    install, notify = receiver.install, committer.installed
    identity = Metadata(NodeID=member.id, ClusterID=member.membership.cluster_id)

    def checked_install(snapshot: Snapshot) -> None:
        # The comparison precedes the first notification, whose callbacks may fill a cache again.
        before = _counters(member), member.applier.users.revision
        committer.installed = partial(check_and_notify, *before)  # type: ignore[method-assign]
        install(snapshot)

    def check_and_notify(counters: dict[str, int], auth_revision: int, index: int) -> None:
        users, fresh = member.applier.users, load_member(config, backend, identity)
        seen: dict[int, object] = {id(backend): backend}
        stale = list(_differences(member.applier, fresh.applier, "applier", seen))
        stale += [name for name in _POSITION if getattr(member, name) != getattr(fresh, name)]
        stale += [name for name, count in _counters(member).items() if count == counters[name]]
        stale += ["the tokens"] if users.revision != auth_revision and len(users.tokens) else []
        if stale:
            raise InvariantViolation("old state survives a snapshot", "; ".join(stale[:3]))
        notify(index)

    receiver.install = checked_install  # type: ignore[method-assign]


def _counters(member: Member) -> dict[str, int]:
    return {
        "the count of membership changes": member.membership.changes,
        "the count of alarm changes": member.alarms.changes,
        "the count of revocations": member.applier.users.revocations,
    }


def _differences(old: object, new: object, path: str, seen: dict[int, object]) -> Iterator[str]:
    """Describe the places in which two object graphs differ. Functions are ignored."""
    if id(old) in seen or callable(old) or callable(new) or old == new:
        return
    parts, new_parts = _parts(old), _parts(new)
    if not parts or parts.keys() != new_parts.keys():
        yield f"{path} is {old!r:.200} instead of {new!r:.200}"
        return
    if not isinstance(old, Mapping | list | tuple | deque):
        seen[id(old)] = old
    for name, part in parts.items():
        yield from _differences(part, new_parts[name], f"{path}.{name}", seen)


def _parts(value: object) -> Mapping[object, object]:
    """Return a container's items or an object's attributes, also if its class is compiled."""
    if isinstance(value, Mapping):
        return value
    if isinstance(value, list | tuple | deque):
        return dict(enumerate(value))
    if isinstance(value, SortedKeys):  # reads sort its blocks lazily
        return {"keys": list(value)}
    kind = type(value)
    if not kind.__module__.startswith("petcd."):
        return {}
    local = LOCAL.get(kind.__name__, "").split()
    names = [name for name in dir(value) if not name.startswith("__") and name not in local]
    return {name: getattr(value, name, None) for name in names}
