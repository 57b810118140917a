"""The rules that turn a survey into findings. This module does no I/O.

Each check yields its findings, and an `Unchecked` for the members whose facts it lacks. A check
that yields nothing has passed.
"""

import re
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

from petcd.api.doctor.survey import (
    HEALTHY,
    LAG_ENTRIES_MAX,
    LAGGING,
    NO_LEADER,
    NOT_STARTED,
    UNREACHABLE,
    Survey,
    Surveyed,
)
from petcd.api.doctor.texts import FINDINGS, REASONS
from petcd.base.go_text.units import format_duration, format_size
from petcd.base.member_names import with_names
from petcd.wire.doctor import Finding, FindingParam, MemberFacts, Unchecked

WARNING, CRITICAL = "warning", "critical"

QUOTA_WARNING_SHARE = 0.8
QUOTA_CRITICAL_SHARE = 0.95
CERTIFICATE_WARNING_S = 30 * 86_400
CERTIFICATE_CRITICAL_S = 7 * 86_400
BACKUP_AGE_MAX_S = 60.0
SCRUB_DELAY_MAX_S = 86_400.0
ROUND_TRIPS_PER_ELECTION_MIN = 10
"""etcd's tuning guide asks for an election timeout of at least ten round trips."""

_ALARM = re.compile(r"(?:memberID:\s*(\d+)\s+)?alarm:\s*(NOSPACE|CORRUPT)")
# These releases match results to requests by an ID that has only 16 bits of the member ID.
_SWAPPING_RELEASES = ("petcd 0.2.0", "petcd 0.3.0")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)

Results = Iterator[Finding | Unchecked]


@dataclass(frozen=True, slots=True)
class Options:
    """Which checks run, and the limits that a user can change. `now_s` is the Unix time."""

    compares_hashes: bool = False
    skipped: frozenset[str] = frozenset()
    backup_age_max_s: float = BACKUP_AGE_MAX_S
    scrub_delay_max_s: float = SCRUB_DELAY_MAX_S
    now_s: float = field(default_factory=time.time)


def unchecked(reason: str, members: Iterable[Surveyed] = ()) -> Unchecked:
    """Return the result of a check that could not run on `members`, or at all."""
    return Unchecked(reason=reason, members=[each.name for each in members], text=REASONS[reason])


def _finding(code: str, severity: str, about: Surveyed | None = None, **values: object) -> Finding:
    params = {} if about is None else {"member": about.name}
    params |= {name: str(value) for name, value in values.items()}
    problem, advice = FINDINGS[code]
    return Finding(
        code=code,
        severity=severity,
        member_id=0 if about is None else about.member.ID,
        params=[FindingParam(name=name, value=value) for name, value in params.items()],
        problem=problem.format_map(params),
        advice=advice.format_map(params),
    )


def _gaps(
    members: Sequence[Surveyed],
    is_known: Callable[[Surveyed, MemberFacts], object],
    reason: str = "not_reported",
) -> Iterator[Unchecked]:
    """Yield the members that do not respond, and the members whose facts fail `is_known`."""
    if silent := [each for each in members if each.facts is None]:
        yield unchecked("unreachable", silent)
    if unknown := [each for each in members if each.facts and not is_known(each, each.facts)]:
        yield unchecked(reason, unknown)


def _responding(survey: Survey) -> list[tuple[Surveyed, MemberFacts]]:
    return [(each, each.facts) for each in survey.members if each.facts is not None]


def _names(members: Iterable[Surveyed]) -> str:
    return ", ".join(each.name for each in members)


def _duration(seconds: float) -> str:
    milliseconds = round(seconds * 1000) if seconds < 10 else round(seconds) * 1000
    return format_duration(milliseconds * 1_000_000)


