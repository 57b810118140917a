"""What a starting member does, given its own data and the reports of the other members.

    no data, --bootstrap-expect   `decide_bootstrap`   BOOTSTRAP, JOIN or WAIT
    no data, --bootstrap-only     `bootstrap_obstacle`
    data                          `decide_identity`    RUN, REJOIN, WAIT, REMOVED or REFUSE
    data, --force-new-cluster     `force_obstacle`, and later `has_former_quorum`

Bootstrapping. Each empty data directory has a random nonce. Only the member with the lowest name
proposes the initial members, and only after all of them have reported the same set of nonces. The
others adopt a proposal that contains their nonce. All IDs are derived from the nonces, and a
directory uses its nonce once. A wiped member therefore never regains an ID that may have voted, and
two bootstraps never share a cluster ID.

Rejoining. A member sets its data aside only after a linearizable read that it requested while it
did not run Raft. The quorum that confirmed the read therefore excludes the member. Of several
members that rejoin, consider the last one to request its read: the others had stopped by then, so
that read's quorum excludes all of them. A report's `has_leader` proves less, because the flag
outlives the quorum by up to two election timeouts.

Removal. As in etcd, one peer's report proves a removal, so a forced recovery stops the members that
it removed. `reported_removal` has the exceptions, which protect a majority from a forgotten flag.

These functions do no I/O. `server.peers.member_reports` fetches the reports.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from petcd.base.reasons import ANOTHER_HISTORY, DOES_NOT_RESPOND, OUTDATED_COPY
from petcd.core.cluster.ids import format_id
from petcd.core.cluster.join_rules import Applicant, is_joining
from petcd.core.cluster.membership import MemberInfo, Membership
from petcd.core.cluster.quorum_check import quorum, voters_of

# The reason for an exit, which reaches `petcd doctor` through the member's peers.
SEPARATE_DATA = "the data was bootstrapped or restored separately"


class Action(StrEnum):
    """The next step of a starting member."""

    WAIT = "wait"  # fetch new reports, and decide again
    BOOTSTRAP = "bootstrap"  # create the data of an initial member
    JOIN = "join"
    RUN = "run"  # run with the stored ID
    REJOIN = "rejoin"  # set the data aside, and join with a new ID
    REMOVED = "removed"  # exit, because an operator removed the member
    REFUSE = "refuse"  # exit, because running would do harm


class Standing(StrEnum):
    """What a member list says about the stored ID of a starting member."""

    UNKNOWN = "unknown"
    MEMBER = "member"
    OTHER = "other member"  # the ID has another name and other peer URLs
    OTHER_HISTORY = "other history"  # the list belongs to another bootstrap or restore
    REMOVED = "removed"
    REMOVED_AUTOMATICALLY = "removed automatically"


REMOVALS = (Standing.REMOVED_AUTOMATICALLY, Standing.REMOVED)


class Candidate(NamedTuple):
    """A member without data that offers to be an initial member."""

    name: str
    peer_urls: tuple[str, ...]
    nonce: str
    has_root_password: bool = False


class Report(NamedTuple):
    """One member's response to a starting member, the requester.

    Attributes:
        is_empty: The member has checked its data directory, and has never been in a cluster.
        is_ready: The member serves clients. Also set for etcd, which does not report.
        member_id: The ID with which the member runs Raft, or 0 if Raft has not started.
        candidate: Set if the member is empty and has --bootstrap-expect.
        sees: The result of the member's latest `nonces_seen`.
        initial: The initial members of the member's cluster, until all of them have started.
        standing: The standing of the requester's stored ID.
        lists_urls: The member list contains a peer URL of the requester.
        acknowledged: On a leader, the last log index that the requester's ID has acknowledged.
        last_term: The term of the member's last log entry. On a leader, this is the current term.
        is_provisional: The member was forced, and has accepted no write since. None if unknown.
        last_write: The term and index of the member's last write.
        has_writes: False if the member is known to hold no client's write.
        process_id: Identifies the member's process.
        voters: The IDs of the voters in the member list.
    """

    is_empty: bool = False
    is_ready: bool = False
    has_leader: bool = False
    cluster_id: int = 0
    member_id: int = 0
    candidate: Candidate | None = None
    sees: tuple[str, ...] = ()
    initial: tuple[Candidate, ...] = ()
    standing: Standing = Standing.UNKNOWN
    lists_urls: bool = False
    acknowledged: int = 0
    last_term: int = 0
    is_provisional: bool | None = False
    last_write: tuple[int, ...] = ()
    has_writes: bool = True
    process_id: str = ""
    voters: frozenset[int] = frozenset()


class Silence(NamedTuple):
    """A URL gave no report. `is_absent`: its port is closed, or its host name does not resolve."""

    why: str
    is_absent: bool = False


class Decision(NamedTuple):
    """An action and its reason. `initial` lists the initial members for BOOTSTRAP."""

    action: Action
    reason: str = ""
    initial: tuple[Candidate, ...] = ()


Responses = Mapping[str, Report | Silence]
"""The response of each URL."""


# -- a member without data -------------------------------------------------------------------------


def nonces_seen(expected: int, responses: Responses) -> tuple[str, ...]:
    """Return the candidates' nonces if the --join URLs lead to exactly `expected` candidates."""
    found = {r.candidate if isinstance(r, Report) else None for r in responses.values()}
    if None in found or len(found) != expected:
        return ()
    return tuple(sorted(each.nonce for each in found if each is not None))


