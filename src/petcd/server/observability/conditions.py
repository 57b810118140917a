"""Turns the warnings and errors of a member's log into conditions that doctor reports.

Every warning and error message is in one of two tables, which `test_conditions.py` enforces:

    CONDITIONS   an operator should act: `petcd doctor`, the console and the metrics show it
    QUIET        nothing needs doing, or another finding shows the problem

A condition must end with its cause. A message that repeats while its cause lasts declares
`lasts_s`. Otherwise, the code calls `end_condition`, or the condition lasts until the process
exits. The log level has no effect on conditions.

Invariant: a condition reveals only its message and the fields that it `shows`.
"""

import errno
import os
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple, Protocol

from petcd.base.go_text.redaction import redact_urls
from petcd.storage.anchors import real_paths
from petcd.wire.doctor import ConditionFacts

ENDED = "a condition has ended"
ACTIVE_MAX = 64
DETAIL_CHARACTERS_MAX = 500
_FOREVER = float("inf")


class Condition(NamedTuple):
    """What doctor makes of a log message.

    Attributes:
        code: The finding's code.
        advice: What to do. The `advice` field of the log line takes precedence.
        severity: `warning`, `critical`, or `setup` for a member that works as it was configured.
        lasts_s: The condition ends if the message has not recurred for this long.
        times: The number of occurrences from which the message counts.
        apart_s: Repetitions within this time are one occurrence.
        until: Another log message that ends the condition.
        shows: The fields of the log line that doctor may show.
        peer: The field with the ID or URL of the other member. Each peer has its own condition.
    """

    code: str
    advice: str = ""
    severity: str = "warning"
    lasts_s: float = _FOREVER
    times: int = 1
    apart_s: float = 0.0
    until: str = ""
    shows: tuple[str, ...] = ("error", "reason")
    peer: str = ""


_BACKUP = Condition(
    "backup_failing",
    "Make the backup directory writable for the member's user, on a responsive volume with space.",
    until="the backup is up to date again",
)
_SNAPSHOT = Condition(
    "snapshot_failing", "Check the disk and its free space. The leader retries.", lasts_s=20
)
_CORRUPTION = Condition("disk_corruption", lasts_s=86_400, shows=("damage",))
_SCRUB = Condition("scrub_failing", "Check the disk.", until="scrubbed the database")
_FORCED = Condition("force_flag_set", severity="setup")
_LINK = Condition(
    "link_broken", lasts_s=30, until="prober detected unhealthy status", peer="remote_peer_id"
)
_REJECTED = Condition("client_rejected", lasts_s=25, shows=("source", "method", "error"))
_PEER_REJECTED = _REJECTED._replace(
    code="peer_rejected",
    advice="If the source is a member, correct its peer certificate or address. Otherwise, point "
    "the source to a client URL, or stop it.",
)
_STALLS = Condition(
    "slow_process",
    "Check the host's CPU load, swapping and hypervisor, the member's CPU limit, and `petcd top`.",
    lasts_s=10,
    times=2,
    shows=("stalled",),
)
_SECOND = Condition("second_cluster", "", "critical", lasts_s=25, shows=("source",), peer="source")
_LOOKUP = Condition("lookup_failing", "Check the name, DNS and the network.", lasts_s=10)