def _check_quorum(survey: Survey, _: Options) -> Results:
    voters = len(survey.voters)
    responding = survey.count_voters(HEALTHY, LAGGING, NO_LEADER)
    if not survey.is_listed and not _responding(survey):
        reasons = "; ".join(f"{each.name}: {each.error}" for each in survey.members)
        yield _finding("cluster_unreachable", CRITICAL, reason=reasons)
    elif len(survey.clusters) > 1:
        listed = (f"{each:x} ({', '.join(urls)})" for each, urls in survey.clusters.items())
        yield _finding("different_clusters", CRITICAL, clusters="; ".join(listed))
    elif survey.has_quorum:
        if not survey.failure_tolerance:
            healthy = survey.count_voters(HEALTHY)
            yield _finding("no_failure_tolerance", WARNING, healthy=healthy, voters=voters)
    elif survey.is_listed and responding < survey.quorum:
        needed = survey.quorum
        yield _finding("no_quorum", CRITICAL, responding=responding, voters=voters, needed=needed)
    else:
        if not survey.is_listed:
            yield from _quorum_by_links(survey)
        yield _finding("no_leader", CRITICAL)


def _quorum_by_links(survey: Survey) -> Results:
    """Recognize a lost quorum from the metrics alone, which need no login."""
    links = [facts.connected for _, facts in _responding(survey) if facts.connected]
    if links and survey.is_leaderless:
        reached = 1 + max(len(each.IDs) for each in links)
        members = 1 + max(each.known for each in links)
        if reached <= members // 2:
            yield _finding("quorum_lost", CRITICAL, reached=reached, total=members)


def _check_members(survey: Survey, _: Options) -> Results:
    if not survey.is_listed:
        yield unchecked("no_member_list")
    for each in survey.members if _responding(survey) else ():
        health = survey.health(each)
        if health == UNREACHABLE:
            yield _finding("member_unreachable", WARNING, each, reason=each.error)
        elif health == NOT_STARTED:
            yield _finding("member_not_started", WARNING, each)
        elif health == NO_LEADER and survey.has_quorum:
            yield _finding("member_without_leader", WARNING, each)
    for each, peer in survey.broken_links:
        yield _finding("link_broken", WARNING, each, peer=peer.name)
    if (leader := survey.leader) and leader.facts and leader.facts.membership_waiting:
        members = [(each.member.ID, each.name, each.member.peerURLs) for each in survey.members]
        reason = with_names(leader.facts.membership_waiting, members)
        yield _finding("membership_waiting", WARNING, reason=reason)
    if survey.is_listed and not survey.has_quorum and survey.count_voters(NO_LEADER):
        yield unchecked("no_leader")


def _check_lag(survey: Survey, _: Options) -> Results:
    for each in survey.members:
        if (entries := survey.lag(each) or 0) > LAG_ENTRIES_MAX:
            yield _finding("member_lagging", WARNING, each, entries=entries)
    yield from _gaps(survey.members, lambda each, facts: facts.status)


def _latency_finding(
    code: str, each: Surveyed, facts: MemberFacts, time_us: int, **values: object
) -> Finding:
    """Return a finding that is critical if the latency exceeds half of the election timeout."""
    return _finding(
        code,
        CRITICAL if time_us / 1000 > facts.election_ms / 2 else WARNING,
        each,
        latency=_duration(time_us / 1e6),
        heartbeat=_duration(facts.heartbeat_ms / 1000),
        election=_duration(facts.election_ms / 1000),
        **values,
    )


def _check_disk(survey: Survey, _: Options) -> Results:
    for each, facts in _responding(survey):
        if facts.sync_us is not None and facts.sync_us / 1000 > facts.heartbeat_ms:
            yield _latency_finding("slow_disk", each, facts, facts.sync_us)
    yield from _gaps(survey.members, lambda each, facts: facts.sync_us is not None, "not_measured")


def _check_network(survey: Survey, _: Options) -> Results:
    """Report the slowest link of each member, and each pair of members only once."""
    peers = {each.member.ID: each for each, _ in _responding(survey)}
    reported: set[tuple[int, int]] = set()
    for each, facts in _responding(survey):
        trips = [trip for trip in facts.round_trips if trip.ID in peers]
        trip = max(trips, key=lambda trip: trip.time_us, default=None)
        limit_ms = facts.election_ms / ROUND_TRIPS_PER_ELECTION_MIN
        if trip and trip.time_us / 1000 > limit_ms and (trip.ID, each.member.ID) not in reported:
            reported.add((each.member.ID, trip.ID))
            peer = peers[trip.ID].name
            yield _latency_finding("slow_network", each, facts, trip.time_us, peer=peer)

    def is_measured(each: Surveyed, facts: MemberFacts) -> bool:
        return peers.keys() <= {each.member.ID, *(trip.ID for trip in facts.round_trips)}

    yield from _gaps(survey.members, is_measured, "not_measured")


