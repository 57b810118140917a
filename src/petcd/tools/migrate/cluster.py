"""Findings, and the migration checks that need only the facts from `survey`."""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from typing import Final

from petcd.base.go_text.units import format_size
from petcd.core.cluster.versions import NEWEST, RELEASES, Minor
from petcd.server.config.checks import reject_unsupported
from petcd.server.config.command_line import parse_arguments
from petcd.server.config.etcd_access import reject_wider_access
from petcd.server.config.feature_gates import apply_gates
from petcd.server.config.flag_texts import ConfigError
from petcd.server.membership.old_members import PATCH_MIN, checks_permissions
from petcd.server.start.versions import MEMBER_VERSION_MIN
from petcd.tools.migrate.divergences import DIVERGENCES
from petcd.tools.migrate.survey import Survey, SurveyedMember

OLDEST: Final = (3, 4)
TXN_DEPTH_MAX: Final = 149
QUOTA_WARNING_RATIO: Final = 0.8
KEPT_DEFAULTS: Final = (
    "as in etcd, history is compacted automatically only with --auto-compaction-retention, unless "
    "v2 writes fill the quota",
)
"""Where a migrated cluster differs from a new petcd cluster (see `core.member.migration`)."""
CHANGED_DEFAULTS: Final = {
    "enable-v2": "the v2 API, with the v3 keys and permissions, unless the JSON gateway is off",
    "console": "a web console at /console, with the v3 permissions",
}
"""What petcd serves by default and etcd does not, by the flag that disables it."""


class Level(Enum):
    """The result of a check. The value is the label in the report."""

    OK = "ok"
    WARNING = "warning"
    UNCHECKED = "not checked"
    BLOCKER = "BLOCKER"


@dataclass(frozen=True, slots=True)
class Finding:
    """One line of the report. Unless `level` is OK, `text` says what to do."""

    level: Level
    topic: str
    text: str


def dotted(series: tuple[int, int]) -> str:
    """Format a major and minor version, as in `3.6`."""
    return f"{series[0]}.{series[1]}"


def check_cluster(survey: Survey, *, is_in_place: bool) -> Iterator[Finding]:
    """Check everything except the members' flags and files."""
    yield from _health(survey)
    if not survey.members:
        return
    yield from _availability(survey, is_in_place)
    yield from _hashes(survey)
    yield from _versions(survey, is_in_place)
    yield from _authentication(survey)
    yield from _size(survey)
    for text in KEPT_DEFAULTS:
        yield Finding(Level.OK, "defaults", text)
    text = "web pages of other origins need --cors, whose default in etcd is *"
    yield Finding(Level.OK, "defaults", text)
    for name, served in CHANGED_DEFAULTS.items():
        text = f"petcd serves {served}. To disable it, set --{name}=false on every member"
        yield Finding(Level.WARNING, "defaults", text)


def _health(survey: Survey) -> Iterator[Finding]:
    problems = [
        f"member {member.name or format(member.ID, 'x')} does not respond ({reason}). Start the "
        "member, add a reachable address to --endpoints, or remove the member with "
        f"`etcdctl member remove {member.ID:x}`"
        for member, reason in survey.unreachable
    ]
    errors = sorted({error.strip() for each in survey.members for error in each.status.errors})
    problems += [
        f"the cluster reports `{error}`. Resolve the cause, and clear any alarm with "
        "`etcdctl alarm disarm`"
        for error in errors
    ]
    for problem in problems:
        yield Finding(Level.BLOCKER, "health", problem)
    if not problems:
        yield Finding(Level.OK, "health", "all members respond, and no alarm is active")


def _availability(survey: Survey, is_in_place: bool) -> Iterator[Finding]:
    if survey.voters >= 3:
        return
    text = "a cluster with fewer than 3 voting members has no quorum while a member is stopped"
    if is_in_place:
        yield Finding(Level.WARNING, "availability", f"{text}. Plan for a short outage")
    else:
        yield Finding(Level.BLOCKER, "availability", f"{text}. Use --method in-place")


def _hashes(survey: Survey) -> Iterator[Finding]:
    if survey.voters < 2:
        return
    hashes = [(each.name, each.hash) for each in survey.members if each.hash is not None]
    if len({value for _, value in hashes}) > 1:
        listed = ", ".join(f"{name} {value}" for name, value in hashes)
        text = f"the members' hashes differ ({listed}). Replace the corrupt member first"
        yield Finding(Level.BLOCKER, "data", text)
    elif len(hashes) < survey.voters:
        text = (
            "the members' hashes could not be compared. Retry as a user with the root role, and "
            "raise --command-timeout if the database is large"
        )
        yield Finding(Level.UNCHECKED, "data", text)
    else:
        yield Finding(Level.OK, "data", "all voting members have the same hash")


def _versions(survey: Survey, is_in_place: bool) -> Iterator[Finding]:
    findings = [found for each in survey.etcd_members if (found := _version(each, is_in_place))]
    findings += _divergences(survey)
    downgrades = [each.status.downgradeInfo for each in survey.members]
    if target := next((each.targetVersion for each in downgrades if each and each.enabled), ""):
        text = (
            f"a downgrade to {target} is in progress. Finish the downgrade, or run "
            "`etcdctl downgrade cancel`"
        )
        findings.append(Finding(Level.BLOCKER, "versions", text))
    elif len({each.series for each in survey.etcd_members}) > 1:
        text = "the etcd members run different minor versions. Finish the upgrade first"
        findings.append(Finding(Level.BLOCKER, "versions", text))
    versions = ", ".join(sorted({each.status.version for each in survey.etcd_members}))
    yield from findings or [Finding(Level.OK, "versions", f"petcd works with etcd {versions}")]


