"""Messages of the cluster checks that `petcd doctor` and the console share (see `api.doctor`).

A member sends its `MemberFacts` to another member on the peer port. `DoctorResponse` is the report
that the console receives as JSON.
"""

from __future__ import annotations

from petcd.wire.codec import (
    BOOL,
    INT64,
    OPTIONAL,
    PACKED,
    REPEATED,
    STRING,
    UINT32,
    UINT64,
    Message,
    field,
)
from petcd.wire.header import ResponseHeader
from petcd.wire.maintenance import StatusResponse


class RoundTrip(Message):
    """The network round-trip time to the member with this ID."""

    ID: int = field(1, UINT64)
    time_us: int = field(2, INT64)


class CertificateExpiry(Message):
    """When a certificate expires. ``use`` is the flag that names the file, such as `cert-file`."""

    use: str = field(1, STRING)
    unix_s: int = field(2, INT64)


class BackupFacts(Message):
    """The state of a member's continuous backup. ``age_ms`` is the age of the newest state that the
    backup can restore, and ``snapshot_unix_s`` the time of its newest snapshot."""

    age_ms: int = field(1, INT64)
    snapshot_unix_s: int = field(2, INT64)
    failures: int = field(3, INT64)
    is_verification_failing: bool = field(4, BOOL)
    has_key_mismatch: bool = field(5, BOOL)


class ScrubFacts(Message):
    """The time since a member last verified its whole database. ``interval_s`` is 0 if disabled."""

    age_s: int = field(1, INT64)
    interval_s: int = field(2, INT64)


class ConnectedPeers(Message):
    """The members to which a member has a working peer connection, out of ``known`` peers."""

    IDs: list[int] = field(1, UINT64, PACKED)
    known: int = field(2, UINT32)


class MemberFacts(Message):
    """What one member reveals about itself. A field is absent or zero if it is unknown.

    ``is_complete`` is false for etcd and petcd 0.1.0, which report neither ``has_auth``, nor
    ``backup``, nor all of their ``certificates``. ``membership_waiting`` is a leader's reason for
    postponing an automatic membership change. ``invalid_settings`` names the protective flags that
    have a mistake.
    """

    status: StatusResponse | None = field(1, StatusResponse)
    petcd_version: str = field(2, STRING)
    etcd_version: str = field(3, STRING)
    heartbeat_ms: int = field(4, INT64)
    election_ms: int = field(5, INT64)
    sync_us: int | None = field(6, INT64, OPTIONAL, oneof="sync")
    round_trips: list[RoundTrip] = field(7, RoundTrip, REPEATED)
    certificates: list[CertificateExpiry] = field(8, CertificateExpiry, REPEATED)
    backup: BackupFacts | None = field(9, BackupFacts)
    has_auth: bool = field(10, BOOL)
    is_complete: bool = field(11, BOOL)
    scrub: ScrubFacts | None = field(12, ScrubFacts)
    connected: ConnectedPeers | None = field(13, ConnectedPeers)
    membership_waiting: str = field(14, STRING)
    invalid_settings: list[str] = field(15, STRING, REPEATED)
    has_open_peer_port: bool = field(16, BOOL)


class DoctorRequest(Message):
    """Check the cluster. With ``compare_hashes``, every voter reads its whole key history."""

    compare_hashes: bool = field(1, BOOL)


class FindingParam(Message):
    """A value that the text of a finding contains, formatted for display."""

    name: str = field(1, STRING)
    value: str = field(2, STRING)


class Finding(Message):
    """One problem. ``code`` and ``params`` identify the English ``problem`` and ``advice``, so that
    a client can translate them. ``member_id`` is 0 if the problem concerns the whole cluster."""

    code: str = field(1, STRING)
    check: str = field(2, STRING)
    severity: str = field(3, STRING)
    member_id: int = field(4, UINT64)
    params: list[FindingParam] = field(5, FindingParam, REPEATED)
    problem: str = field(6, STRING)
    advice: str = field(7, STRING)


class Unchecked(Message):
    """A check that could not run on the named ``members``, or at all if ``members`` is empty."""

    check: str = field(1, STRING)
    reason: str = field(2, STRING)
    members: list[str] = field(3, STRING, REPEATED)
    text: str = field(4, STRING)


class MemberHealth(Message):
    """One member in the report. ``lag`` is the number of committed entries that the member has not
    applied, or -1 if unknown. ``round_trip_us`` is the time to the member's slowest peer."""

    ID: int = field(1, UINT64)
    name: str = field(2, STRING)
    is_leader: bool = field(3, BOOL)
    is_learner: bool = field(4, BOOL)
    health: str = field(5, STRING)
    lag: int = field(6, INT64)
    petcd_version: str = field(7, STRING)
    etcd_version: str = field(8, STRING)
    db_bytes: int = field(9, INT64)
    db_in_use_bytes: int = field(10, INT64)
    quota_bytes: int = field(11, INT64)
    sync_us: int = field(12, INT64)
    round_trip_us: int = field(13, INT64)
    heartbeat_ms: int = field(14, INT64)
    election_ms: int = field(15, INT64)
    backup: BackupFacts | None = field(16, BackupFacts)
    scrub: ScrubFacts | None = field(17, ScrubFacts)


class DoctorResponse(Message):
    """The report. ``passed`` names the checks that ran completely and found nothing. ``voters`` is
    0 if the member list is unknown."""

    header: ResponseHeader | None = field(1, ResponseHeader)
    status: str = field(2, STRING)
    has_quorum: bool = field(3, BOOL)
    voters: int = field(4, UINT32)
    healthy_voters: int = field(5, UINT32)
    failure_tolerance: int = field(6, UINT32)
    members: list[MemberHealth] = field(7, MemberHealth, REPEATED)
    findings: list[Finding] = field(8, Finding, REPEATED)
    unchecked: list[Unchecked] = field(9, Unchecked, REPEATED)
    passed: list[str] = field(10, STRING, REPEATED)
