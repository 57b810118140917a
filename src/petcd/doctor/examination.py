"""Collects the facts about a cluster from a source, for `report`.

Members respond at slightly different times, and the cluster keeps writing and compacting meanwhile.
A member that seems to lag or to fail, and hashes that seem to differ, are therefore queried again.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence

from petcd.doctor.copies import has_data
from petcd.doctor.findings import (
    Options,
)
from petcd.doctor.hosts import read_hosts
from petcd.doctor.report import report_of
from petcd.doctor.survey import (
    HEALTHY,
    LAGGING,
    NO_LEADER,
    UNKNOWN,
    KeyHash,
    NotCheckable,
    Probe,
    Source,
    Survey,
    Surveyed,
)
from petcd.wire.doctor import (
    DoctorResponse,
    MemberFacts,
)
from petcd.wire.maintenance import StatusResponse

CATCH_UP_S = 0.25
"""How long a member that seems to lag gets to catch up before it is queried again."""
CATCH_UP_ROUNDS_MAX = 4
HASH_ROUNDS_MAX = 6
"""A round fails only if a compaction interferes, but each round reads the whole key history."""
_FOLLOWING = (UNKNOWN, LAGGING)


async def examine(source: Source, options: Options) -> DoctorResponse:
    """Run the checks on the cluster behind `source`. Raises the errors of `source.survey`."""
    survey = await survey_health(source)
    await _learn_auth(source, survey, options)
    await _learn_hashes(source, survey, options)
    if options.ssh_user and report_of(survey, options).verdict != HEALTHY:
        await read_hosts(options.ssh_user, survey)
    return report_of(survey, options)


async def survey_health(source: Source) -> Survey:
    """Return the members with their health and links. Raises the errors of `source.survey`."""
    survey = await source.survey()
    survey.members.sort(key=lambda each: (each.name, each.id))
    statuses = [each.status for each in survey.members if each.status is not None]
    survey.committed_index = max((status.raftIndex for status in statuses), default=0)
    if survey.is_listed:
        await _let_members_catch_up(source, survey)
    await observe(source.probe, survey)
    if survey.count_voters(HEALTHY) < survey.quorum and survey.has_quorum:
        await _refresh(source, survey)  # shows whether the leader still commits
    return survey


async def _let_members_catch_up(source: Source, survey: Survey) -> None:
    """Wait one round for an election, and several rounds for a member that lags."""
    for round_ in range(CATCH_UP_ROUNDS_MAX):
        healths = {survey.health(each) for each in survey.members}
        is_electing = NO_LEADER in healths or survey.leader is None
        if LAGGING in healths or (is_electing and round_ == 0):
            await _refresh(source, survey)


async def _learn_auth(source: Source, survey: Survey, options: Options) -> None:
    complete = [f for m, f in survey.responding if f.is_complete and (m.status or has_data(m))]
    if complete:
        survey.has_auth = all(facts.has_auth for facts in complete)
    elif survey.has_quorum and "auth" not in options.skipped:
        survey.has_auth = await source.has_auth()


async def _learn_hashes(source: Source, survey: Survey, options: Options) -> None:
    if options.compares_hashes and survey.is_listed and "hashes" not in options.skipped:
        try:
            survey.hashes = await compare_hashes(source, survey.voters)
        except NotCheckable as error:
            survey.hashes = str(error)


async def observe(probe: Callable[[Surveyed], Awaitable[Probe | None]], survey: Survey) -> None:
    """Run the health check of every member that has a leader."""

    async def check(member: Surveyed) -> None:
        member.probe = await probe(member)
        if member.probe and "leader changed" in member.probe.failure:  # etcd fails such a read.
            member.probe = await probe(member)

    await asyncio.gather(*(check(m) for m in survey.members if survey.health(m) in _FOLLOWING))
    # Members that do not respond here may still be reachable for the leader.
    if survey.is_listed and any(each.probe and each.probe.has_read for each in survey.members):
        survey.is_quorum_confirmed = True


async def _refresh(source: Source, survey: Survey) -> None:
    """Pause, and replace each status. A member that fails keeps its old status."""

    async def refresh(member: Surveyed, facts: MemberFacts) -> None:
        facts.status = await source.status(member) or facts.status

    await asyncio.sleep(CATCH_UP_S)
    await asyncio.gather(*(refresh(m, facts) for m, facts in survey.responding if facts.status))


async def compare_hashes(source: Source, voters: list[Surveyed]) -> dict[Surveyed, KeyHash]:
    """Return the hashes of the largest group of voters that have comparable hashes.

    Hashes that differ are returned only if they differed in two rounds. Raises NotCheckable.
    """
    responding = [each for each in voters if each.facts is not None and not each.is_waiting]
    if len(responding) < 2:
        return {}
    best: dict[Surveyed, KeyHash] = {}
    has_differed = False
    statuses = {each: each.status for each in responding if each.status}
    for round_ in range(HASH_ROUNDS_MAX):
        revision = _revision_for(round_, statuses.values())
        group = await _hash_round(source, responding, revision)
        if _differ(group):
            has_differed = True
            if _differ(group := await _hash_round(source, responding, revision)):
                return group
        if len(group) == len(responding):
            return group
        best = max(best, group, key=len)
        # The survey keeps the older statuses, because these would hide a lag.
        await _update_statuses(source, statuses)
    if has_differed or len(best) < 2:
        raise NotCheckable("no_common_revision")
    return best


async def _update_statuses(source: Source, statuses: dict[Surveyed, StatusResponse]) -> None:
    latest = await asyncio.gather(*map(source.status, statuses))
    statuses |= {each: new for each, new in zip(statuses, latest, strict=True) if new}


def _differ(group: dict[Surveyed, KeyHash]) -> bool:
    return len(set(group.values())) > 1


def _revision_for(round_: int, statuses: Iterable[StatusResponse]) -> int:
    """Return the revision to hash at: usually the newest revision that all members have."""
    revisions = sorted(status.header.revision for status in statuses if status.header)
    # An idle cluster that was compacted at its current revision accepts only revision 0.
    if not revisions or round_ % 2:
        return 0
    # The others may have compacted the revisions of a member that is far behind.
    return revisions[len(revisions) // 2 if round_ >= HASH_ROUNDS_MAX // 2 else 0]


async def _hash_round(
    source: Source, members: Sequence[Surveyed], revision: int
) -> dict[Surveyed, KeyHash]:
    """Return the comparable hashes that differ if there are any, or else the largest group."""
    results = await asyncio.gather(
        *(source.hash(each, revision) for each in members), return_exceptions=True
    )
    groups: dict[tuple[int, int], dict[Surveyed, KeyHash]] = defaultdict(dict)
    for each, result in zip(members, results, strict=True):
        if isinstance(result, BaseException):
            raise result
        if result is not None:
            groups[result.revision, result.compact_revision][each] = result
    return max(groups.values(), key=lambda group: (_differ(group), len(group)), default={})