def decide_bootstrap(own: Candidate, expected: int, responses: Responses) -> Decision:
    """Decide for an empty member. `responses` covers all --join URLs, also the member's own."""
    reports = [each for each in responses.values() if isinstance(each, Report)]
    if len({report.cluster_id for report in reports} - {0}) <= 1:
        for report in reports:
            if own in report.initial:
                return Decision(Action.BOOTSTRAP, initial=report.initial)
    if any(report.is_ready for report in reports):
        return Decision(Action.JOIN)
    if obstacles := [f"{url} {why}" for url in responses if (why := _not_offered(responses[url]))]:
        return Decision(Action.WAIT, "; ".join(obstacles))
    found = sorted({report.candidate for report in reports if report.candidate is not None})
    urls = [url for candidate in found for url in candidate.peer_urls]
    seen = nonces_seen(expected, responses)
    if len(found) != expected:
        why = f"--bootstrap-expect is {expected}, but the --join URLs lead to {len(found)} members"
    elif len({candidate.name for candidate in found}) < expected or len(set(urls)) < len(urls):
        why = "each member needs its own --name and --initial-advertise-peer-urls"
    elif 0 < len(lacking := [c.name for c in found if not c.has_root_password]) < expected:
        why = f"{', '.join(lacking)} must have an initial root password, as the other members do"
    elif others := [r.candidate.name for r in reports if r.candidate and r.sees != seen]:
        why = (
            f"{', '.join(others)} must reach the same members; "
            "all members need the same --join and --bootstrap-expect"
        )
    elif own != found[0]:
        why = f"{found[0].name} is about to bootstrap the cluster"
    else:
        return Decision(Action.BOOTSTRAP, initial=tuple(found))
    return Decision(Action.WAIT, why)


def _not_offered(response: Report | Silence) -> str:
    if isinstance(response, Silence):
        return f"{DOES_NOT_RESPOND} ({response.why})"
    if response.cluster_id:
        return f"has data of the cluster {format_id(response.cluster_id)}, and is not ready"
    if not response.is_empty:
        return "is loading its data, or has been in a cluster before"
    return "" if response.candidate else "runs without --bootstrap-expect"


def bootstrap_token(initial: Sequence[Candidate]) -> str:
    """Return the cluster token, from which the initial members derive their IDs."""
    return "".join(candidate.nonce for candidate in initial)


def bootstrap_obstacle(expected: int, responses: Responses) -> str:
    """Return why --bootstrap-only must not create a cluster, or "".

    The command usually runs before the other members start, so absent members are no obstacle. With
    --bootstrap-expect (`expected`), only one member may be absent: the member that bootstraps.
    """
    for url, response in responses.items():
        if isinstance(response, Report) and not response.is_empty:
            return (
                f"a cluster already exists at {url}; start this member without "
                "--bootstrap-only to join that cluster, or run `petcd recover` on a surviving "
                "member if the cluster has lost its quorum"
            )
    silent = {url: each for url, each in responses.items() if isinstance(each, Silence)}
    if not expected or len(silent) <= 1:
        silent = {url: each for url, each in silent.items() if not each.is_absent}
    if not silent:
        return ""
    listed = ", ".join(f"{url} ({each.why})" for url, each in silent.items())
    return f"cannot rule out that a member has data at {listed}; start that member, and retry"


