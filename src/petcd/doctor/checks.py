"""The rules that turn a survey into findings. This module does no I/O.

A check has passed if it yields nothing, and every member has reported the fact that it needs.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import NamedTuple

from petcd.base.go_text.units import format_duration, format_size
from petcd.doctor.availability import check_history, check_members, check_quorum, pair_findings
from petcd.doctor.findings import (
    CRITICAL,
    SETUP,
    WARNING,
    Found,
    Options,
    Results,
    finding,
    gaps,
    names,
    unchecked,
)
from petcd.doctor.survey import LAG_ENTRIES_MAX, Survey, Surveyed, has_room_for_copy, volumes_of
from petcd.doctor.texts import BACKUP_PROBLEMS, FINDINGS
from petcd.storage.disk_space import margin_bytes
from petcd.wire.doctor import CertificateExpiry, ConditionFacts, MemberFacts, Volume
from petcd.wire.maintenance import AlarmType

QUOTA_WARNING_SHARE = 0.8
QUOTA_CRITICAL_SHARE = 0.95
CERTIFICATE_WARNING_S = 30 * 86_400
CERTIFICATE_CRITICAL_S = 7 * 86_400
CLIENTS_SHOWN_MAX = 5
SPACE_WARNING_SHARE = 0.15
SPACE_WARNING_BYTES_MAX = 2 << 30
FULL_WARNING_S = 6 * 3600
REPAIR_REPORTED_S = 86_400
ROUND_TRIPS_PER_ELECTION_MIN = 10
"""etcd's tuning guide asks for an election timeout of at least ten round trips."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def _date(unix_s: int) -> str:
    return f"{_EPOCH + timedelta(seconds=unix_s):%Y-%m-%d %H:%M} UTC"


def _duration(seconds: float) -> str:
    milliseconds = round(seconds * 1000) if seconds < 10 else round(seconds) * 1000
    return format_duration(milliseconds * 1_000_000)


def _check_conditions(survey: Survey, _: Options) -> Results:
    """Report the warnings of the members' logs that still hold."""
    for each in survey.members:
        for condition in each.known.conditions:
            if condition.code not in FINDINGS:
                yield from _check_condition(survey, each, condition)
    for code in ("clock_drift", "link_drops_packets", "link_unstable"):
        yield from pair_findings(code, survey.members, survey.link_conditions(code))


def _check_condition(survey: Survey, member: Surveyed, condition: ConditionFacts) -> Results:
    peers = [peer for peer in survey.members if peer is not member and _is_named(peer, condition)]
    if condition.code == "lookup_failing" and peers and peers[0].facts is None:
        return  # A stopped pod or container has no DNS record.
    yield finding(
        condition.code,
        condition.severity,
        member,
        *peers,
        path=condition.path,
        source=condition.source if condition.code == "connections_refused" else "",
        message=condition.message,
        advice=condition.advice,
        details=": ".join([*map(_describe_peer, peers), condition.detail]),
    )


def _describe_peer(peer: Surveyed) -> str:
    urls = peer.peer_urls
    return f"peer {peer.name} at {urls[0]}" if urls else f"peer {peer.name}"


def _is_named(member: Surveyed, condition: ConditionFacts) -> bool:
    """A member with another cluster's data calls its peers under an ID that is not listed."""
    ids = {member.id, member.state.member_id} - {0}
    return condition.peer in ids


def _check_settings(survey: Survey, _: Options) -> Results:
    yield from _compare_settings(survey)
    wrong = [each for each in survey.members if each.url_error]
    # If most advertised URLs fail from here, they are meant for another network.
    if 2 * len(wrong) < len(survey.responding):
        for each in wrong:
            yield finding("client_url_wrong", SETUP, each, reason=each.url_error)
    if namesakes := [each for each in survey.members if each.is_namesake]:
        yield finding("member_name_duplicate", SETUP, *namesakes, name=namesakes[0].member.name)


