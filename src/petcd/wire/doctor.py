"""Messages of the cluster checks (`petcd.doctor`) that the command and the console share.

A member serves its `MemberFacts` in `/petcd/state` and on the peer port. `DoctorResponse` is the
report that the console receives as JSON.
"""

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

SHUT_DOWN, CRASHED = "shut_down", "crashed"


class RoundTrip(Message):
    """The network round-trip time to the member with this ID."""

    ID: int = field(1, UINT64)
    time_us: int = field(2, INT64)


class CertificateExpiry(Message):
    """When a certificate expires. ``use`` is the flag that names the file, such as `cert-file`."""

    use: str = field(1, STRING)
    unix_s: int = field(2, INT64)


class ClientCertificate(Message):
    """A client's certificate that expires soon. ``name`` is its CN, and ``source`` the client's
    host. Both are empty if they are withheld."""

    name: str = field(1, STRING)
    source: str = field(2, STRING)
    unix_s: int = field(3, INT64)


class RemoteCopyFacts(Message):
    """A member's copy at `--backup-remote`. It was last complete ``age_ms`` ago, or not yet in this
    process unless ``has_copied``. ``failure`` is the result of a failed last attempt."""

    age_ms: int = field(1, INT64)
    has_copied: bool = field(2, BOOL)
    failure: str = field(3, STRING)


class BackupFacts(Message):
    """The state of a member's continuous backup. ``age_ms`` is the age of the newest state that the
    backup can restore, and ``snapshot_unix_s`` the time of its newest snapshot."""

    age_ms: int = field(1, INT64)
    snapshot_unix_s: int = field(2, INT64)
    failures: int = field(3, INT64)
    is_verification_failing: bool = field(4, BOOL)
    has_key_mismatch: bool = field(5, BOOL)
    remote: RemoteCopyFacts | None = field(6, RemoteCopyFacts)


class ScrubFacts(Message):
    """The time since a member last verified its whole database. ``interval_s`` is 0 if disabled."""

    age_s: int = field(1, INT64)
    interval_s: int = field(2, INT64)


class ConnectedPeers(Message):
    """The members to which a member has a working peer connection, out of ``known`` peers."""

    IDs: list[int] = field(1, UINT64, PACKED)
    known: int = field(2, UINT32)


class PeerFacts(Message):
    """An entry of a member's stored member list, and what the member knows about that peer.

    ``is_dialed`` is true if a connection that the member opened to the peer's URL works.
    ``is_one_way`` is true if that URL refuses connections while the peer's own connection works.
    ``exit_case`` is the `Fault` that the peer announced when it exited, with ``exit_error``, and
    ``exit_fault`` is its kind. ``exit_denied_dir`` is its data directory, if it had no access.
    ``error`` says why the last probe of the peer has failed. ``last_stop`` is `SHUT_DOWN` or
    `CRASHED` if the peer has closed its streams and its port, and has not connected since.
    """

    ID: int = field(1, UINT64)
    name: str = field(2, STRING)
    peer_urls: list[str] = field(3, STRING, REPEATED)
    client_urls: list[str] = field(4, STRING, REPEATED)
    is_learner: bool = field(5, BOOL)
    has_started: bool = field(6, BOOL)
    is_dialed: bool = field(7, BOOL)
    has_tls_error: bool = field(8, BOOL)
    exit_fault: str = field(9, STRING)
    is_one_way: bool = field(10, BOOL)
    exit_error: str = field(11, STRING)
    error: str = field(12, STRING)
    last_stop: str = field(14, STRING)
    exit_case: str = field(15, STRING)
    exit_denied_dir: str = field(16, STRING)


class Setting(Message):
    """A flag that is set, and that advice needs. ``value`` is empty if it is withheld."""

    name: str = field(1, STRING)
    value: str = field(2, STRING)


class StateFacts(Message):
    """A member's startup state and data. The numbers are 0 until the data is loaded.

    Until Raft runs, ``set_aside_for`` is the `Fault` for which this start replaces its data.
    ``has_users_or_leases`` also counts roles, but not what an initial root password creates.
    ``fault`` is the `Fault` that ``reason`` describes. Only petcd 0.7.0 leaves it empty.
    ``silent_urls`` are the --join URLs for which a bootstrap waits.
    """

    phase: str = field(1, STRING)
    reason: str = field(2, STRING)
    member_id: int = field(3, UINT64)
    cluster_id: int = field(4, UINT64)
    timeline_id: int = field(5, UINT64)
    timeline_claim: str = field(6, STRING)
    last_term: int = field(7, UINT64)
    last_index: int = field(8, UINT64)
    revision: int = field(9, INT64)
    runs_raft: bool = field(10, BOOL)
    has_leader: bool = field(11, BOOL)
    peers: list[PeerFacts] = field(12, PeerFacts, REPEATED)
    settings: list[Setting] = field(13, Setting, REPEATED)
    set_aside_for: str = field(14, STRING)
    has_users_or_leases: bool = field(15, BOOL)
    fault: str = field(16, STRING)
    silent_urls: list[str] = field(17, STRING, REPEATED)


class Volume(Message):
    """The space for the `data`, `wal` or `backup` directory. ``full_in_s`` is 0 if unknown."""

    use: str = field(1, STRING)
    free_bytes: int = field(2, INT64)
    total_bytes: int = field(3, INT64)
    full_in_s: int = field(4, INT64)


