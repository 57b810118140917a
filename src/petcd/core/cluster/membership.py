"""The member list, as a replicated state machine.

    bucket `members`          key: ID in hexadecimal, value: JSON {"id", "peerURLs", "name", ...}
    bucket `members_removed`  key: ID in hexadecimal, value: "removed", "removed automatically", or
                              "retired " and the member's JSON (etcd reads only the keys)
    bucket `cluster`          key: "clusterVersion", value: "3.5.0"
                              key: "downgrade", value: JSON {"target-version", "enabled"}
                              key: "petcd/" + ID, value: the member's petcd version and feature
                              level, or "" for etcd (petcd's own keys, which etcd ignores)

While every started member supports them, membership changes carry JSON annotations. `maxLearners`
is the learner limit that every member applies to the entry. Without it, each member applies its own
`--max-learners`, as in etcd, so after the last upgrade the members truncate their logs past such
entries. `automatic` marks a removal that the leader decided on, and not an operator.

Invariants: a removed ID is never reused. Each ID is in exactly one of `members` and
`members_removed`. The backend always matches the state in memory. The JSON format is etcd's, so
that etcd can restore a petcd snapshot.

Source: the `members` bucket of etcd 3.5.
"""

import json
from collections.abc import Iterable
from dataclasses import dataclass, replace

from petcd.base.buckets import Buckets
from petcd.core.cluster.ids import format_id
from petcd.core.cluster.kinds import (
    KIND_PREFIX,
    OPEN,
    RECONCILER_LEVEL,
    kind_key,
    level_of,
    v2_writes,
)
from petcd.core.cluster.versions import (
    OLDEST,
    RELEASES,
    Downgrade,
    save_storage_version,
    version_in_effect,
    version_text,
)

MEMBERS = b"members"
MEMBERS_REMOVED = b"members_removed"
CLUSTER = b"cluster"
CLUSTER_VERSION_KEY = b"clusterVersion"
DOWNGRADE_KEY = b"downgrade"
REMOVED_VALUE = b"removed"
REMOVED_AUTOMATICALLY = b"removed automatically"
_RETIRED = b"retired "
# Annotations of membership changes.
LEARNERS_MAX = "maxLearners"
AUTOMATIC = "automatic"
RETIRES = "retires"


@dataclass(frozen=True, slots=True)
class MemberInfo:
    """One member's ID and peer URLs, and the attributes, such as its name and client URLs, that the
    member publishes through the Raft log when it starts."""

    id: int
    peer_urls: tuple[str, ...]
    name: str = ""
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False

    @property
    def is_started(self) -> bool:
        """Whether the member has ever started.

        A member's name is empty until the member starts and publishes the name through the Raft
        log.
        """
        return bool(self.name)

    def to_json(self) -> bytes:
        """Encode as etcd's JSON, with etcd's field order and without empty fields."""
        fields: dict[str, object] = {"id": self.id, "peerURLs": list(self.peer_urls)}
        if self.is_learner:
            fields["isLearner"] = True
        if self.name:
            fields["name"] = self.name
        if self.client_urls:
            fields["clientURLs"] = list(self.client_urls)
        return json.dumps(fields, separators=(",", ":")).encode()

    @classmethod
    def from_json(cls, data: bytes) -> MemberInfo:
        """Decode etcd's JSON. Raises ValueError unless it is an object with an integer ID."""
        fields = json.loads(data)
        if not isinstance(fields, dict) or not isinstance(fields.get("id"), int):
            raise ValueError("member record has no ID")
        return cls(
            id=fields["id"],
            peer_urls=tuple(fields.get("peerURLs") or ()),
            name=fields.get("name", ""),
            client_urls=tuple(fields.get("clientURLs") or ()),
            is_learner=bool(fields.get("isLearner", False)),
        )


def promotion(member_id: int) -> bytes:
    """Encode the JSON body of a membership change that promotes a learner, in etcd's format."""
    fields = {"id": member_id, "peerURLs": None, "isPromote": True}
    return json.dumps(fields, separators=(",", ":")).encode()


def is_promotion(data: bytes) -> bool:
    """Return whether the JSON of an add-member change is a promotion of an existing learner."""
    return bool(json.loads(data).get("isPromote"))


