"""The metric of each fact. A member writes its metrics from these tables."""

from collections.abc import Sequence
from typing import NamedTuple

from petcd.base.prometheus import Family, counter, gauge
from petcd.doctor.survey import volumes_of
from petcd.wire.codec import Message
from petcd.wire.doctor import DiskFacts, MemberFacts, Volume


class Gauge(NamedTuple):
    """A metric whose value is the message field `field`, divided by `scale`."""

    name: str
    field: str
    text: str
    scale: int = 1


MEMBER = (
    Gauge("petcd_auth_enabled", "has_auth", "1 if authentication is enabled, 0 otherwise."),
    Gauge(
        "petcd_peer_port_open",
        "has_open_peer_port",
        "1 if the peer port accepts callers without a peer certificate, 0 otherwise.",
    ),
    Gauge(
        "petcd_heartbeat_interval_seconds",
        "heartbeat_ms",
        "The value of --heartbeat-interval.",
        1000,
    ),
    Gauge(
        "petcd_election_timeout_seconds", "election_ms", "The value of --election-timeout.", 1000
    ),
    Gauge(
        "petcd_wal_sync_recent_seconds",
        "sync_us",
        "The median duration of the latest WAL syncs, or the age of a sync that hangs.",
        1_000_000,
    ),
)
SCRUB = (
    Gauge(
        "petcd_scrub_age_seconds",
        "age_s",
        "The time since the member last finished verifying all database checksums.",
    ),
    Gauge("petcd_scrub_interval_seconds", "interval_s", "The value of --scrub-interval."),
)
BACKUP = (
    Gauge(
        "petcd_backup_restorable_age_seconds",
        "age_ms",
        "The age of the newest state that the backup can restore. While a needed file is missing "
        "or corrupt, the time since the member started.",
        1000,
    ),
    Gauge(
        "petcd_backup_last_snapshot_timestamp_seconds",
        "snapshot_unix_s",
        "The Unix time of the newest backup snapshot, or 0 if it is unknown.",
    ),
    Gauge("petcd_backup_failures_total", "failures", "The total number of failed backup writes."),
    Gauge(
        "petcd_backup_key_mismatch",
        "has_key_mismatch",
        "1 if the member's key file cannot decrypt the backup, or the files that another member is "
        "adding to the backup, and 0 otherwise.",
    ),
)
REMOTE_COPY = Gauge(
    "petcd_backup_remote_age_seconds",
    "age_ms",
    "The time since --backup-remote last had all backup files, at most the member's uptime.",
    1000,
)
VERIFICATION = Gauge(
    "petcd_backup_verification_failed",
    "is_verification_failing",
    "1 if the last verification failed, and 0 otherwise.",
)
VOLUME = (
    Gauge("petcd_volume_free_bytes", "free_bytes", "The free space of a volume."),
    Gauge("petcd_volume_size_bytes", "total_bytes", "The size of a volume."),
    Gauge(
        "petcd_volume_full_in_seconds",
        "full_in_s",
        "The time until a volume is full at its recent rate, or 0 if it is not filling steadily.",
    ),
)
MEMBERSHIP_WAITING = "petcd_membership_waiting"
INVALID_SETTING = "petcd_security_setting_invalid"
ROUND_TRIP = "petcd_peer_round_trip_recent_seconds"
CERTIFICATE_EXPIRY = "petcd_certificate_expiry_timestamp_seconds"


def families_of(gauges: Sequence[Gauge], message: Message | None) -> list[Family]:
    """Return the metrics of the fields that are set in `message`."""
    return [
        (counter if each.name.endswith("_total") else gauge)(
            each.name, each.text, int(value) if each.scale == 1 else value / each.scale
        )
        for each in gauges
        if (value := getattr(message, each.field, None)) is not None
    ]


def member_families(facts: MemberFacts) -> list[Family]:
    """Return the metrics of the facts that etcd's metrics and the backup's metrics do not cover."""
    waiting, links = facts.membership_waiting, facts.connected
    return [
        *families_of(MEMBER, facts if facts.is_complete else None),
        *families_of(SCRUB, facts.scrub),
        *(_disk_families(facts.disks, volumes_of(facts)) if facts.disks else ()),
        gauge(
            "petcd_peers_disconnected",
            "The number of other members to which this member has no connection.",
            links.known - len(links.IDs) if links else None,
        ),
        gauge(
            "petcd_condition",
            "1 for each warning of the server log that still needs an operator.",
            [(labels, 1) for labels in sorted({(c.code, c.severity) for c in facts.conditions})],
            by=("code", "severity"),
        ),
        gauge(
            MEMBERSHIP_WAITING,
            "1 while the leader postpones an automatic membership change, with the reason.",
            [((waiting,), 1)] if waiting else [],
            by=("reason",),
        ),
        gauge(
            INVALID_SETTING,
            "1 for each security setting that is not in effect as written.",
            [((name,), 1) for name in facts.invalid_settings],
            by=("setting",),
        ),
        gauge(
            ROUND_TRIP,
            "The shorter of the last two round-trip times to each peer.",
            [((f"{each.ID:x}",), each.time_us / 1e6) for each in facts.round_trips],
            by=("To",),
        ),
        gauge(
            CERTIFICATE_EXPIRY,
            "The Unix time at which a certificate expires, by the flag that names its file.",
            [((each.use,), each.unix_s) for each in facts.certificates],
            by=("use",),
        ),
    ]


def _disk_families(disks: DiskFacts, volumes: list[Volume]) -> list[Family]:
    return [
        *(
            gauge(
                each.name,
                each.text,
                [((one.use,), getattr(one, each.field)) for one in volumes],
                by=("use",),
            )
            for each in VOLUME
        ),
        gauge(
            "petcd_self_repairs",
            "The number of recorded times that the member has replaced its data by itself.",
            len(disks.repairs),
        ),
        gauge(
            "petcd_set_aside_copies",
            "The number of old or corrupt copies of the data in the data directory.",
            len(disks.set_aside),
        ),
    ]
