"""Result types that describe members, status, alarms, hashes, permissions, leases and locks."""

from dataclasses import dataclass
from typing import Literal

Access = Literal["read", "write", "readwrite"]
ConnectionState = Literal["connected", "disconnected", "closed"]
"""The value of `client.state`, and the argument of a connection listener."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LockHolder:
    """A holder of a lock, as returned by `Lock.holders`.

    Attributes:
        host: The holder's host name. `None` if its client does not record it, as in Go.
        pid: The holder's process ID, or `None` if `host` is.
        key: The key that represents the holder.
        lease: The ID of the key's lease, or 0 if it has none.
        token: The holder's fencing token.
    """

    host: str | None
    pid: int | None
    key: str
    lease: int
    token: int


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster.

    Attributes:
        id: The member ID. `etcdctl` prints it in hexadecimal.
        name: The member's name. Empty until the member has started for the first time.
        peer_urls: The URLs at which other members reach this member.
        client_urls: The URLs advertised to clients. Empty until the member has started.
        is_learner: Whether the member is a non-voting learner.
    """

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The status of one member.

    Attributes:
        member_id: The ID of the member that responded.
        version: The etcd version that the member reports.
        leader: The leader's member ID, or 0 if the member knows of no leader.
        is_learner: Whether the member is a non-voting learner.
        revision: The member's current store revision.
        raft_term: The member's current Raft term.
        raft_index: The index of the last Raft entry that the member knows to be committed.
        applied_index: The index of the last Raft entry that the member has applied.
        database_bytes: The size of the database in bytes, including free space.
        database_bytes_in_use: The bytes in use, which petcd compares with its quota.
            Defragmentation reclaims the rest.
        quota_bytes: The storage quota in bytes. 0 before etcd 3.6.
        storage_version: The version of the storage schema. Empty before etcd 3.6.
        errors: Active alarms and other problems, as the member describes them.
    """

    member_id: int
    version: str
    leader: int
    is_learner: bool
    revision: int
    raft_term: int
    raft_index: int
    applied_index: int
    database_bytes: int
    database_bytes_in_use: int
    quota_bytes: int
    storage_version: str
    errors: tuple[str, ...]

    @property
    def is_leader(self) -> bool:
        """Whether this member is the leader."""
        return self.leader == self.member_id != 0


@dataclass(frozen=True, slots=True)
class Alarm:
    """An active alarm.

    Attributes:
        member_id: The ID of the member that the alarm is about.
        kind: `"NOSPACE"` if the storage quota is exceeded and writes are rejected, or `"CORRUPT"`
            if the member's data differs from that of the other members.
    """

    member_id: int
    kind: str


@dataclass(frozen=True, slots=True, kw_only=True)
class KeysHash:
    """A hash of one member's key history.

    Healthy members return equal hashes if their `revision` and `compact_revision` are equal.

    Attributes:
        hash: The CRC-32C of all keys from `compact_revision` to `revision`.
        revision: The last revision that the hash covers.
        compact_revision: The member's compaction revision, where the hashed history starts.
    """

    hash: int
    revision: int
    compact_revision: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Permission:
    """A role's access to a key, a prefix or a range.

    Keys are given in full, as the server stores them: the client's namespace is not removed.

    Attributes:
        access: `"read"`, `"write"` or `"readwrite"`.
        key: The key, if the permission covers a single key.
        prefix: The prefix, if the permission covers one. `""` means all keys.
        start: The first key, if the permission covers a range.
        end: The end of the range (exclusive), or `None` if the range has no upper bound.
    """

    access: Access
    key: str | None = None
    prefix: str | None = None
    start: str | None = None
    end: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseStatus:
    """The state of a lease on the server.

    Attributes:
        id: The lease ID.
        ttl: The granted time to live, in seconds.
        remaining_s: Seconds until the lease expires unless it is renewed.
        keys: The attached keys within the client's namespace, if `keys=True` was passed.
    """

    id: int
    ttl: int
    remaining_s: int
    keys: tuple[str, ...] = ()