def annotated(body: bytes, name: str, value: int) -> bytes:
    """Return the JSON `body` of a membership change with one more field, which etcd ignores."""
    return json.dumps({**json.loads(body or b"{}"), name: value}, separators=(",", ":")).encode()


def annotation(body: bytes, name: str) -> int | None:
    """Return the field that `annotated` added to `body`, or None if there is none."""
    try:
        fields = json.loads(body)
    except ValueError, RecursionError:
        return None
    value = fields.get(name) if isinstance(fields, dict) else None
    return value if isinstance(value, int) else None


class ChangeRejected(Exception):
    """The state machine rejected a membership change that concerns `member_id`."""

    def __init__(self, member_id: int, reason: str) -> None:
        super().__init__(f"member {format_id(member_id)}: {reason}")
        self.member_id = member_id


class MemberExists(ChangeRejected):
    """A member with this ID already exists."""


class MemberNotFound(ChangeRejected):
    """No member has this ID, or the member was removed."""


class LastVoter(ChangeRejected):
    """The change would remove the last voter."""


class PeerUrlExists(ChangeRejected):
    """Another member already uses one of the peer URLs."""


class NotALearner(ChangeRejected):
    """Only a learner can be promoted."""


class TooManyLearners(ChangeRejected):
    """The cluster already has the maximum number of learners."""