def _version(member: SurveyedMember, is_in_place: bool) -> Finding | None:
    series, version = member.series, member.status.version
    runs = f"{member.name} runs etcd {version}"
    if series > NEWEST:
        text = (
            f"{runs}, but petcd supports etcd up to {dotted(NEWEST)}. Downgrade etcd one minor "
            "version at a time, or copy the keys with `petcd dump` and `petcd load`"
        )
        return Finding(Level.BLOCKER, "versions", text)
    if series < OLDEST:
        text = (
            f"{runs}, but petcd supports etcd from {dotted(OLDEST)}. Upgrade etcd one minor "
            "version at a time, or restore a snapshot with `petcd utl snapshot restore`"
        )
        return Finding(Level.BLOCKER, "versions", text)
    if series < MEMBER_VERSION_MIN and not is_in_place:
        text = f"{runs}, whose cluster a new petcd member cannot join. Use --method in-place"
        return Finding(Level.BLOCKER, "versions", text)
    return None


def _divergences(survey: Survey) -> Iterator[Finding]:
    for member in survey.etcd_members:
        if not OLDEST <= member.series <= NEWEST:
            continue
        version = member.status.version
        patch = int(version.split(".")[2].partition("-")[0].partition("+")[0])
        behaviors = [known.behavior for known in DIVERGENCES if known.affects(member.series, patch)]
        if behaviors:
            text = (
                f"{member.name} runs etcd {version}, which {', and '.join(behaviors)}. petcd "
                "rejects those writes, so the members' data can diverge. Upgrade to "
                f"{RELEASES[max(member.series, min(RELEASES))]} or later first if you can"
            )
            yield Finding(Level.WARNING, "versions", text)


def _authentication(survey: Survey) -> Iterator[Finding]:
    old = [
        f"{each.name} to {dotted(each.series)}.{PATCH_MIN[each.series]}"
        for each in survey.etcd_members
        if each.series in PATCH_MIN and not checks_permissions(each.status.version)
    ]
    # A single member never runs alongside petcd.
    if not old or len(survey.members) == 1 or survey.has_auth is False:
        state = {True: "enabled", False: "disabled", None: "unknown"}[survey.has_auth]
        kept = "; users, roles and passwords are preserved" if survey.has_auth is not False else ""
        yield Finding(Level.OK, "authentication", state + kept)
        return
    advice = (
        "petcd exits in a cluster with etcd members that skip permission checks. "
        f"Upgrade {', '.join(old)} or later first"
    )
    if survey.has_auth:
        yield Finding(Level.BLOCKER, "authentication", f"enabled, and {advice}")
    else:
        yield Finding(Level.UNCHECKED, "authentication", f"if it is enabled, {advice}")


def _size(survey: Survey) -> Iterator[Finding]:
    largest = max(survey.members, key=lambda each: each.status.dbSize)
    size, quota = largest.status.dbSize, largest.status.dbSizeQuota
    text = f"the largest database has {format_size(size)}"
    text += "" if largest.keys is None else f" and {largest.keys:,.0f} keys"
    text += f"; the quota is {format_size(quota)}" if quota > 0 else ""
    if quota and size > QUOTA_WARNING_RATIO * quota > 0:
        advice = "Compact and defragment, or raise --quota-backend-bytes, to avoid a NOSPACE alarm"
        yield Finding(Level.WARNING, "size", f"{text}. {advice}")
    else:
        yield Finding(Level.OK, "size", text)


def v2_finding(has_keys: bool) -> Finding:
    """Return the finding for a cluster that is known to have, or not to have, v2 keys."""
    if not has_keys:
        return Finding(Level.OK, "v2 keys", "none found")
    text = (
        "the cluster has v2 keys. petcd members serve them only after `petcd ctl import`, and "
        "reject v2 writes until all members run petcd. Stop the v2 clients during the migration. "
        "petcd stores the history of v2 keys, and compacts all history once that nears the quota. "
        "Unlike in etcd, the imported keys count toward the quota"
    )
    return Finding(Level.WARNING, "v2 keys", text)


def txn_depth_findings(name: str, max_txn_ops: int) -> Iterator[Finding]:
    """Warn if the member `name` accepts transactions that are nested too deeply for petcd."""
    if max_txn_ops > TXN_DEPTH_MAX:
        text = (
            f"{name}: --max-txn-ops {max_txn_ops} lets etcd accept transactions nested more than "
            f"{TXN_DEPTH_MAX} levels deep, on which petcd exits. Make sure that no client sends any"
        )
        yield Finding(Level.WARNING, "flags", text)


def check_command_line(name: str, arguments: list[str], series: Minor) -> Iterator[Finding]:
    """Check the command line of the member `name`, without opening any file that it names."""
    try:
        settings, notes = parse_arguments(arguments)
        notes += apply_gates(settings) + reject_unsupported(settings)
        if not settings.text("config-file"):  # The file would override the command line.
            reject_wider_access(settings, series)
    except ConfigError as error:
        yield rejected_flag(name, error)
        return
    yield from (Finding(Level.WARNING, "flags", f"{name}: {note}") for note in notes)
    yield from txn_depth_findings(name, settings.value("max-txn-ops"))
    yield Finding(Level.OK, "flags", f"{name}: petcd accepts the command line")


def rejected_flag(name: str, error: ConfigError) -> Finding:
    """Return the finding for a setting with which petcd would not start."""
    text = f"{name}: petcd would not start: {error}. Change the setting and restart the member"
    return Finding(Level.BLOCKER, "flags", text)
