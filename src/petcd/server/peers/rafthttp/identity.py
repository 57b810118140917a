"""The headers that identify the sender of a peer request, and the compatibility checks on them.

    X-Server-From          the sender's member ID
    X-Server-Version       must not be older than the receiver's minimum cluster version
    X-Min-Cluster-Version  must not be newer than the receiver's version
    X-Etcd-Cluster-ID      must equal the receiver's cluster ID
    X-PeerURLs             the sender's peer URLs
    X-Raft-To              the intended receiver's member ID (streams only)
    X-Petcd-Restored       the checksum of the restored data; must be equal if both members have one
    X-Petcd-Timeline       must not conflict with the receiver's claim (`core.cluster.lineage`)
    X-Petcd-Directories    the rest of that claim
    X-Petcd-Committed      the sender's commit index, in hexadecimal
    X-Petcd-Pages          the format of the page copies that the sender can install (streams only)

IDs are lower-case hexadecimal. This module does no I/O. Source: etcd's rafthttp package.
"""

import re
from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from petcd.base.frozen import Frozen
from petcd.core.cluster import format_id
from petcd.core.cluster.lineage import NO_LINEAGE, Lineage
from petcd.core.member.timeline import Timeline
from petcd.server.peers.rafthttp.errors import (
    ClusterIdMismatch,
    IncompatibleVersion,
    RestoredDifferently,
    TimelineMismatch,
)
from petcd.storage.snapshots import page_copy
from petcd.transport.http import Header
from petcd.version import ETCD_VERSION

CLUSTER_ID = b"x-etcd-cluster-id"
"""The header that carries the cluster ID in requests and responses."""
MIN_CLUSTER_VERSION = "3.0.0"
"""The oldest cluster version that this member supports. etcd 3.5 reports the same value."""
PROVISIONAL = b"x-petcd-provisional"
"""The header that reports whether the rejection of a removed member is provisional."""
REMOVED_ID = b"x-petcd-removed-id"
"""The header that tells a rejected member of another history that this history removed its ID."""
_RESTORED = b"x-petcd-restored"
_TIMELINE = b"x-petcd-timeline"
_DIRECTORIES = b"x-petcd-directories"
_COMMITTED = b"x-petcd-committed"
_PAGES = b"x-petcd-pages"
_DEFAULT_VERSION = b"2.0.0"
_VERSION = re.compile(rb"(\d{1,9})\.(\d{1,9})\.\d{1,9}(?:[-+].{0,64})?")


class Headers(Protocol):
    """The headers of a request or response."""

    def header(self, name: bytes) -> bytes | None: ...


class Caller(NamedTuple):
    """What the sender of a request reports about itself."""

    member_id: int
    peer_urls: Sequence[str]
    lineage: Lineage = NO_LINEAGE
    committed_index: int = 0
    leader_term: int = 0  # if the request carries a heartbeat


