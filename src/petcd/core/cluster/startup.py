"""What members report to a starting member, and how members without data agree on a bootstrap.

Each empty data directory has a random nonce. Only the member with the lowest name
proposes the initial members, and only after all of them have reported the same set of nonces. The
others adopt a proposal that contains their nonce. All IDs are derived from the nonces, and a
directory uses its nonce once. A wiped member therefore never regains an ID that may have voted, and
two bootstraps never share a cluster ID.

These functions do no I/O. `identity` decides for all other members.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.core.cluster.ids import format_id
from petcd.core.cluster.join_rules import Applicant, is_joining
from petcd.core.cluster.membership import MemberInfo, Membership


class Action(StrEnum):
    """The next step of a starting member."""

    WAIT = "wait"  # survey and decide again
    CONFIRM = "confirm"  # request a quorum's confirmation, and decide again
    BOOTSTRAP = "bootstrap"  # create the data of an initial member
    JOIN = "join"
    RUN = "run"  # run with the stored ID, and ignore any --force-new-cluster
    FORCE = "force"  # remove all other members
    HOLD = "hold"  # keep running, but propose nothing
    REJOIN = "rejoin"  # set the data aside, and join with a new ID
    RESTART = "restart"  # stop Raft, in order to rejoin
    # The remaining actions exit, and keep the data.
    REMOVED = "removed"
    REFUSE = "refuse"  # Running would do harm.
    REJECT = "reject"  # The same, unless the member's volume has yet to be mounted.
    REJECT_FLAG = "reject flag"  # and ignore --force-new-cluster at the next start
    ID_REMOVED = "ID removed"  # and at later starts, until the remover lists the ID again
    RETIRE = "retire"  # and at later starts, until the recovery of the cluster is undone
    ABANDON = "abandon"  # and at all later starts


class Standing(StrEnum):
    """What a member list says about the stored ID of a starting member."""

    UNKNOWN = "unknown"
    MEMBER = "member"
    OTHER = "other member"  # the ID has another name and other peer URLs
    OTHER_HISTORY = "other history"  # the list belongs to another bootstrap or restore
    REMOVED = "removed"
    REMOVED_AUTOMATICALLY = "removed automatically"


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
        replaces: The timelines that `petcd recover` has ended, once this cluster has had a write.
        survivor_id: The member from whose data `petcd recover` made this cluster.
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
    timeline_id: int = 0
    replaces: frozenset[int] = frozenset()
    survivor_id: int = 0


class Silence(NamedTuple):
    """A URL gave no report. `is_absent`: its port is closed, or its host name does not resolve."""

    why: str
    is_absent: bool = False


class Decision(NamedTuple):
    """An action and its reason. `initial` lists the initial members for BOOTSTRAP."""

    action: Action
    reason: str = ""
    initial: tuple[Candidate, ...] = ()
    fault: Fault = Fault.OTHER


class RemoteCluster(NamedTuple):
    """A running cluster, as one of its members describes it."""

    cluster_id: int
    members: tuple[MemberInfo, ...]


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
        return f"does not respond ({response.why})"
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


# -- a stored ID -----------------------------------------------------------------------------------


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