def _compare_settings(survey: Survey) -> Results:
    """Report the shared settings that differ, once for each set of deviating members."""
    values: dict[str, dict[str, list[Surveyed]]] = defaultdict(lambda: defaultdict(list))
    for each in survey.members:
        for setting in each.known.shared:
            values[setting.name][setting.value].append(each)
    differences: dict[tuple[Surveyed, ...], dict[str, str]] = defaultdict(dict)
    for name, groups in values.items():
        if len(groups) > 1:
            listed = " but ".join(f"{value} on {names(some)}" for value, some in groups.items())
            differences[_deviating(groups.values())][f"--{name}"] = f"--{name} is {listed}"
    for some, texts in differences.items():
        found = finding("settings_differ", WARNING, *some, settings=", ".join(texts))
        found.add_details(*texts.values())
        if survey.is_installed:
            found.add_details("if a rollout is unfinished, either side may be the outdated one")
        yield found


def _deviating(groups: Iterable[list[Surveyed]]) -> tuple[Surveyed, ...]:
    """Return the members outside the largest group, or all members if there is a tie."""
    largest, *others = sorted(groups, key=len, reverse=True)
    if len(largest) == len(others[0]):
        others.append(largest)
    return tuple(chain(*others))


def _check_lag(survey: Survey, _: Options) -> Results:
    for each in survey.members:
        if (entries := survey.lag(each) or 0) > LAG_ENTRIES_MAX:
            yield finding("member_lagging", WARNING, each, entries=entries)


def _latency_finding(code: str, member: Surveyed, time_us: int, *peers: Surveyed) -> Found:
    """Return a finding that is critical if the latency exceeds half of the election timeout."""
    facts = member.known
    return finding(
        code,
        CRITICAL if time_us / 1000 > facts.election_ms / 2 else WARNING,
        member,
        *peers,
        latency=_duration(time_us / 1e6),
        heartbeat=_duration(facts.heartbeat_ms / 1000),
        election=_duration(facts.election_ms / 1000),
        **({"peer": names(peers)} if peers else {}),
    )


def _check_disk(survey: Survey, _: Options) -> Results:
    for each, facts in survey.responding:
        if facts.sync_us is not None and facts.sync_us / 1000 > facts.heartbeat_ms:
            yield _latency_finding("slow_disk", each, facts.sync_us)


def _space_severity(volume: Volume) -> str:
    """Below the margin, a member stops its snapshots and backups (`storage.disk_space`)."""
    free, total = volume.free_bytes, volume.total_bytes
    if free < margin_bytes(total):
        return CRITICAL
    is_low = free < min(SPACE_WARNING_BYTES_MAX, total * SPACE_WARNING_SHARE)
    return WARNING if is_low or 0 < volume.full_in_s < FULL_WARNING_S else ""


def _time_left(full_in_s: int) -> str:
    return _duration(full_in_s) if full_in_s else "unknown"


def _space_finding(code: str, volume: Volume, *about: Surveyed, **values: str) -> Found:
    free, size = format_size(volume.free_bytes), format_size(volume.total_bytes)
    left = _time_left(volume.full_in_s)
    severity = _space_severity(volume) or WARNING
    return finding(code, severity, *about, **values, free=free, size=size, left=left)


def _lacks_space(facts: MemberFacts, volume: Volume) -> bool:
    """A backup that gives up old history is meant to fill its volume, and has its own finding."""
    if volume.use == "backup" and any(one.code == "backup_shortened" for one in facts.conditions):
        return _space_severity(volume) == CRITICAL
    return bool(_space_severity(volume)) or (volume.use == "data" and not has_room_for_copy(facts))


def _check_space(survey: Survey, _: Options) -> Results:
    shared: dict[tuple[str, int], dict[Surveyed, Volume]] = defaultdict(dict)
    for each, facts in survey.responding:
        for one in volumes_of(facts):
            if not _lacks_space(facts, one):
                continue
            if one.use == "backup":  # Members usually share this volume.
                shared[_space_severity(one), one.total_bytes][each] = one
            else:
                yield _space_finding("disk_nearly_full", one, each, use=one.use)
    for some in shared.values():
        fullest = min(some.values(), key=lambda one: one.free_bytes)
        yield _space_finding("backup_disk_nearly_full", fullest, *some)


def _check_repairs(survey: Survey, options: Options) -> Results:
    for each in survey.members:
        repairs = each.disks.repairs
        if repairs and options.now_s - repairs[-1].unix_s < REPAIR_REPORTED_S:
            fault, date = repairs[-1].fault, _date(repairs[-1].unix_s)
            yield finding(
                "member_repaired", WARNING, each, fault=fault, date=date, count=len(repairs)
            )
        if each.disks.set_aside:
            yield finding("data_set_aside", SETUP, each, paths=", ".join(each.disks.set_aside))