CONDITIONS: dict[str, Condition] = {
    # Files and disks
    "cannot use a file that this member needs": Condition(
        "file_unusable",
        "Restore the file, and give the member's user access. Do not restart the member before.",
    ),
    "a volume has no free inodes": Condition(
        "inodes_exhausted",
        "The volume has too many files, whatever their size. Delete unneeded files outside the "
        "data and WAL directories, or enlarge the file system. The member exits if it cannot "
        "create its next file.",
    ),
    "cannot write the audit log": Condition("audit_log_failing", "Free space on its volume."),
    "failed to reopen the audit log; still writing to the old file": Condition(
        "audit_log_failing", "Let the member's user write the file, and send SIGHUP again."
    ),
    "this member's disk has no room for more data": Condition(
        "disk_outgrown", shows=("state", "file_bytes")
    ),
    "a disk is too small for a full space quota": Condition("disk_too_small", severity="setup"),
    "failed to scrub the database": _SCRUB,
    "failed to rewrite the corrupt WAL": _SCRUB._replace(severity="critical"),
    "rewrote the corrupt WAL from memory": _CORRUPTION,
    "rewrote the corrupt format file": _CORRUPTION,
    "rewrote the corrupt database from its verified rows; no data was lost": _CORRUPTION,
    "failed to create a snapshot for a peer": _SNAPSHOT._replace(peer="to"),
    "aborted a snapshot transfer: the disk is nearly full": _SNAPSHOT,
    "failed to save incoming database snapshot": _SNAPSHOT._replace(times=2),
    "failed to load a received snapshot": _SNAPSHOT,
    # Backup
    "cannot write to the backup directory": _BACKUP,
    "cannot start the backup thread": _BACKUP._replace(advice="Raise the limit on threads."),
    "the backup directory is too slow; the backup continues when it has caught up": _BACKUP,
    "cannot write a periodic backup snapshot": _BACKUP._replace(
        until="wrote a backup snapshot", lasts_s=600
    ),
    "cannot check, merge or delete backup files": _BACKUP._replace(
        code="backup_cleanup_failing", advice="Correct the named file or directory.", until=""
    ),
    "removed the oldest backup files early, because of the size limit": Condition(
        "backup_shortened",
        "To keep more history, enlarge the volume, free space outside the backup directory, or "
        "raise --backup-max-bytes.",
        "setup",
        lasts_s=86_400,
        shows=("restorable_since",),
    ),
    "the backup will pause, because its size limit is too small for the retention": Condition(
        "backup_disk_filling",
        "Enlarge the volume, raise --backup-max-bytes, or shorten or remove --backup-retention.",
        lasts_s=900,
        shows=("full_in",),
    ),
    "cannot complete the backup verification": Condition(
        "backup_verification_incomplete",
        "This says nothing about the backup itself. Give the scratch directory "
        "(--backup-verify-dir) room for a copy of the database. The member retries within an hour.",
    ),
    "the backup hook command failed": Condition(  # The command's output may contain secrets.
        "backup_hook_failing", "The member's log has the command's output.", shows=("result",)
    ),
    "continuous backup is disabled, because it would not be encrypted": _BACKUP,
    # Resources
    "almost out of memory; rejecting writes except deletes": Condition(
        "memory_low",
        severity="critical",
        until="memory is available again; accepting writes",
        shows=("limit_bytes",),
    ),
    "out of memory; a task was aborted": Condition(
        "memory_low", "Raise the member's memory limit.", lasts_s=30
    ),
    "the process stalls for most of the time": _STALLS,
    # A median hides short stalls, although each can cause an election.
    "the process was paused for longer than the election timeout": _STALLS._replace(
        lasts_s=30, times=3
    ),
    "slow fdatasync": Condition(
        "slow_syncs", "Find what else uses the member's disk.", lasts_s=30, times=3, shows=("took",)
    ),
    "requests take more than a second": Condition(
        "slow_requests",
        "Find the most expensive clients and prefixes with `petcd top`, and reduce their load.",
        lasts_s=12,
        times=3,  # One pause or election delays the requests of at most two windows.
        shows=("source", "method", "up_to"),
    ),
    "refused client connections": Condition(
        "connections_refused", lasts_s=10, shows=("connections_max", "source", "its_connections")
    ),
    # Callers. Rejecting a caller that breaks the rules is the configured behavior.
    "a certificate is rejected repeatedly on the client port": _REJECTED._replace(
        advice="Correct that client's certificate or CA file, or the member's certificate."
    ),
    "a client's connections are rejected repeatedly": _REJECTED._replace(
        advice="Correct that client's URL, TLS or keepalive settings. A load balancer can check "
        "--listen-metrics-urls instead.",
        severity="setup",
    ),
    "a client's requests are rejected repeatedly": _REJECTED._replace(
        code="requests_rejected",
        advice="Correct the client's credentials, permissions or requests, or raise the limit.",
        severity="setup",
    ),
    "a certificate is rejected repeatedly on the peer port": _PEER_REJECTED,
    "connections to the peer port are rejected repeatedly": _PEER_REJECTED._replace(
        severity="setup"
    ),
    # Other members and services
    # Rolling restarts never count, because they also restart the member that counts.
    "a peer has stopped": Condition(
        "member_restarting", lasts_s=45, times=3, peer="remote_peer_id"
    ),
    "lost TCP streaming connection with remote peer": _LINK._replace(
        code="link_unstable", times=4, apart_s=3, until=""
    ),
    "prober found high clock drift": _LINK._replace(
        code="clock_drift", times=2, shows=("clock_drift",)
    ),
    "prober found that large requests time out": _LINK._replace(code="link_drops_packets"),
    "prober cannot open a new connection": _LINK._replace(
        code="link_rejects_connections", advice="Check the firewall rules, DNS and the peer's log."
    ),
    "ignoring a member whose petcd is too old": Condition(
        "peer_too_old", "Upgrade petcd on that member.", lasts_s=15, peer="remote_peer_id"
    ),
    "request sent was ignored by remote peer": Condition(
        "peer_rejects_requests",
        "Check that the process at the peer URL is a member of this cluster, and read its log.",
        lasts_s=3,
        times=60,  # A peer rejects a new member until it has applied the membership change.
        peer="remote_peer_id",
    ),
    "rejected request from incompatible peer": Condition(
        "foreign_peer",
        "Another cluster's member calls this peer URL. Stop that member, and keep its data.",
        lasts_s=3,
        times=60,
        shows=("error", "remote_peer_id", "remote_peer_cluster_id"),
    ),
    "a former member runs in another cluster": _SECOND,
    "another cluster has retired this member": _SECOND._replace(code="cluster_replaced"),
    "a peer reports this member's removal, but no quorum confirms the removal": Condition(
        "removal_unconfirmed", severity="critical", lasts_s=15, times=2, shows=("remote_peer_ids",)
    ),
    "not promoting a learner whose hash differs from the leader's": Condition(
        "learner_rejected", lasts_s=30, peer="member_id"
    ),
    "removed a member whose version is too old": Condition("learner_rejected", lasts_s=300),
    "--etcd-version keeps the downgrade from completing": Condition(
        "downgrade_blocked", "Complete or cancel the downgrade."
    ),
    "failed to resolve URL Host": _LOOKUP._replace(shows=("host", "error"), peer="remote_peer_id"),
    "retry connecting to discovery service": _LOOKUP._replace(  # The error may quote the token.
        lasts_s=_FOREVER, until="starting an etcd server", shows=()
    ),
    "cannot use the Kubernetes API": Condition(
        "kubernetes_api_failing", "Check the pod's service account.", lasts_s=45, times=2
    ),
    "failed to export traces": Condition(
        "tracing_failing", "Check --distributed-tracing-address, and start the collector."
    ),
    # Setup
    "a change takes effect at the next restart": Condition(
        "restart_differs",
        "Undo the change unless it is intended. A restart applies changed settings, and "
        "`systemctl enable etcd` enables the unit.",
        "setup",
    ),
    "a setting needs attention": Condition(
        "setting_ignored", "Correct or remove the setting, and restart the member.", "setup"
    ),
    "--force-new-cluster made this member the only member of its cluster": _FORCED,
    "ignoring --force-new-cluster, which an earlier start had too": _FORCED,
    "some users accept an empty password": Condition("empty_passwords", severity="setup"),
    "the v2 API gives clients without credentials the permissions of the role guest; to deny them "
    "access, delete that role or start with --v2-guest-access=false": Condition(
        "guest_access", "If that access is intended, ignore this finding.", "setup"
    ),
    "google-crc32c has no C extension here, so writes are slow: WAL checksums take about "
    "0.2 s per MiB": Condition("slow_build", severity="setup"),
    "petcd was installed as plain Python, which has about half the throughput": Condition(
        "slow_build", severity="setup"
    ),
}