# -- a member with data ----------------------------------------------------------------------------


class Stored(NamedTuple):
    """What a member finds in its own data.

    Attributes:
        standing: The standing of `member_id` in the stored member list.
        last_index: The index of the last entry in the Raft log.
        term: The member's current Raft term.
        voters: The IDs of the voters in the member list, and of those that the Raft log adds.
        is_alone: Neither the member list nor the Raft log names another member.
        last_write: The term and index of the last write in the Raft log.
    """

    cluster_id: int
    member_id: int
    standing: Standing
    last_index: int
    term: int
    voters: frozenset[int]
    is_alone: bool = False
    last_write: tuple[int, ...] = ()


def standing_of(membership: Membership, member_id: int, applicant: Applicant) -> Standing:
    """Return the standing of `member_id` for a process that has the flags of `applicant`."""
    if membership.is_removed(member_id):
        is_automatic = membership.was_removed_automatically(member_id)
        return Standing.REMOVED_AUTOMATICALLY if is_automatic else Standing.REMOVED
    member = membership.get(member_id)
    return Standing.UNKNOWN if member is None else standing_as(member, applicant)


def standing_as(member: MemberInfo, applicant: Applicant) -> Standing:
    """Return MEMBER or OTHER. A member may change its name or its peer URLs, but not both.

    A joining learner with new peer URLs starts over, because its promotion checks the listed URLs.
    """
    may_move = member.name == applicant.name and not is_joining(member)
    is_same = may_move or shares_url(member, applicant)
    return Standing.MEMBER if is_same else Standing.OTHER


def shares_url(member: MemberInfo, applicant: Applicant) -> bool:
    """Whether `member` has one of the applicant's peer URLs."""
    return not set(member.peer_urls).isdisjoint(applicant.peer_urls)


def decide_identity(
    stored: Stored, reports: Sequence[Report], *, joins: bool, confirmed: Standing | None = None
) -> Decision:
    """Decide for a member with data.

    Missing reports never stop a member whose flags match its data, because a quorum may need it.
    After WAIT, the caller requests a linearizable member list from the members that `may_confirm`,
    and decides again with `confirmed`.

    Args:
        joins: Whether the member has --join.
        confirmed: The standing of the stored ID in that list, or None if no quorum confirmed one.
    """
    own_id = format_id(stored.member_id)
    ours = [report for report in reports if _is_ours(stored, report)]
    removal = reported_removal(stored, reports)
    if joins and (why := _why_id_is_lost(stored, ours, confirmed)):
        if confirmed is not None and (confirmed is not Standing.UNKNOWN or removal):
            return Decision(Action.REJOIN, why)
        return Decision(Action.WAIT, why)
    if any(report.member_id == stored.member_id for report in ours):
        return Decision(
            Action.REFUSE,
            f"the data directory is a copy: the member {own_id} is already running. To add a "
            "member, give it its own --name and --initial-advertise-peer-urls, and --join",
        )
    if not joins:
        return Decision(Action.RUN)
    if removal is Standing.REMOVED:
        return Decision(Action.REMOVED)
    # A member keeps running if any peer shares its history, because a quorum may need it.
    foreign = [report for report in reports if report.standing is Standing.OTHER_HISTORY]
    rivals = reports if stored.is_alone else [] if ours else foreign
    if any(report.has_leader and report.lists_urls for report in rivals):
        return Decision(
            Action.REFUSE,
            f"the data directory has {ANOTHER_HISTORY} than the cluster at the --join URLs, which "
            f"lists this member's peer URL: {SEPARATE_DATA}. Move the data directory away to join "
            "that cluster, or stop that cluster to keep this data",
        )
    has_older = any(report.is_ready and not report.cluster_id for report in reports)
    if {stored.standing, *(r.standing for r in ours)} == {Standing.UNKNOWN} and not has_older:
        # The data may be a copy from a member that had only just joined.
        why = f"neither the data nor a member at the --join URLs lists the member {own_id}"
        return Decision(Action.WAIT, why)
    return Decision(Action.RUN)


