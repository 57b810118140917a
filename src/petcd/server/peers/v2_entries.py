"""Withholds petcd's v2 API log entries from members that may be etcd members.

An etcd member would apply such an entry to its separate v2 store, and its keys would permanently
diverge from the other members' keys. A member therefore receives v2 entries only after it has
identified itself as petcd by publishing its attributes. The leader normally reads the attributes
from the member list. A member publishes its attributes with a Raft proposal, so the leader also
inspects that proposal, which arrives before the member list is updated. A new member can forward
that proposal to the leader before it has received any entries, so withholding entries does not
prevent the identification.

Until a member has identified itself as petcd, the leader truncates each append message to that
member before the first v2 entry. To Raft this looks like message loss, so Raft resends the omitted
entries. A member that turns out to be etcd receives the v2 writes in a snapshot instead (see the
`wal_truncation` module).

A committed entry that carries a learner limit above 1 is withheld in the same way from etcd,
whose own `--max-learners` could make it reject the entry.
"""

from collections.abc import Iterator
from contextlib import suppress

from petcd.core.cluster import Membership
from petcd.core.cluster.membership import LEARNERS_MAX, annotation
from petcd.core.cluster.versions import Minor, major_minor
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET, CLUSTER_VERSION_SET, V2
from petcd.core.member.publishing import PublishRequest
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.log import Log
from petcd.core.raft.types import ConfChangeType, Entry, EntryType, Message
from petcd.wire.codec import DecodeError
from petcd.wire.fast.hot import parse_internal
from petcd.wire.membership import ClusterVersionSetRequest


class Withholding:
    """Removes v2 API log entries from the append messages that the leader sends, unless the
    receiver is known to run petcd. An etcd member would apply such entries to the wrong store."""

    def __init__(self, membership: Membership) -> None:
        # The index of the newest entry withheld from a member that is known to run etcd. That
        # member can advance beyond this index only by receiving a snapshot.
        self.last_index = 0
        self._membership = membership
        self._introduced: dict[int, str] = {}

    def hear(self, message: Message) -> None:
        """Check a proposal that a peer forwarded to the leader for a sign that the peer runs petcd.

        The peer is recorded as petcd if the proposal publishes the peer's own attributes and they
        include a petcd version.
        """
        for entry in message.entries:
            try:
                _, field_number, body = parse_internal(entry.data)
                if entry.type == EntryType.NORMAL and field_number == CLUSTER_MEMBER_ATTR_SET:
                    request = PublishRequest.decode(body)
                    if request.member_ID == message.from_ and request.petcd_version:
                        self._introduced[message.from_] = request.petcd_version
            except DecodeError:
                continue

    def shortened(self, message: Message) -> Message | None:
        """Truncate an append message before its first v2 entry, unless the receiver runs petcd.

        A receiver that has not identified itself yet is treated as etcd. Returns the message,
        modified in place, or None if the truncation removes all its entries.
        """
        kind = self._membership.kind_of(message.to)
        kind = kind or self._introduced.get(message.to, kind)
        if kind:
            return message
        for number, entry in enumerate(message.entries):
            if is_v2(entry) or (entry.index <= message.commit and _has_raised_limit(entry)):
                if kind is not None:
                    self.last_index = max(self.last_index, entry.index)
                message.entries = message.entries[:number]
                return message if number else None
        return message


def _has_raised_limit(entry: Entry) -> bool:
    change = decode_conf_change(entry)
    return change is not None and (annotation(change.context, LEARNERS_MAX) or 0) > 1


def _newest_first(log: Log, applied_index: int) -> Iterator[Entry]:
    return reversed(log.between(log.compacted, applied_index))


def last_v2_entry(log: Log, applied_index: int) -> int:
    """Return the index of the last v2 entry up to `applied_index`, or 0 if the log has none."""
    return next((entry.index for entry in _newest_first(log, applied_index) if is_v2(entry)), 0)


def last_unlimited_learner_entry(log: Log, applied_index: int) -> int:
    """Return the index of the last applied entry that adds a learner without a limit, or 0.

    Such entries date from older members. A member applies its own `--max-learners` to them.
    """
    for entry in _newest_first(log, applied_index):
        change = decode_conf_change(entry)
        if (
            change is not None
            and change.type == ConfChangeType.ADD_LEARNER_NODE
            and annotation(change.context, LEARNERS_MAX) is None
        ):
            return entry.index
    return 0


def last_higher_version_entry(log: Log, applied_index: int, version: Minor) -> int:
    """Return the index of the last applied entry that set a cluster version above `version`, or 0.

    After a downgrade, a new etcd member of the lower version would exit when applying that entry.
    """
    for entry in _newest_first(log, applied_index):
        # The size and the substring only spare this loop from parsing most entries.
        if entry.type == EntryType.NORMAL and len(entry.data) < 64 and b".0" in entry.data:
            with suppress(DecodeError):
                _, field_number, body = parse_internal(entry.data)
                if field_number == CLUSTER_VERSION_SET:
                    found = major_minor(ClusterVersionSetRequest.decode(body).ver)
                    if found is not None and found > version:
                        return entry.index
    return 0


def is_v2(entry: Entry) -> bool:
    """Whether `entry` is a v2 API request in petcd's log format."""
    return entry.type == EntryType.NORMAL and bool(entry.data) and is_v2_request(entry.data)


def is_v2_request(data: bytes) -> bool:
    """Whether the entry payload `data` is a v2 API request in petcd's log format."""
    try:
        return parse_internal(data)[1] == V2
    except DecodeError:
        return False