def _check_quota(survey: Survey, _: Options) -> Results:
    for each, facts in _responding(survey):
        status = facts.status
        if status is None or status.dbSizeQuota <= 0:  # A negative quota means no limit.
            continue
        # petcd charges the bytes in use to its quota, and etcd charges the whole file.
        size = status.dbSizeInUse if facts.petcd_version else status.dbSize
        share = size / status.dbSizeQuota
        if share > QUOTA_WARNING_SHARE:
            yield _finding(
                "quota_nearly_full",
                CRITICAL if share > QUOTA_CRITICAL_SHARE else WARNING,
                each,
                percent=int(100 * share),
                size=format_size(size),
                in_use=format_size(status.dbSizeInUse),
                quota=format_size(status.dbSizeQuota),
            )
    yield from _gaps(survey.members, lambda each, facts: facts.status and facts.status.dbSizeQuota)


def _check_alarms(survey: Survey, _: Options) -> Results:
    """Every member lists all alarms in its status, unless the status was derived from metrics."""
    statuses = [each.status for each in survey.members if each.status and each.status.raftTerm]
    if not statuses:
        yield unchecked("needs_root")
    matches = (_ALARM.search(error) for status in statuses for error in status.errors)
    by_id = {each.member.ID: each for each in survey.members}
    for member_id, kind in sorted({(int(one[1] or 0), one[2]) for one in matches if one}):
        each = by_id.get(member_id)
        name = f"{member_id:x}" if each is None else each.name
        yield _finding(f"alarm_{kind.lower()}", CRITICAL, each, member=name)


def _check_hashes(survey: Survey, _: Options) -> Results:
    hashes = survey.hashes
    if isinstance(hashes, str):
        yield unchecked(hashes)
        return
    by_hash: dict[int, list[Surveyed]] = defaultdict(list)
    for each, found in hashes.items():
        by_hash[found.hash].append(each)
    if len(by_hash) > 1:
        largest = max(by_hash.values(), key=len)
        trusted = largest if len(largest) >= survey.quorum else []
        suspects = _names(each for each in hashes if each not in trusted)
        revision = next(iter(hashes.values())).revision
        yield _finding("hash_mismatch", CRITICAL, members=suspects, revision=revision)
    yield from _gaps(
        survey.voters, lambda each, facts: each in hashes or not hashes, "no_common_revision"
    )


def _is_encrypted(url: str) -> bool:
    return url.startswith(("https:", "unixs:"))


def _check_certificates(survey: Survey, options: Options) -> Results:
    for each, facts in _responding(survey):
        for certificate in facts.certificates:
            left_s = certificate.unix_s - options.now_s
            if left_s < CERTIFICATE_WARNING_S:
                yield _finding(
                    "certificate_expiring" if left_s > 0 else "certificate_expired",
                    CRITICAL if left_s < CERTIFICATE_CRITICAL_S else WARNING,
                    each,
                    use=f"--{certificate.use}",
                    date=f"{_EPOCH + timedelta(seconds=certificate.unix_s):%Y-%m-%d %H:%M} UTC",
                )

    def is_known(each: Surveyed, facts: MemberFacts) -> bool:
        urls = (*each.member.clientURLs, *each.member.peerURLs)
        return facts.is_complete or not any(map(_is_encrypted, urls))

    yield from _gaps(survey.members, is_known, "hidden_certificates")


def _check_auth(survey: Survey, _: Options) -> Results:
    if survey.has_auth is None:
        yield unchecked("failed" if survey.has_quorum else "no_leader")
    elif not survey.has_auth:
        yield _finding("auth_disabled", WARNING)
    for each, facts in _responding(survey):
        for name in facts.invalid_settings:
            yield _finding("security_setting_invalid", WARNING, each, setting=f"--{name}")
    if found := [each for each, facts in _responding(survey) if _has_open_peer_port(survey, facts)]:
        yield _finding("peer_auth_disabled", WARNING, members=_names(found))