QUIET: dict[str, tuple[str, ...]] = {
    "routine": (
        "created the backup directory, which did not exist",
        "delaying the shutdown to keep the quorum",
        "discovery cluster is full, falling back to proxy",
        "discovery token is ignored since cluster already initialized; valid logs are found",
        "found invalid file under data directory",
        "opening a directory that has appeared",
        "received SIGHUP in a terminal; shutting down",
        "restoring the order of the database's commits",
        "stopping without waiting for the backup directory",
        "the backup hook has skipped some files",
        "cannot copy the backup to --backup-remote",
        "the wall clock has jumped; restores by time may be ambiguous",
        "truncated a torn write at the end of the WAL",
        "failed to notify systemd",
    ),
    "the caller gets the error": (
        "evicted a stalled client connection",
        "failed to defragment",
        "failed to find remote peer in cluster",
        "failed to unmarshal Raft message",
        "rejected Raft message",
        "rejected a stream on a learner",
        "rejected connection",
        "rejected stream from remote peer because it was removed",
    ),
    "retried, or followed by another message": (
        "automatic leadership transfer failed",
        "cannot continue the backup; writing a snapshot",
        "could not compare hashes with a member",
        "failed hash check",
        "failed to remove the member",
        "leadership transfer failed",
        "removing a new member whose version is too old",
        "skipped revision in compaction hash check; was not able to check all peers",
        "the scrub found a corrupt WAL segment",
    ),
    "member_failing member_lagging slow_disk slow_network": (
        "a step blocked the event loop for too long",
        "apply request took too long",
        "dropped internal Raft message since sending buffer is full (overloaded network)",
        "failed to send a snapshot",
        "failed to send database snapshot",
        "leader failed to send out heartbeat on time; took too long, leader is overloaded likely "
        "from slow disk",
        "holding back writes, because a removed member may still have a quorum",
        "request stats",
        "timed out waiting for read index response (local node might have slow network)",
        "waiting for ReadIndex response took too long, retrying",
    ),
    "link_broken member_unreachable peer_tls_failed": (
        "TLS connections will fail with this certificate",
        "peer became inactive (message send to peer failed)",
        "prober detected unhealthy status",
    ),
    "member_exited member_waiting": (
        "failed to publish local member to cluster through raft",
        "the member has been permanently removed from the cluster",
        "waiting for a volume to be mounted",
    ),
    "alarm_corrupt alarm_nospace member_data_corrupt quota_nearly_full": (
        *("alarm disarmed", "alarm raised"),
        "denied a request for the database",
        "detected compaction hash mismatch",
        "failed to send the database to a corrupt member",
        "found hash mismatch",
        "the database is approaching its quota, at which the cluster rejects writes",
        "this member has a CORRUPT alarm and was not repaired",
        "waiting to repair the corrupt database",
    ),
    "data_set_aside member_repaired other_history": (
        "ignoring a leader that has another history",
        "joining the cluster with a new member ID",
        "replaced the corrupt database with a copy from another member",
        "set the old data aside",
    ),
    "backup_key_mismatch backup_not_restorable backup_stale backup_verification_failed": (
        "backup verification failed",
        "discarding history that a stalled or disconnected backup may need",
        "not writing the backup, because --backup-key-file cannot decrypt it",
        "the backup has a gap because the missing revisions are compacted",
        "the backup has a gap because the disk has no room for the missing revisions",
        "the backup is not up to date",
        "the cluster's history does not continue the backup; starting a new timeline",
    ),
    "auth_disabled file_unusable peer_auth_disabled security_setting_invalid version_skew": (
        "--user-rate-limits has no effect, because authentication is disabled",
        "a security setting is not in effect as written",
        "authentication is disabled, so every client has full access",
        "cannot raise the cluster version to --etcd-version yet",
        "certificates not renewed",
        "the peer port does not authenticate its callers, who can bypass client authentication",
    ),
}
"""The messages that are no conditions, by the reason, or by the findings that show the problem."""

