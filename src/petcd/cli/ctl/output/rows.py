"""Converts responses to the rows of text that the simple and table formats share."""

from collections.abc import Sequence

from petcd.base.go_text.units import format_size
lazy from petcd.cli.ctl.output.printers import Health, SnapshotStatus
lazy from petcd.wire.cluster import MemberListResponse
lazy from petcd.wire.maintenance import HashKVResponse, StatusResponse

MEMBER_COLUMNS = ("ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner")
HEALTH_COLUMNS = ("endpoint", "health", "took", "error")
STATUS_COLUMNS = (
    *("endpoint", "ID", "version", "db size", "is leader", "is learner", "raft term"),
    *("raft index", "raft applied index", "errors"),
)
NEWER_STATUS_COLUMNS = (
    *("endpoint", "ID", "version", "storage version", "db size", "in use", "percentage not in use"),
    *("quota", *STATUS_COLUMNS[4:], "downgrade target version", "downgrade enabled"),
)
HASH_COLUMNS = ("endpoint", "hash")
SNAPSHOT_COLUMNS = ("hash", "revision", "total keys", "total size")


def truth(value: bool) -> str:
    """Format a boolean as `true` or `false`."""
    return "true" if value else "false"


def member_rows(response: MemberListResponse) -> list[list[str]]:
    """Return one row per member."""
    return [
        [
            f"{member.ID:x}",
            "started" if member.name else "unstarted",
            member.name,
            ",".join(member.peerURLs),
            ",".join(member.clientURLs),
            truth(member.isLearner),
        ]
        for member in response.members
    ]


def health_rows(found: Sequence[Health]) -> list[list[str]]:
    """Return one row of health check results per endpoint."""
    return [[item.endpoint, truth(item.healthy), item.took, item.error] for item in found]


def status_rows(found: Sequence[tuple[str, StatusResponse]]) -> list[list[str]]:
    """Return one row of status fields per endpoint."""
    rows = []
    for endpoint, status in found:
        member_id = status.header.member_id if status.header is not None else 0
        rows.append(
            [
                endpoint,
                f"{member_id:x}",
                status.version,
                format_size(status.dbSize),
                truth(status.leader == member_id),
                truth(status.isLearner),
                str(status.raftTerm),
                str(status.raftIndex),
                str(status.raftAppliedIndex),
                ", ".join(status.errors),
            ]
        )
    return rows


def has_newer_member(found: Sequence[tuple[str, StatusResponse]]) -> bool:
    """Return whether any endpoint reports etcd 3.6 or later."""
    return any(s.storageVersion and not s.version.startswith("3.5.") for _, s in found)


def newer_status_rows(found: Sequence[tuple[str, StatusResponse]]) -> list[list[str]]:
    """Return one row per endpoint, with the columns of etcdctl 3.6 and later."""
    rows = status_rows(found)
    for row, (_, status) in zip(rows, found, strict=True):
        unused = 100 - status.dbSizeInUse * 100 // status.dbSize if status.dbSize else 0
        row[4:4] = [format_size(status.dbSizeInUse), f"{unused}%", format_size(status.dbSizeQuota)]
        row.insert(3, status.storageVersion)
        downgrade = status.downgradeInfo
        row += [downgrade.targetVersion, truth(downgrade.enabled)] if downgrade else ["", "false"]
    return rows


def hash_rows(found: Sequence[tuple[str, HashKVResponse]]) -> list[list[str]]:
    """Return one row per endpoint, with the endpoint and its HashKV hash."""
    return [[endpoint, str(response.hash)] for endpoint, response in found]


def snapshot_row(status: SnapshotStatus) -> list[str]:
    """Return the row that describes a snapshot file."""
    size = format_size(status.size)
    return [f"{status.hash:x}", str(status.revision), str(status.total_keys), size]