def _check_network(survey: Survey, _: Options) -> Results:
    """Report the slowest link of each member, and each pair of members only once."""
    peers = {each.id: each for each, _ in survey.responding}
    reported: set[tuple[int, int]] = set()
    for each, facts in survey.responding:
        trips = [trip for trip in facts.round_trips if trip.ID in peers]
        trip = max(trips, key=lambda trip: trip.time_us, default=None)
        limit_ms = facts.election_ms / ROUND_TRIPS_PER_ELECTION_MIN
        if trip and 0 < limit_ms < trip.time_us / 1000 and (trip.ID, each.id) not in reported:
            reported.add((each.id, trip.ID))
            yield _latency_finding("slow_network", each, trip.time_us, peers[trip.ID])

    def is_measured(member: Surveyed) -> bool:
        return peers.keys() <= {member.id, *(trip.ID for trip in member.known.round_trips)}

    yield from gaps(survey.members, is_measured, "not_measured")


def _check_quota(survey: Survey, _: Options) -> Results:
    for each, facts in survey.responding:
        status = facts.status
        if status is None or status.dbSizeQuota <= 0:  # A negative quota means no limit.
            continue
        # petcd charges the bytes in use to its quota, and etcd charges the whole file.
        size = status.dbSizeInUse if facts.petcd_version else status.dbSize
        share = size / status.dbSizeQuota
        if share > QUOTA_WARNING_SHARE:
            yield finding(
                "quota_nearly_full",
                CRITICAL if share > QUOTA_CRITICAL_SHARE else WARNING,
                each,
                percent=int(100 * share),
                size=format_size(size),
                in_use=format_size(status.dbSizeInUse),
                quota=format_size(status.dbSizeQuota),
                left=_time_left(facts.quota_full_in_s),
                details=survey.usage,
            )


def _check_alarms(survey: Survey, _: Options) -> Results:
    """Every member lists all alarms in its status, unless the status was derived from metrics."""
    statuses = [each.status for each in survey.members if each.status]
    if not any(status.raftTerm for status in statuses):
        yield unchecked("needs_root" if statuses else "not_ready")
    for member_id, alarm in sorted(survey.alarms):
        yield _alarm_finding(survey, member_id, alarm)


def _alarm_finding(survey: Survey, member_id: int, alarm: int) -> Found:
    code = "alarm_nospace" if alarm == AlarmType.NOSPACE else "alarm_corrupt"
    member = next((each for each in survey.members if each.id == member_id), None)
    if member is None:
        return finding(code, CRITICAL, member=f"{member_id:x}")
    details = _quotas(survey, member) if alarm == AlarmType.NOSPACE else ""
    return finding(code, CRITICAL, member, details=details)


def _quotas(survey: Survey, full: Surveyed) -> str:
    """Return a member's size and quota, and the quotas of the members that have more."""
    if not (own := full.status) or own.dbSizeQuota <= 0:
        return ""
    quotas = {each.name: each.status.dbSizeQuota for each in survey.members if each.status}
    larger = (f"{name} has {format_size(n)}" for name, n in quotas.items() if n > own.dbSizeQuota)
    used = f"{format_size(own.dbSizeInUse)} in use, and a quota of {format_size(own.dbSizeQuota)}"
    return "; ".join(filter(None, [f"it has {used}", *larger, survey.usage]))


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
        suspects = [each for each in hashes if each not in trusted]
        revision = next(iter(hashes.values())).revision
        yield finding("hash_mismatch", CRITICAL, *suspects, revision=revision)
    compared = hashes or [each for each in survey.voters if not each.is_waiting]
    yield from gaps(survey.voters, lambda each: each in compared, "no_common_revision")


def _shows_certificates(member: Surveyed) -> bool:
    urls = (*member.client_urls, *member.peer_urls)
    return member.known.is_complete or not any(url.startswith(("https:", "unixs:")) for url in urls)


def _check_certificates(survey: Survey, options: Options) -> Results:
    for each in survey.members:
        yield from _check_own_certificates(each, options.now_s)
    yield from _check_client_certificates(survey)