def _check_tls(survey: Survey, _: Options) -> Results:
    def is_exposed(urls: Iterable[str]) -> bool:
        return any(url.startswith("http:") for url in urls)

    if exposed := [each for each in survey.members if is_exposed(each.member.clientURLs)]:
        yield _finding("client_tls_disabled", WARNING, members=_names(exposed))
    if exposed := [each for each in survey.members if is_exposed(each.member.peerURLs)]:
        yield _finding("peer_tls_disabled", WARNING, members=_names(exposed))


def _has_open_peer_port(survey: Survey, facts: MemberFacts) -> bool:
    """Whether a member authenticates its clients, by login or certificate, but not its peers."""
    uses = {certificate.use for certificate in facts.certificates}
    # For petcd 0.3.0 and earlier, only the absence of a peer CA shows an open port.
    is_open = facts.has_open_peer_port or (facts.is_complete and "peer-trusted-ca-file" not in uses)
    return is_open and bool(survey.has_auth or "trusted-ca-file" in uses)


def _check_versions(survey: Survey, _: Options) -> Results:
    by_version: dict[str, list[Surveyed]] = defaultdict(list)
    for each, facts in _responding(survey):
        if facts.petcd_version:
            by_version[f"petcd {facts.petcd_version}"].append(each)
        elif facts.etcd_version:
            by_version[f"etcd {facts.etcd_version}"].append(each)
    if len(by_version) > 1:
        versions = "; ".join(f"{name} ({_names(some)})" for name, some in by_version.items())
        yield _finding("version_skew", WARNING, versions=versions)
    affected = [each for name in _SWAPPING_RELEASES for each in by_version.get(name, ())]
    for ending in sorted({each.member.ID & 0xFFFF for each in affected if each.member.ID}):
        similar = [each for each in survey.members if ending == each.member.ID & 0xFFFF]
        if len(similar) > 1:
            names = {"members": _names(similar), "old": _names(m for m in similar if m in affected)}
            yield _finding("member_ids_collide", CRITICAL, None, ending=f"{ending:04x}", **names)
    yield from _gaps(survey.members, lambda each, facts: facts.etcd_version)


def _check_backups(survey: Survey, options: Options) -> Results:
    backups = [(each, facts.backup) for each, facts in _responding(survey) if facts.backup]
    for each, backup in backups:
        if backup.age_ms / 1000 > options.backup_age_max_s:
            yield _finding("backup_stale", WARNING, each, age=_duration(backup.age_ms / 1000))
        if backup.has_key_mismatch:
            yield _finding("backup_key_mismatch", WARNING, each)
        if backup.is_verification_failing:
            yield _finding("backup_verification_failed", CRITICAL, each)
    gaps = list(_gaps(survey.members, lambda each, facts: facts.is_complete or backups))
    yield from gaps
    if not backups and not gaps:
        yield _finding("backup_missing", WARNING)


def _check_scrub(survey: Survey, options: Options) -> Results:
    for each, facts in _responding(survey):
        if facts.scrub and facts.scrub.age_s > facts.scrub.interval_s + options.scrub_delay_max_s:
            yield _finding("scrub_overdue", WARNING, each, age=_duration(facts.scrub.age_s))
    yield from _gaps(survey.members, lambda each, facts: facts.scrub)


LOCAL_CHECKS = frozenset(("disk", "network", "quota", "certificates", "auth", "versions", "scrub"))
"""The checks whose findings hold even if only some of the members are known."""

CHECKS: dict[str, Callable[[Survey, Options], Results]] = {
    "quorum": _check_quorum,
    "members": _check_members,
    "lag": _check_lag,
    "disk": _check_disk,
    "network": _check_network,
    "quota": _check_quota,
    "alarms": _check_alarms,
    "certificates": _check_certificates,
    "auth": _check_auth,
    "tls": _check_tls,
    "versions": _check_versions,
    "backups": _check_backups,
    "scrub": _check_scrub,
    "hashes": _check_hashes,
}