class Membership:
    """The members of a cluster.

    The methods that change the member list do not validate their arguments. Call the matching
    `check_*` method first, such as `check_add` before `add`.
    """

    def __init__(
        self, *, backend: Buckets, cluster_id: int, local_id: int, learners_max: int = 1
    ) -> None:
        """Create an empty member list.

        `learners_max` is the limit that this member writes into its proposals. It also applies to
        entries without a limit, which are proposed while a member runs etcd.
        """
        self._backend = backend
        self.cluster_id = cluster_id
        self.local_id = local_id
        self.version: str | None = None
        # The etcd version that this member acts as, such as (3, 6). It follows `version`.
        self.etcd_version = OLDEST
        self.version_changes = 0  # incremented whenever an entry sets the cluster version
        self.downgrade = Downgrade()
        # Whether every member is known to run petcd. This matters to the v2 API, because etcd
        # members store v2 data separately from v3 data and petcd members do not.
        self.is_all_petcd = True
        # Whether every member that has started has published a kind that limits learner entries.
        self.is_upgraded = True
        # Whether any member is known to run etcd rather than petcd, judging by the attributes that
        # it published when it started.
        self.has_etcd = False
        # Whether a member that has started runs etcd. Unlike `has_etcd`, this includes members
        # whose attributes came with a database from etcd.
        self.has_started_etcd = False
        # Whether a member has published a feature level below 3, as in the replay of an old log.
        self.has_older_petcd = False
        self.v2_writes = OPEN  # OPEN, WAITING or REFUSED; see `kinds.v2_writes`
        # Incremented on every change of the member list, so that callers can detect changes.
        self.changes = 0
        # How often other members have requested that this member publish its attributes again.
        self.publication_requests = 0
        self.learners_max = learners_max
        self._members: dict[int, MemberInfo] = {}
        self._removed: set[int] = set()
        self._kinds: dict[int, str] = {}

    def load(self) -> None:
        """Read members, removed IDs, the cluster version and the downgrade from the backend."""
        self._members.clear()
        for _, value in self._backend.scan(MEMBERS, b"", None):
            member = MemberInfo.from_json(value)
            self._members[member.id] = member
        self._removed = {int(key, 16) for key, _ in self._backend.scan(MEMBERS_REMOVED, b"", None)}
        self.changes += 1
        past_prefix = KIND_PREFIX[:-1] + b"0"
        self._kinds = {
            int(key[len(KIND_PREFIX) :], 16): value.decode()
            for key, value in self._backend.scan(CLUSTER, KIND_PREFIX, past_prefix)
        }
        self._update_kind_flags()
        version = self._backend.get(CLUSTER, CLUSTER_VERSION_KEY)
        self.version = version.decode() if version is not None else None
        self.etcd_version = version_in_effect(self.version)
        downgrade = self._backend.get(CLUSTER, DOWNGRADE_KEY)
        self.downgrade = Downgrade.from_json(downgrade) if downgrade else Downgrade()

    @property
    def server_version(self) -> str:
        """The etcd release that this member reports to clients, such as "3.6.18"."""
        return RELEASES[self.etcd_version]

    @property
    def storage_version(self) -> str:
        """The storage version that this member reports, such as "3.6.0"."""
        return version_text(self.etcd_version)

    def members(self) -> list[MemberInfo]:
        """Return all members, sorted by ID."""
        return [self._members[i] for i in sorted(self._members)]

    def get(self, member_id: int) -> MemberInfo | None:
        """The member, or None when unknown or removed."""
        return self._members.get(member_id)

    @property
    def removed_ids(self) -> frozenset[int]:
        """The IDs of all removed members."""
        return frozenset(self._removed)

    def is_removed(self, member_id: int) -> bool:
        """Return whether `member_id` belongs to a member that has been removed from the cluster."""
        return member_id in self._removed

    def was_removed_automatically(self, member_id: int) -> bool:
        """Whether the reconciler removed `member_id`. False if an operator did, or if unknown."""
        key = format_id(member_id).encode()
        return self._backend.get(MEMBERS_REMOVED, key) == REMOVED_AUTOMATICALLY

    def retired(self, peer_urls: Iterable[str]) -> list[MemberInfo]:
        """Return the members that an operator has removed from any of these peer URLs.

        A retirement ends when a member is added at one of its URLs.
        """
        urls, rows = set(peer_urls), self._backend.scan(MEMBERS_REMOVED, b"", None)
        records = [value.removeprefix(_RETIRED) for _, value in rows if value.startswith(_RETIRED)]
        return [m for m in map(MemberInfo.from_json, records) if not urls.isdisjoint(m.peer_urls)]

    @property
    def local(self) -> MemberInfo | None:
        """This member's own record, or None after its removal or before it has been added."""
        return self._members.get(self.local_id)

    def _update_kind_flags(self) -> None:
        """Recompute the flags that depend on whether each member runs petcd or etcd.

        A member with no entry in `_kinds` may run etcd, so it makes `is_all_petcd` false. The entry
        is missing if the member has not started yet, or if the member list came from an etcd
        snapshot.
        """
        self.is_all_petcd = all(self._kinds.get(i) for i in self._members)
        self.is_upgraded = all(
            level_of(self._kinds.get(member.id, "")) >= RECONCILER_LEVEL
            for member in self._members.values()
            if member.client_urls or member.id in self._kinds
        )
        self.has_etcd = any(self._kinds.get(i) == "" for i in self._members)
        self.has_started_etcd = self.has_etcd or any(
            member.client_urls and member.id not in self._kinds for member in self._members.values()
        )
        kinds = [self._kinds.get(i) for i in self._members]
        self.has_older_petcd = any(kind and level_of(kind) < 3 for kind in kinds)
        self.v2_writes = v2_writes(self._members.values(), self._kinds)

    def kind_of(self, member_id: int) -> str | None:
        """Return a member's petcd version and feature level, "" for etcd, or None if unknown."""
        return self._kinds.get(member_id)

    def runs_one_release(self) -> bool:
        """Return whether all members that have started run the same release of petcd."""
        kinds = {self._kinds[i] for i in self._members if i in self._kinds}
        return len(kinds) == 1 and not self.has_started_etcd

    # -- checks -------------------------------------------------------------------------------

    def check_add(self, member: MemberInfo, learners_max: int | None = None) -> None:
        """Raise ChangeRejected when the member cannot be added under its entry's learner limit."""
        self._check_not_removed(member.id)
        if member.id in self._members:
            raise MemberExists(member.id, "already a member")
        self._check_urls_free(member.peer_urls, member.id)
        learners = sum(known.is_learner for known in self._members.values())
        limit = self.learners_max if learners_max is None else learners_max
        if member.is_learner and learners >= limit:
            raise TooManyLearners(member.id, f"the learner limit ({learners}) has been reached")

    def check_promote(self, member_id: int) -> None:
        """Raise ChangeRejected unless the member is a learner."""
        self._check_known(member_id)
        if not self._members[member_id].is_learner:
            raise NotALearner(member_id, "not a learner")

    def check_remove(self, member_id: int) -> None:
        """Raise ChangeRejected if the member is unknown or is the last voter.

        A Raft configuration needs at least one voter. The strict reconfiguration check, which runs
        before the change is proposed, does not guarantee this: that check may be disabled, or the
        member list may have changed since it ran.
        """
        self._check_known(member_id)
        voters = [known.id for known in self._members.values() if not known.is_learner]
        if voters == [member_id]:
            raise LastVoter(member_id, "cannot remove the last voter")

    def check_update(self, member_id: int, peer_urls: Iterable[str]) -> None:
        """Raise ChangeRejected if the ID is unknown or another member uses one of the URLs."""
        self._check_known(member_id)
        self._check_urls_free(peer_urls, member_id)

    def _check_not_removed(self, member_id: int) -> None:
        if member_id in self._removed:
            raise MemberNotFound(member_id, "was removed from the cluster")

    def _check_known(self, member_id: int) -> None:
        self._check_not_removed(member_id)
        if member_id not in self._members:
            raise MemberNotFound(member_id, "not a member")

    def _check_urls_free(self, peer_urls: Iterable[str], owner: int) -> None:
        wanted = set(peer_urls)
        for other in self._members.values():
            if other.id != owner and not wanted.isdisjoint(other.peer_urls):
                raise PeerUrlExists(owner, f"peer URL in use by {format_id(other.id)}")

    # -- changes ------------------------------------------------------------------------------

    def add(self, member: MemberInfo) -> None:
        """Add a voter or a learner."""
        for former in self.retired(member.peer_urls):
            self._backend.put(MEMBERS_REMOVED, format_id(former.id).encode(), REMOVED_VALUE)
        self._put(member)

    def promote(self, member_id: int) -> None:
        """Promote a learner to a voter."""
        self._put(replace(self._members[member_id], is_learner=False))

    def remove(self, member_id: int, is_automatic: bool = False, retires: bool = False) -> None:
        """Remove a member and permanently record its ID as removed."""
        key = format_id(member_id).encode()
        cause = REMOVED_AUTOMATICALLY if is_automatic else REMOVED_VALUE
        if (member := self._members.pop(member_id, None)) and member.is_started and retires:
            cause = _RETIRED + member.to_json()
        self._removed.add(member_id)
        if self._kinds.pop(member_id, None) is not None:
            self._backend.delete(CLUSTER, kind_key(member_id))
        self._update_kind_flags()
        self.changes += 1
        self._backend.delete(MEMBERS, key)
        self._backend.put(MEMBERS_REMOVED, key, cause)

    def update_peer_urls(self, member_id: int, peer_urls: Iterable[str]) -> None:
        """Change the peer URLs, and nothing else."""
        self._put(replace(self._members[member_id], peer_urls=tuple(peer_urls)))

    def publish(
        self, member_id: int, name: str, client_urls: Iterable[str], petcd_version: str = ""
    ) -> None:
        """Record the name, client URLs and petcd version that a member publishes when it starts.

        Does nothing if the member has been removed. `petcd_version` is empty for an etcd member.
        """
        known = self._members.get(member_id)
        if known is not None:
            self._put(replace(known, name=name, client_urls=tuple(client_urls)))
            self._set_kind(member_id, petcd_version)

    def set_version(self, version: str) -> None:
        """Record the cluster version, such as "3.5.0", and the matching storage version."""
        self.version = version
        self.version_changes += 1
        self.etcd_version = version_in_effect(version)
        save_storage_version(self._backend, version)
        self._backend.put(CLUSTER, CLUSTER_VERSION_KEY, version.encode())

    def set_downgrade(self, downgrade: Downgrade) -> None:
        """Record the start or the end of a downgrade."""
        self.downgrade = downgrade
        self._backend.put(CLUSTER, DOWNGRADE_KEY, downgrade.to_json())

    def _set_kind(self, member_id: int, petcd_version: str) -> None:
        self._kinds[member_id] = petcd_version
        self._backend.put(CLUSTER, kind_key(member_id), petcd_version.encode())
        self._update_kind_flags()

    def _put(self, member: MemberInfo) -> None:
        self._members[member.id] = member
        self._update_kind_flags()
        self.changes += 1
        self._backend.put(MEMBERS, format_id(member.id).encode(), member.to_json())