def _is_ours(stored: Stored, report: Report) -> bool:
    return report.cluster_id == stored.cluster_id and report.standing is not Standing.OTHER_HISTORY


def _why_id_is_lost(stored: Stored, reports: Sequence[Report], confirmed: Standing | None) -> str:
    """Return why this process needs a new member ID, or ""."""
    own_id = format_id(stored.member_id)
    standings = {stored.standing, *(report.standing for report in reports)}
    if confirmed in (Standing.MEMBER, Standing.OTHER):
        standings = {confirmed}
    # An unconfirmed list may predate a `member update`, so a single match proves the identity.
    if Standing.OTHER in standings and Standing.MEMBER not in standings:
        return (
            f"the data belongs to the member {own_id}, which has another name and peer URL (to run "
            "as that member, restore its --name or its --initial-advertise-peer-urls)"
        )
    if Standing.REMOVED_AUTOMATICALLY in standings:
        return f"the cluster has automatically removed the member {own_id}"
    is_running = any(report.member_id == stored.member_id for report in reports)
    if (witnesses := rollback_witnesses(stored, reports)) and not is_running:
        return (
            f"the data {OUTDATED_COPY}: its log ends at index {stored.last_index}, but the "
            f"member {own_id} has acknowledged index {witnesses[0].acknowledged}"
        )
    return ""


def rollback_witnesses(stored: Stored, reports: Sequence[Report]) -> list[Report]:
    """Return the reports of leaders to which the member has acknowledged entries that it lacks.

    The leader of an earlier term is no witness, because a later leader may have truncated the log.
    """
    return [
        report
        for report in reports
        if _is_ours(stored, report) and not stored.is_alone
        if report.acknowledged > stored.last_index and report.last_term >= stored.term
    ]


def may_confirm(stored: Stored, report: Report) -> bool:
    """Whether the member that sent `report` serves clients in the cluster of the stored data.

    etcd members qualify without a report, so the caller must check their cluster ID.
    """
    return report.is_ready and (_is_ours(stored, report) or not report.cluster_id)


def reported_removal(
    stored: Stored, reports: Sequence[Report], *, is_ready: bool = False
) -> Standing | None:
    """Return how the member was removed, according to its data or a peer, or None.

    A provisional recovery does not count if it lacks a write of this member, or while this member
    (`is_ready`) or a peer serves clients.

    etcd members act on a forgotten force flag, so their reports are in doubt. Such
    a report counts while no member serves clients, or if the voters that have not reported the
    removal are no quorum.
    """
    ours = [report for report in reports if _is_ours(stored, report)]
    is_in_use = is_ready or any(r.is_ready and r.standing is Standing.MEMBER for r in ours)
    others = stored.voters - {report.member_id for report in ours if report.standing in REMOVALS}

    def counts(report: Report) -> bool:
        if report.is_provisional is None:
            return not is_in_use or len(others) < quorum(len(stored.voters))
        is_behind = report.last_write < stored.last_write
        return not (report.is_provisional and (is_in_use or is_behind))

    found = {stored.standing} | {report.standing for report in ours if counts(report)}
    return next((standing for standing in REMOVALS if standing in found), None)


def force_obstacle(own_id: int, lists: Mapping[str, Sequence[MemberInfo]]) -> str:
    """Return why the member `own_id` must not start with --force-new-cluster, or "".

    `lists` has the member list of each running member of its cluster, by peer URL. The member's own
    list does not count, because that list may be outdated.
    """
    for members in lists.values():
        voters = voters_of(members)
        if [voter.id for voter in voters] == [own_id]:
            continue  # The flag would remove only learners.
        running = [m for m in voters if m.id == own_id or not lists.keys().isdisjoint(m.peer_urls)]
        if len(running) >= quorum(len(voters)):
            return (
                f"members of its cluster are running at {', '.join(sorted(lists))}, so the cluster "
                "has a quorum, or has one once this member starts without the flag"
            )
    return ""


def has_former_quorum(stored: Stored, reports: Sequence[Report]) -> bool:
    """Whether the senders list this forced member, and are a quorum by one of their own lists."""
    listing = [r for r in reports if r.cluster_id == stored.cluster_id and r.lists_urls]
    senders = {report.member_id for report in listing} - {stored.member_id}
    return any(len(senders & each.voters) >= quorum(len(each.voters)) for each in listing)