class SelfRepair(Message):
    """A member has replaced its data with a peer's, because of the `Fault` ``fault``."""

    fault: str = field(1, STRING)
    unix_s: int = field(2, INT64)


class DiskFacts(Message):
    """A member's disks. ``set_aside`` has the paths of old data, relative to the data directory.

    If ``records_starts`` is true, ``unclean_start_ages_s`` has the time since each start of the
    last day that did not follow a graceful stop.
    """

    volumes: list[Volume] = field(1, Volume, REPEATED)
    repairs: list[SelfRepair] = field(2, SelfRepair, REPEATED)
    set_aside: list[str] = field(3, STRING, REPEATED)
    unclean_start_ages_s: list[int] = field(4, UINT64, PACKED)
    records_starts: bool = field(5, BOOL)


class BackupHistory(Message):
    """The end of a history in a backup directory. ``label`` is its value for `--timeline`.

    Members record a ``timeline_id`` and a Raft ``index``, and `petcd backup run` a ``cluster_id``.
    """

    label: str = field(1, STRING)
    revision: int = field(2, INT64)
    index: int = field(3, UINT64)
    timeline_id: int | None = field(4, UINT64, oneof="writer")
    cluster_id: int | None = field(5, UINT64, oneof="writer")


class BackupDirectoryFacts(Message):
    """A backup directory. ``problem`` is "", `unavailable`, `key` or in `BACKUP_PROBLEMS`."""

    problem: str = field(1, STRING)
    histories: list[BackupHistory] = field(2, BackupHistory, REPEATED)
    volumes: list[Volume] = field(3, Volume, REPEATED)


class ConditionFacts(Message):
    """A warning of a member's log that still holds. ``severity`` may be `setup`. ``peer`` is the ID
    of another member that the warning is about, ``path`` is a file that it is about, and ``source``
    is the address of a caller or of another cluster's member. ``is_denied`` is true if file
    permissions are the cause."""

    code: str = field(1, STRING)
    severity: str = field(2, STRING)
    message: str = field(3, STRING)
    advice: str = field(4, STRING)
    detail: str = field(5, STRING)
    peer: int = field(6, UINT64)
    path: str = field(7, STRING)
    source: str = field(8, STRING)
    is_denied: bool = field(9, BOOL)


class MemberFacts(Message):
    """What one member reveals about itself. A field is absent or zero if it is unknown.

    ``is_complete`` is false for etcd, which reports neither ``has_auth``, nor
    ``backup``, nor all of their ``certificates``. ``membership_waiting`` is a leader's reason for
    postponing an automatic membership change. ``invalid_settings`` names the protective flags that
    have a mistake. Only a member that is ready has a ``status``. ``quota_full_in_s`` estimates the
    time until the database reaches its quota. ``has_conditions`` is true for petcd.
    ``shared`` has the settings that should be equal on all members.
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
    state: StateFacts | None = field(17, StateFacts)
    disks: DiskFacts | None = field(18, DiskFacts)
    backup_directory: BackupDirectoryFacts | None = field(19, BackupDirectoryFacts)
    quota_full_in_s: int = field(20, INT64)
    conditions: list[ConditionFacts] = field(21, ConditionFacts, REPEATED)
    has_conditions: bool = field(22, BOOL)
    shared: list[Setting] = field(23, Setting, REPEATED)
    client_certificates: list[ClientCertificate] = field(24, ClientCertificate, REPEATED)


class DoctorRequest(Message):
    """Check the cluster. With ``compare_hashes``, every voter reads its whole key history."""

    compare_hashes: bool = field(1, BOOL)


class FindingParam(Message):
    """A value that the text of a finding contains, formatted for display."""

    name: str = field(1, STRING)
    value: str = field(2, STRING)


class Step(Message):
    """A shell command for the host of the member ``host``, or for any client if that is empty.

    ``address`` is the host's name or IP address, if that is known.
    """

    host: str = field(1, STRING)
    command: str = field(2, STRING)
    address: str = field(3, STRING)


class Finding(Message):
    """One problem. ``code`` and ``params`` identify the English ``problem`` and ``advice``, so that
    a client can translate them. ``member_id`` is 0 if the problem concerns the whole cluster.

    ``kind`` is `incident`, `setup`, or `consequence` of the last incident before this finding.
    ``fallback`` applies only if ``commands`` do not help and the condition ``fallback_if`` holds.
    """

    code: str = field(1, STRING)
    check: str = field(2, STRING)
    severity: str = field(3, STRING)
    member_id: int = field(4, UINT64)
    params: list[FindingParam] = field(5, FindingParam, REPEATED)
    problem: str = field(6, STRING)
    advice: str = field(7, STRING)
    kind: str = field(8, STRING)
    commands: list[Step] = field(9, Step, REPEATED)
    fallback_if: str = field(10, STRING)
    fallback: list[Step] = field(11, Step, REPEATED)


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
    state: str = field(18, STRING)
    reason: str = field(19, STRING)
    volumes: list[Volume] = field(20, Volume, REPEATED)


class DoctorResponse(Message):
    """The report. ``passed`` names the checks that ran completely and found nothing. ``voters`` is
    0 if the member list is unknown. ``verdict`` is the ``status`` without the setup advice."""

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
    verdict: str = field(11, STRING)
    responding_voters: int = field(12, UINT32)