def _check_own_certificates(member: Surveyed, now_s: float) -> Results:
    """Certificates that expire together are one finding. It names a CA if there is one."""
    batches: dict[tuple[str, str, int], list[CertificateExpiry]] = defaultdict(list)
    for certificate in member.known.certificates:
        left_s = certificate.unix_s - now_s
        if left_s < CERTIFICATE_WARNING_S:
            code = "certificate_expiring" if left_s > 0 else "certificate_expired"
            severity = CRITICAL if left_s < CERTIFICATE_CRITICAL_S else WARNING
            batches[code, severity, certificate.unix_s // 86_400].append(certificate)
    for (code, severity, _), batch in batches.items():
        first, *others = sorted(batch, key=lambda one: ("trusted" not in one.use, one.use))
        found = finding(code, severity, member, use=f"--{first.use}", date=_date(first.unix_s))
        if flags := ", ".join(f"--{other.use}" for other in others):
            found.add_details(f"the same day applies to {flags}")
        yield found


def _check_client_certificates(survey: Survey) -> Results:
    """Members report only the certificates that are in use and about to expire."""
    sources: dict[tuple[int, str], set[str]] = defaultdict(set)
    for each in survey.members:
        for certificate in each.known.client_certificates:
            sources[certificate.unix_s, certificate.name].add(certificate.source)
    if not sources:
        return
    first_expiry_s, _ = min(sources)
    found = finding("client_certificate_expiring", WARNING, date=_date(first_expiry_s))
    for expiry_s, name in sorted(sources)[:CLIENTS_SHOWN_MAX]:
        text = f'"{name}"' if name else "a client"
        if hosts := ", ".join(sorted(sources[expiry_s, name])[:CLIENTS_SHOWN_MAX]):
            text += f" from {hosts}"
        if _date(expiry_s) != _date(first_expiry_s):
            text += f" ({_date(expiry_s)})"
        found.add_details(text)
    if len(sources) > CLIENTS_SHOWN_MAX:
        found.add_details(f"{len(sources) - CLIENTS_SHOWN_MAX} more")
    yield found


def _check_auth(survey: Survey, _: Options) -> Results:
    if survey.has_auth is None:
        yield unchecked("failed" if survey.has_quorum else "no_leader")
    elif not survey.has_auth:
        yield finding("auth_disabled", SETUP)
    for each, facts in survey.responding:
        for name in facts.invalid_settings:
            yield finding("security_setting_invalid", WARNING, each, setting=f"--{name}")
    if found := [each for each, facts in survey.responding if _has_open_peer_port(survey, facts)]:
        yield finding("peer_auth_disabled", SETUP, *found)


def _check_tls(survey: Survey, _: Options) -> Results:
    def is_exposed(urls: Iterable[str]) -> bool:
        return any(url.startswith("http:") for url in urls)

    if exposed := [each for each in survey.members if is_exposed(each.client_urls)]:
        yield finding("client_tls_disabled", SETUP, *exposed)
    if exposed := [each for each in survey.members if is_exposed(each.peer_urls)]:
        yield finding("peer_tls_disabled", SETUP, *exposed)


def _has_open_peer_port(survey: Survey, facts: MemberFacts) -> bool:
    """Whether a member authenticates its clients, by login or certificate, but not its peers."""
    uses = {certificate.use for certificate in facts.certificates}
    return facts.has_open_peer_port and bool(survey.has_auth or "trusted-ca-file" in uses)


def _check_versions(survey: Survey, _: Options) -> Results:
    by_version: dict[str, list[Surveyed]] = defaultdict(list)
    for each, facts in survey.responding:
        if facts.petcd_version:
            by_version[f"petcd {facts.petcd_version}"].append(each)
        elif facts.etcd_version:
            by_version[f"etcd {facts.etcd_version}"].append(each)
    if len(by_version) > 1:
        versions = "; ".join(f"{name} ({names(some)})" for name, some in by_version.items())
        yield finding("version_skew", SETUP, versions=versions)


def _check_backups(survey: Survey, options: Options) -> Results:
    backups = [(each, facts.backup) for each, facts in survey.responding if facts.backup]
    for each, backup in backups:
        if backup.age_ms / 1000 > options.backup_age_max_s:
            yield finding("backup_stale", WARNING, each, age=_duration(backup.age_ms / 1000))
        if backup.is_verification_failing:
            yield finding("backup_verification_failed", CRITICAL, each)
    yield from _check_remote_copies(survey, options)
    yield from _check_backup_directories(survey)
    yield from _check_backup_setup(survey, has_backup=bool(backups))


def _check_remote_copies(survey: Survey, options: Options) -> Results:
    backups = {each: facts.backup for each, facts in survey.responding if facts.backup}
    copies = {each: backup.remote for each, backup in backups.items() if backup.remote}
    for each, copy in copies.items():
        age_s = copy.age_ms / 1000
        if age_s > options.backup_age_max_s or (copy.failure and not copy.has_copied):
            code = "offsite_copy_stale" if copy.has_copied else "offsite_copy_missing"
            details = copy.failure and f"the last attempt failed ({copy.failure})"
            yield finding(code, WARNING, each, age=_duration(age_s), details=details)
    # The backup directory itself may be on another site, so this is no finding.
    if backups and not copies and survey.is_installed:
        yield unchecked("no_remote")


def _check_backup_setup(survey: Survey, *, has_backup: bool) -> Results:
    unknown = list(gaps(survey.members, lambda each: each.known.is_complete or has_backup))
    yield from unknown
    is_configured = has_backup or any("backup-dir" in each.settings for each in survey.members)
    if survey.is_listed and not is_configured and not unknown:
        yield finding("backup_missing", SETUP)


def _check_backup_directories(survey: Survey) -> Results:
    by_problem: dict[str, list[Surveyed]] = defaultdict(list)
    for each, facts in survey.responding:
        problem = facts.backup_directory.problem if facts.backup_directory else ""
        if facts.backup and facts.backup.has_key_mismatch:
            problem = "key"
        by_problem[problem].append(each)
    for each in by_problem["key"]:
        yield finding("backup_key_mismatch", WARNING, each)
    if some := by_problem["unavailable"]:
        yield finding("backup_unavailable", WARNING, *some)
    for problem, reason in BACKUP_PROBLEMS.items():
        if some := by_problem[problem]:
            severity = WARNING if problem == "gap" else CRITICAL
            yield finding("backup_not_restorable", severity, *some, reason=reason)


def _check_scrub(survey: Survey, options: Options) -> Results:
    for each, facts in survey.responding:
        if facts.scrub and facts.scrub.age_s > facts.scrub.interval_s + options.scrub_delay_max_s:
            severity = WARNING if facts.scrub.interval_s else SETUP
            yield finding("scrub_overdue", severity, each, age=_duration(facts.scrub.age_s))


class Check(NamedTuple):
    """A rule, and the fact that it `needs` of each member. `is_local` is true if the rule's
    findings hold even when only some of the members are known."""

    run: Callable[[Survey, Options], Results]
    needs: Callable[[Surveyed], object] | None = None
    reason: str = "not_reported"
    is_local: bool = True


CHECKS = {
    "quorum": Check(check_quorum, is_local=False),
    "members": Check(check_members, is_local=False),
    "history": Check(check_history, lambda m: m.state.revision),
    "conditions": Check(_check_conditions, lambda m: m.known.has_conditions),
    "settings": Check(_check_settings, lambda m: m.known.shared, is_local=False),
    "lag": Check(_check_lag, lambda m: m.status, is_local=False),
    "disk": Check(_check_disk, lambda m: m.known.sync_us is not None, "not_measured"),
    "space": Check(_check_space, lambda m: m.disks.volumes),
    "repairs": Check(_check_repairs, lambda m: m.known.disks),
    "network": Check(_check_network),
    "quota": Check(_check_quota, lambda m: m.status and m.status.dbSizeQuota),
    "alarms": Check(_check_alarms, is_local=False),
    "certificates": Check(_check_certificates, _shows_certificates, "hidden_certificates"),
    "auth": Check(_check_auth),
    "tls": Check(_check_tls, is_local=False),
    "versions": Check(_check_versions, lambda m: m.known.etcd_version),
    "backups": Check(_check_backups),
    "scrub": Check(_check_scrub, lambda m: m.known.scrub),
    "hashes": Check(_check_hashes, is_local=False),
}