class Identity(Frozen):
    """The IDs, peer URLs and version that this member sends to its peers.

    `version` is a function, because the reported version follows the cluster version.
    """

    member_id: int
    cluster_id: int
    peer_urls: Sequence[str] = ()
    version: Callable[[], str] = lambda: ETCD_VERSION
    restored_checksum: int | None = None
    timeline: Timeline | None = None
    is_provisional: Callable[[int], bool] = lambda peer_id: False
    committed_index: Callable[[], int] = lambda: 0

    def headers(self, to: int | None = None) -> list[Header]:
        """Return the headers that identify this member in a request to a peer.

        For a request that opens a stream, pass the peer's member ID as `to`.
        """
        headers = [
            (b"x-server-from", format_id(self.member_id).encode()),
            (b"x-server-version", self.version().encode()),
            (b"x-min-cluster-version", MIN_CLUSTER_VERSION.encode()),
            (CLUSTER_ID, format_id(self.cluster_id).encode()),
        ]
        if to is not None:
            headers.append((b"x-raft-to", format_id(to).encode()))
            headers.append((_PAGES, page_copy.FORMAT))
        if self.peer_urls:
            headers.append((b"x-peerurls", ",".join(self.peer_urls).encode()))
        if self.restored_checksum is not None:
            headers.append((_RESTORED, b"%x" % self.restored_checksum))
        if committed_index := self.committed_index():
            headers.append((_COMMITTED, b"%x" % committed_index))
        return headers + timeline_headers(self.timeline)

    def removal_headers(self, peer_id: int) -> list[Header]:
        """Return the additional headers of a response that reports the requester's removal."""
        return [(PROVISIONAL, b"true" if self.is_provisional(peer_id) else b"false")]

    def rejects(self, sender_id: int, lineage: Lineage) -> bool:
        """Whether a peer's claim shows that the peer has another history than this member."""
        return self.timeline is not None and self.timeline.rejects(sender_id, lineage)

    def check(self, other: Headers) -> None:
        """Check that the sender of a request is compatible with this member.

        `other` holds the request's headers. Raises `IncompatibleVersion` if the version of either
        member is too old for the other member, and `ClusterIdMismatch` if the cluster ID is missing
        or differs from this cluster's ID. Also raises `RestoredDifferently` and `TimelineMismatch`.
        """
        theirs = _major_minor(other.header(b"x-server-version"))
        their_minimum = _major_minor(other.header(b"x-min-cluster-version"))
        ours = _major_minor(self.version().encode())
        if theirs < _major_minor(MIN_CLUSTER_VERSION.encode()) or their_minimum > ours:
            raise IncompatibleVersion
        if other.header(CLUSTER_ID) != format_id(self.cluster_id).encode():
            raise ClusterIdMismatch
        checksum = self.restored_checksum
        if checksum is not None and other.header(_RESTORED) not in (None, b"%x" % checksum):
            raise RestoredDifferently
        sender = parse_member_id((other.header(b"x-server-from") or b"").decode("latin-1"))
        if self.rejects(sender or 0, lineage_of(other)):
            raise TimelineMismatch


def timeline_headers(timeline: Timeline | None) -> list[Header]:
    """Return the headers with this member's lineage, if the member claims one."""
    own = timeline.lineage() if timeline else NO_LINEAGE
    parts = (_TIMELINE, own.timeline_text), (_DIRECTORIES, own.directories_text)
    return [(name, text.encode()) for name, text in parts if text]


def lineage_of(other: Headers) -> Lineage:
    """Return the lineage that a request or response claims."""
    parts = other.header(_TIMELINE) or b"", other.header(_DIRECTORIES) or b""
    return Lineage.parse(*(part.decode("latin-1") for part in parts))


def has_same_page_format(other: Headers) -> bool:
    """Return whether the sender of a stream request can install a copy of this member's pages."""
    return other.header(_PAGES) == page_copy.FORMAT


def names_other_cluster(headers: Headers, cluster_id: int) -> bool:
    """Return whether the headers carry a cluster ID other than `cluster_id`. A missing ID is not a
    mismatch."""
    return headers.header(CLUSTER_ID) not in (None, format_id(cluster_id).encode())


def sender_of(other: Headers) -> Caller | None:
    """Describe a request's sender. Return None if its member ID or its peer URLs are missing."""
    urls, sender, committed = (
        (other.header(name) or b"").decode("latin-1")
        for name in (b"x-peerurls", b"x-server-from", _COMMITTED)
    )
    if (member_id := parse_member_id(sender)) is None or not urls:
        return None
    return Caller(member_id, urls.split(","), lineage_of(other), parse_member_id(committed) or 0)


def parse_member_id(text: str) -> int | None:
    """Parse an ID of 1 to 16 hexadecimal digits, as etcd does. Return None if it is invalid."""
    if re.fullmatch("0*[0-9a-fA-F]{1,16}", text) is None:
        return None
    return int(text, 16)


def _major_minor(version: bytes | None) -> tuple[int, int]:
    """Parse a version header into (major, minor).

    A missing version yields (2, 0), because etcd before 2.1 did not send a version. An unparsable
    version yields (0, 0). Both of these fallback values are below `MIN_CLUSTER_VERSION`.
    """
    match = _VERSION.fullmatch(version or _DEFAULT_VERSION)
    return (int(match[1]), int(match[2])) if match is not None else (0, 0)