_ENDING = frozenset(each.until for each in CONDITIONS.values() if each.until)


class _DebugLog(Protocol):
    def debug(self, message: str, **fields: object) -> None: ...


def end_condition(log: _DebugLog, message: str, subject: str = "") -> None:
    """End the condition of a warning, or only that of one `subject`: a peer's ID, or a path."""
    log.debug(ENDED, warning=message, subject=subject)


class _Active(NamedTuple):
    facts: ConditionFacts
    occurrences: int
    seen_s: float
    until_s: float


class Conditions:
    """The active conditions of one process. Each change is one dictionary operation, so any thread
    may log."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._active: dict[tuple[str, str], _Active] = {}

    def observe(self, message: str, fields: dict[str, object]) -> None:
        """Start, renew or end conditions for a log line.

        A line with a variable text names its row, or None, in the field `condition`. That field is
        removed.
        """
        if row := str(fields.pop("condition", None) or ""):
            self._start(row, message, {"reason": message})
        elif message in CONDITIONS:
            subject = fields.get(CONDITIONS[message].peer) or fields.get("path", "")
            self._start(message, str(subject), fields)
        elif message == ENDED:
            self._end(lambda each: each == fields["warning"], str(fields["subject"]))
        elif message in _ENDING:
            subject = str(fields.get("remote_peer_id", ""))
            self._end(lambda each: CONDITIONS[each].until == message, subject)

    def _start(self, message: str, subject: str, fields: Mapping[str, object]) -> None:
        condition, now_s = CONDITIONS[message], self._now_s()
        before = self._active.get((message, subject))
        if before and now_s < before.seen_s + condition.apart_s:
            return
        if before is None and len(self._active) >= ACTIVE_MAX:
            self._active = {k: v for k, v in list(self._active.items()) if v.until_s > now_s}
            if len(self._active) >= ACTIVE_MAX:
                return
        shown = (
            f"{name.replace('_', ' ')} " * (name not in ("error", "reason")) + str(fields[name])
            for name in condition.shows
            if name in fields
        )
        advice = str(fields.get("advice", ""))
        facts = ConditionFacts(
            code=condition.code,
            severity=condition.severity,
            message=message,
            advice=f"{advice[:1].upper()}{advice[1:]}." if advice else condition.advice,
            detail=shareable(", ".join(shown)),
            path=shareable(str(fields.get("path", ""))),
            source=shareable(str(fields.get("source", ""))) if "source" in condition.shows else "",
        )
        with suppress(ValueError):
            names_peer = condition.peer or "remote_peer_id" in condition.shows
            facts.peer = int(subject or str(fields.get("remote_peer_id")), 16) if names_peer else 0
        facts.is_denied = system_error_in(facts.detail) == os.strerror(errno.EACCES)
        count = 1 + (before.occurrences if before and before.until_s > now_s else 0)
        self._active[message, subject] = _Active(facts, count, now_s, now_s + condition.lasts_s)

    def _end(self, is_ended: Callable[[str], bool], subject: str) -> None:
        for key in list(self._active):
            if is_ended(key[0]) and subject in ("", key[1]):
                self._active.pop(key, None)

    def active(self) -> list[ConditionFacts]:
        """Return copies of the conditions that hold now."""
        return [
            ConditionFacts.decode(each.facts.encode())
            for (message, _), each in list(self._active.items())
            if each.until_s > self._now_s() and each.occurrences >= CONDITIONS[message].times
        ]


def system_error_in(text: str) -> str:
    """Return the system error in a text, such as "Permission denied", which reveals no names."""
    known = (os.strerror(number) for number in errno.errorcode) if text else ()
    return max((each for each in known if each.lower() in text.lower()), key=len, default="")


def shareable(text: str) -> str:
    """Return a text for other members and doctor: short, valid Unicode, without URL passwords."""
    return redact_urls(real_paths(text))[:DETAIL_CHARACTERS_MAX].encode(errors="replace").decode()
