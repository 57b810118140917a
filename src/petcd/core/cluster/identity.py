"""Decides whether a member may run with its data. `_TABLE`, at the end, has all the cases.

`decide` runs before Raft starts, and again for as long as a doubt remains. It does no I/O:
`server.start.local` describes the data, and `server.start.survey` asks the other members. Missing
responses never stop a member whose flags match its data, because a quorum may need that member.

Rejoining. A member sets its data aside only after a linearizable read that it requested while it
did not run Raft. The quorum that confirmed the read therefore excludes the member. Of several
members that rejoin, consider the last one to request its read: the others had stopped by then, so
that read's quorum excludes all of them. A report's `has_leader` proves less, because the flag
outlives the quorum by up to two election timeouts.

--force-new-cluster acts as on etcd, except where that could lose an acknowledged write or split a
cluster that has a quorum. A member that does not respond counts as lost. If that is wrong, the
removed members may have later writes, so they keep running while the recovery is provisional. Any
sign of their quorum holds back the forced member's first write, and a proof makes it give up.

`petcd recover` takes its survivor out of the old cluster, whose other members stop at the new
cluster's first write. If the survivor still runs in the old cluster, the recovery was made from a
copy or was undone. The new cluster is then a *rehearsal*, which stops no member.
"""

from collections.abc import Callable, Mapping, Sequence
from enum import Flag, auto
from typing import NamedTuple

from petcd.base.data_faults import Fault
from petcd.core.cluster.ids import format_id
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.lineage import NO_LINEAGE, Lineage
from petcd.core.cluster.membership import MemberInfo
from petcd.core.cluster.quorum_check import quorum, voters_of
from petcd.core.cluster.startup import (
    Action,
    Candidate,
    Decision,
    RemoteCluster,
    Report,
    Silence,
    Standing,
    decide_bootstrap,
    shares_url,
)

_REMOVALS = (Standing.REMOVED_AUTOMATICALLY, Standing.REMOVED)


class Data(Flag):
    """The state of a member's own data."""

    NONE = auto()  # no data and no ID
    NEW = auto()  # no data, and an ID from --initial-cluster, or from the peers that it names
    RESTORED = auto()  # as `snapshot restore` wrote it; its IDs may be those of a running cluster
    FLAGGED = auto()  # data, and --force-new-cluster
    FLAGGED_AGAIN = auto()  # The previous start had the flag too, so the flag may be forgotten.
    ID_LOST = auto()  # The WAL is corrupt, so the member may have forgotten a vote.
    LOADED = auto()  # intact, before Raft starts
    RUNNING = auto()
    PROVISIONAL = auto()  # running after a forced recovery that has accepted no write yet
    INTACT = LOADED | RUNNING


class Local(NamedTuple):
    """What a member knows without asking.

    Attributes:
        applicant: The name and peer URLs in the flags.
        joins: The member has --join.
        candidate: With `expected`, the member's offer for --bootstrap-expect.
        replaces: The timelines that this cluster has replaced, as in a `Report`.
        members: The member list, and the members that unapplied entries add or update.
        standing: The standing of `member_id` in `members`.
        voters: The IDs of the voters in the list, and of those that unapplied entries add.
        is_in_every_quorum: The member is one of at most two voters, whichever entries take effect.
        removed: The IDs that the member has removed.
        forced_out: Those of `removed` that the provisional recovery has removed.
        last_write: The term and index of the last write in the Raft log.
        has_writes: False if the member is known to hold no client's write.
        is_serving: A quorum has accepted the member since its start.
        removed_by: On record, the peer URLs of another history that has removed `member_id`.
        replaced_by: On record, the URLs of the cluster that `petcd recover` made from this one.
        rehearsals: The IDs of the clusters that earlier surveys have shown to be rehearsals.
    """

    data: Data
    applicant: Applicant
    joins: bool = False
    candidate: Candidate | None = None
    expected: int = 0
    cluster_id: int = 0
    member_id: int = 0
    timeline_id: int = 0
    lineage: Lineage = NO_LINEAGE
    replaces: frozenset[int] = frozenset()
    members: Sequence[MemberInfo] = ()
    standing: Standing = Standing.UNKNOWN
    voters: frozenset[int] = frozenset()
    is_in_every_quorum: bool = False
    removed: frozenset[int] = frozenset()
    forced_out: tuple[int, ...] = ()
    term: int = 0
    last_index: int = 0
    last_write: tuple[int, ...] = ()
    has_writes: bool = True
    is_serving: bool = False
    process_id: str = ""
    removed_by: tuple[str, ...] = ()
    replaced_by: tuple[str, ...] = ()
    rehearsals: frozenset[int] = frozenset()

    @property
    def is_alone(self) -> bool:
        """Whether the data names this member, and no other."""
        return {each.id for each in self.members} == {self.member_id}

    @property
    def peer_urls(self) -> set[str]:
        """The stored peer URLs that are not in the flags."""
        others = [each for each in self.members if not shares_url(each, self.applicant)]
        return {url for each in others for url in each.peer_urls}

    @property
    def original_urls(self) -> set[str]:
        """Where the original runs if this data is a copy. A sole member's copy disturbs nobody."""
        own = [each for each in self.members if each.id == self.member_id and not self.is_alone]
        return self.peer_urls & {url for each in own for url in each.peer_urls}


class Calls(NamedTuple):
    """What the Raft requests of one old member have shown to a forced member.

    Attributes:
        has_committed: Its commit index has advanced, and no report has ruled out a later write.
        is_leading: It has just sent a heartbeat.
        keeps_leading: It has led one term for longer than it could without a quorum.
    """

    peer_urls: Sequence[str]
    has_committed: bool = False
    is_leading: bool = False
    keeps_leading: bool = False


class Survey(NamedTuple):
    """What the other members have said, by URL.

    Attributes:
        lists: The member lists, which etcd members also serve.
        reads: The URLs at which a linearizable read has succeeded.
        confirmed: The standing of the member's ID in a linearizable member list of its cluster.
        obstacle: Why `confirmed` proves nothing.
        callers: By member ID, the old members that have called a forced member.
    """

    responses: Mapping[str, Report | Silence] = {}
    lists: Mapping[str, RemoteCluster] = {}
    reads: Sequence[str] = ()
    confirmed: Standing | None = None
    obstacle: str = "no member of its cluster serves clients"
    callers: Mapping[int, Calls] = {}

    @property
    def reports(self) -> dict[str, Report]:
        """The responses that are reports."""
        return {url: each for url, each in self.responses.items() if isinstance(each, Report)}

    @property
    def problems(self) -> list[str]:
        """Each URL that gave no report or list, with the reason."""
        return sorted(f"{u}: {r.why}" for u, r in self.responses.items() if isinstance(r, Silence))


# -- which reports count ---------------------------------------------------------------------------


def _reports(local: Local, survey: Survey) -> dict[str, Report]:
    """A member that this member has removed must not stop it."""
    reports = {u: r for u, r in survey.reports.items() if r.member_id not in local.removed}
    if local.data is not Data.RUNNING:
        return reports
    # Of two processes with one ID, the process at the listed peer URL keeps running.
    return {
        url: report
        for url, report in reports.items()
        if report.member_id != local.member_id or url in local.original_urls
        if report.process_id != local.process_id
    }


def _is_ours(local: Local, report: Report) -> bool:
    return report.cluster_id == local.cluster_id and report.standing is not Standing.OTHER_HISTORY


def _ours(local: Local, survey: Survey) -> list[Report]:
    return [report for report in _reports(local, survey).values() if _is_ours(local, report)]


def confirmers(local: Local, survey: Survey) -> list[str]:
    """Return the URLs that serve clients in the member's cluster. etcd does not name its own."""
    reports = _reports(local, survey).items()
    return [url for url, r in reports if r.is_ready and (_is_ours(local, r) or not r.cluster_id)]


# -- an ID that has not run ------------------------------------------------------------------------


def _has_run_before(local: Local, survey: Survey) -> str:
    """The member may have forgotten a vote, or would apply a foreign log to its restored data."""
    lists = survey.lists.values()
    lists_now = [c for c in lists if local.data is Data.NEW or c.cluster_id == local.cluster_id]
    if any(m.id == local.member_id and m.client_urls for c in lists_now for m in c.members):
        return f"member {format_id(local.member_id)} has already been bootstrapped"
    return ""


def _lists_member(local: Local, cluster: RemoteCluster) -> bool:
    is_ours = cluster.cluster_id == local.cluster_id
    return is_ours and any(each.id == local.member_id for each in cluster.members)


def _on_record(local: Local, survey: Survey, urls: Sequence[str]) -> list[str]:
    """A record ends once one of its URLs lists the member again, as after an undone recovery."""
    has_ended = any(_lists_member(local, each) for url, each in survey.lists.items() if url in urls)
    return [] if has_ended else list(urls)


def removers(local: Local, survey: Survey) -> list[str]:
    """Return the peer URLs of the members that have removed the ID of a member without writes.

    Hosts that are rebuilt after a recovery derive their former IDs from --initial-cluster, and
    could be an empty quorum among themselves. The log adds all initial members before any member
    starts, so a list that has a started member cannot lack an initial member through lag.
    """
    for cluster in survey.lists.values() if local.data is Data.NEW and not local.joins else ():
        # The URL of an unstarted member can lead to another rebuilt host, which would end a record.
        started = [url for each in cluster.members if each.client_urls for url in each.peer_urls]
        if started and cluster.cluster_id == local.cluster_id and not _lists_member(local, cluster):
            return sorted(started)
    return _on_record(local, survey, local.removed_by)


def _id_was_removed(local: Local, survey: Survey) -> str:
    urls = ", ".join(removers(local, survey))
    return urls and (
        f"the member has been permanently removed from the cluster at {urls}, so its ID "
        f"{format_id(local.member_id)} must not bootstrap again. Empty the data directory, and add "
        "this member to that cluster. To start over instead, stop all members, and empty their "
        "data directories"
    )


# -- --force-new-cluster ---------------------------------------------------------------------------


def _others_may_be_a_quorum(local: Local, survey: Survey) -> str:
    """After a power cut no peer responds, but the peers may have writes that this member lacks."""
    if local.is_alone:
        return "there is no other member to remove"
    if not local.is_in_every_quorum:
        return "the other voters could be a quorum without this member"
    return ""


def _is_survivor(local: Local, survey: Survey, url: str) -> bool:
    cluster, report = survey.lists[url], survey.reports.get(url)
    ids = {each.id for each in cluster.members if url in each.peer_urls}
    if ids & local.removed and not local.is_alone:
        return False  # Any start of this member stops that peer, with or without the flag.
    # A peer that has never seen this member run may have bootstrapped on an empty disk.
    has_met = any(each.id == local.member_id and each.client_urls for each in cluster.members)
    return has_met or report is None or report.has_writes


def _a_quorum_runs(local: Local, survey: Survey) -> str:
    """The member's own list does not count, because that list may be outdated."""
    urls = {url for url in survey.lists if _is_survivor(local, survey, url)}
    own_id = 0 if local.is_alone else local.member_id  # An earlier force has ended its vote.
    for voters in (voters_of(survey.lists[url].members) for url in urls):
        running = [each for each in voters if each.id == own_id or urls & {*each.peer_urls}]
        removes_voters = [voter.id for voter in voters] != [own_id]
        if removes_voters and len(running) >= quorum(len(voters)):
            return (
                f"members of its cluster are running at {', '.join(sorted(urls))}, so the cluster "
                "has a quorum, or has one once this member starts without the flag"
            )
    return f"a quorum serves the --join URL {survey.reads[0]}" if survey.reads else ""


def _has_left_a_quorum(local: Local, survey: Survey) -> str:
    """An earlier force has split this member off, so any start could stop that quorum."""
    return _a_quorum_runs(local, survey) if local.is_alone else ""


# -- a provisional recovery ------------------------------------------------------------------------


def loses_nothing(local: Local, report: Report) -> bool:
    """Whether the sender holds no write, unlike the forced member. Its first write is a sign."""
    return local.has_writes and not report.has_writes


def _old_members(local: Local, survey: Survey) -> dict[str, Report]:
    """An earlier removal stays final, because this member may have acknowledged writes since."""
    excluded = {local.member_id, *local.removed.difference(local.forced_out)}
    return {
        url: report
        for url, report in survey.reports.items()
        if report.cluster_id == local.cluster_id and report.member_id not in excluded
        if report.lists_urls and not loses_nothing(local, report)
    }


def _old_callers(local: Local, survey: Survey) -> dict[int, Calls]:
    empty = {each.member_id for each in survey.reports.values() if loses_nothing(local, each)}
    return {peer_id: calls for peer_id, calls in survey.callers.items() if peer_id not in empty}


def _are_a_quorum(reports: Mapping[str, Report]) -> bool:
    senders = {report.member_id for report in reports.values()}
    return any(len(senders & each.voters) >= quorum(len(each.voters)) for each in reports.values())


def old_readers(local: Local, survey: Survey) -> list[str]:
    """Return the URLs at which a linearizable read would prove the old cluster's quorum.

    Behind a --join URL, a load balancer could pass the read to the forced member itself.
    """
    old, called = _old_members(local, survey), [c.peer_urls for c in survey.callers.values()]
    urls = old if _are_a_quorum(old) else {url for each in called for url in each}
    return [url for url, report in old.items() if report.has_leader and url in urls]


def _old_quorum_is_proven(local: Local, survey: Survey) -> str:
    """Abandoning lasts, so it needs a new read, or else heartbeats that require a quorum."""
    lasting = [c.peer_urls[0] for c in _old_callers(local, survey).values() if c.keeps_leading]
    return next((f"{url} has a quorum" for url in (*survey.reads, *lasting)), "")


def _old_quorum_may_run(local: Local, survey: Survey) -> str:
    """Holding can be undone, so a sign may be outdated."""
    if _are_a_quorum(old := _old_members(local, survey)):
        return "a quorum of the old voters is running"
    # A learner never campaigns, so it reports its last leader forever.
    led = {r.member_id for r in old.values() if r.has_leader and r.member_id in r.voters}
    signs = []
    for peer_id, calls in _old_callers(local, survey).items():
        if calls.has_committed:
            signs.append(f"{','.join(calls.peer_urls)} has committed entries that may be writes")
        elif calls.is_leading or peer_id in led:
            signs.append(f"{','.join(calls.peer_urls)} still has a leader")
    return "; ".join(signs)


# -- a stored ID -----------------------------------------------------------------------------------


def _recoveries(local: Local, survey: Survey) -> dict[str, Report]:
    return {url: each for url, each in survey.reports.items() if local.timeline_id in each.replaces}


def survivor_urls(local: Local, survey: Survey) -> set[str]:
    """Return the peer URLs at which a report can show that a recovery is a rehearsal."""
    ids = {report.survivor_id for report in _recoveries(local, survey).values()} - {local.member_id}
    return {url for each in local.members if each.id in ids for url in each.peer_urls}


def rehearsals(local: Local, survey: Survey) -> frozenset[int]:
    """Return the IDs of the recovered clusters whose survivor runs, or has run, in this one."""
    running = {local.member_id, *(report.member_id for report in _ours(local, survey))}
    reports = _recoveries(local, survey).values()
    return local.rehearsals | {each.cluster_id for each in reports if each.survivor_id in running}


def successors(local: Local, survey: Survey) -> list[str]:
    """Return the URLs of the cluster that `petcd recover` made from this one, once it is in use."""
    ignored = rehearsals(local, survey)
    urls = [url for url, r in _recoveries(local, survey).items() if r.cluster_id not in ignored]
    return sorted(urls) or _on_record(local, survey, local.replaced_by)


def _was_replaced(local: Local, survey: Survey) -> str:
    urls = ", ".join(successors(local, survey))
    return urls and (
        f"`petcd recover` has replaced this member's cluster with the cluster at {urls}, which has "
        "accepted writes of another history"
    )


def _removal(local: Local, survey: Survey) -> Standing | None:
    """Return how the member was removed, according to its data or one peer, as in etcd.

    A provisional recovery does not count if it lacks a write of this member, or while this member
    or a peer serves clients. etcd members act on a forgotten force flag, so their reports count
    while no member serves clients, or if the voters that have reported no removal are no quorum.
    """
    ours = _ours(local, survey)
    is_in_use = local.is_serving or any(r.is_ready and r.standing is Standing.MEMBER for r in ours)
    others = local.voters - {report.member_id for report in ours if report.standing in _REMOVALS}

    def counts(report: Report) -> bool:
        if report.is_provisional is None:
            return not is_in_use or len(others) < quorum(len(local.voters))
        is_behind = report.last_write < local.last_write
        return not (report.is_provisional and (is_in_use or is_behind))

    found = {local.standing} | {report.standing for report in ours if counts(report)}
    return next((standing for standing in _REMOVALS if standing in found), None)


def _removal_is_final(local: Local, survey: Survey) -> bool:
    return _removal(local, survey) is not None


def _leader_removed_it(local: Local, survey: Survey) -> str:
    is_automatic = local.joins and _removal(local, survey) is Standing.REMOVED_AUTOMATICALLY
    return "the cluster has automatically removed this member" if is_automatic else ""


def _operator_removed_it(local: Local, survey: Survey) -> bool:
    return local.joins and _removal(local, survey) is Standing.REMOVED


def _standings(local: Local, survey: Survey) -> set[Standing]:
    if survey.confirmed in (Standing.MEMBER, Standing.OTHER):
        return {survey.confirmed}
    return {local.standing, *(report.standing for report in _ours(local, survey))}


def _cluster_expects_it(local: Local, survey: Survey) -> bool:
    standings = {report.standing for report in _ours(local, survey) if report.is_ready}
    return not standings.isdisjoint((Standing.MEMBER, Standing.REMOVED_AUTOMATICALLY))


def _is_another_members_data(local: Local, survey: Survey) -> str:
    """An unconfirmed list may predate a `member update`, so a single match proves the identity."""
    standings = _standings(local, survey)
    if not local.joins or Standing.OTHER not in standings or Standing.MEMBER in standings:
        return ""
    return (
        f"the data belongs to the member {format_id(local.member_id)}, which has another name and "
        "peer URL (to run as that member, restore its --name or its --initial-advertise-peer-urls)"
    )


def _was_dropped_as_dead(local: Local, survey: Survey) -> str:
    if local.joins and Standing.REMOVED_AUTOMATICALLY in _standings(local, survey):
        return f"the cluster has automatically removed the member {format_id(local.member_id)}"
    return ""


def rollback_witnesses(local: Local, survey: Survey) -> list[Report]:
    """Return the reports of leaders to which the member has acknowledged entries that it lacks.

    The leader of an earlier term is no witness, because a later leader may have truncated the log.
    """
    return [
        report
        for report in _ours(local, survey)
        if report.acknowledged > local.last_index and report.last_term >= local.term
        if local.joins and not local.is_alone
    ]


def _was_rolled_back(local: Local, survey: Survey) -> str:
    """Only for a member that does not run Raft, which detects lost entries by itself."""
    if not (witnesses := rollback_witnesses(local, survey)) or _runs_elsewhere(local, survey):
        return ""
    return (
        f"the data is an outdated copy: its log ends at index {local.last_index}, but the member "
        f"{format_id(local.member_id)} has acknowledged index {witnesses[0].acknowledged}"
    )


def _runs_elsewhere(local: Local, survey: Survey) -> str:
    if all(report.member_id != local.member_id for report in _ours(local, survey)):
        return ""
    return (
        f"the data directory is a copy: the member {format_id(local.member_id)} is already "
        "running. To add a member, give it its own --name and --initial-advertise-peer-urls, and "
        "--join"
    )


def _foreign_leader_lists_it(local: Local, survey: Survey) -> str:
    """A member keeps running if any peer shares its history, because a quorum may need it."""
    reports = [r for r in _reports(local, survey).values() if r.timeline_id not in local.replaces]
    foreign = [report for report in reports if report.standing is Standing.OTHER_HISTORY]
    rivals = reports if local.is_alone else [] if _ours(local, survey) else foreign
    if not (local.joins and any(report.has_leader and report.lists_urls for report in rivals)):
        return ""
    return (
        "the data directory has another history than the cluster at the --join URLs, which lists "
        "this member's peer URL: the data was bootstrapped or restored separately. "
        "Move the data directory away to join that "
        "cluster, or stop that cluster to keep this data"
    )


def _is_unlisted(local: Local, survey: Survey) -> str:
    """The data may be a copy from a member that had only just joined."""
    has_etcd = any(each.is_ready and not each.cluster_id for each in survey.reports.values())
    if not local.joins or has_etcd or _standings(local, survey) != {Standing.UNKNOWN}:
        return ""
    own_id = format_id(local.member_id)
    return f"neither the data nor a member at the --join URLs lists the member {own_id}"


def _otherwise(local: Local, survey: Survey) -> bool:
    return True


# -- the decision ----------------------------------------------------------------------------------


class _Row(NamedTuple):
    """A case. `applies` returns the reason for the action, or only whether the case applies."""

    data: Data
    applies: Callable[[Local, Survey], str | bool]
    action: Action
    fault: Fault = Fault.OTHER


# fmt: off
_TABLE = (
    _Row(Data.NEW | Data.RESTORED, _has_run_before,          Action.REJECT, Fault.MISSING),
    _Row(Data.NEW | Data.LOADED,   _id_was_removed,          Action.ID_REMOVED, Fault.NEEDS_NEW_ID),

    _Row(Data.FLAGGED,             _has_left_a_quorum,       Action.ABANDON),
    _Row(Data.FLAGGED,             _a_quorum_runs,           Action.REJECT_FLAG),
    _Row(Data.FLAGGED,             _otherwise,               Action.FORCE),
    _Row(Data.FLAGGED_AGAIN,       _others_may_be_a_quorum,  Action.RUN),
    _Row(Data.FLAGGED_AGAIN,       _a_quorum_runs,           Action.RUN),
    _Row(Data.FLAGGED_AGAIN,       _otherwise,               Action.FORCE),

    _Row(Data.PROVISIONAL,         _old_quorum_is_proven,    Action.ABANDON),
    _Row(Data.PROVISIONAL,         _old_quorum_may_run,      Action.HOLD),

    _Row(Data.ID_LOST,             _cluster_expects_it,      Action.REJOIN),

    _Row(Data.INTACT,              _was_replaced,            Action.RETIRE, Fault.OTHER_HISTORY),
    _Row(Data.RUNNING,             _leader_removed_it,       Action.RESTART),
    _Row(Data.RUNNING,             _removal_is_final,        Action.REMOVED),
    _Row(Data.INTACT,              _is_another_members_data, Action.REJOIN),
    _Row(Data.INTACT,              _was_dropped_as_dead,     Action.REJOIN),
    _Row(Data.LOADED,              _was_rolled_back,         Action.REJOIN, Fault.OUTDATED),
    _Row(Data.INTACT,              _runs_elsewhere,          Action.REFUSE),
    _Row(Data.LOADED,              _operator_removed_it,     Action.REMOVED),
    _Row(Data.INTACT,              _foreign_leader_lists_it, Action.REFUSE, Fault.SEPARATE_DATA),
    _Row(Data.LOADED,              _is_unlisted,             Action.WAIT),
)
# fmt: on


def decide(local: Local, survey: Survey) -> Decision:
    """Return the action of the first row that applies, and otherwise RUN.

    REJOIN needs a quorum's confirmation. Until `survey` has one, the result is CONFIRM.
    """
    if local.candidate is not None:
        return decide_bootstrap(local.candidate, local.expected, survey.responses)
    for row in _TABLE:
        if local.data in row.data and (found := row.applies(local, survey)):
            why = found if isinstance(found, str) else ""
            if row.action is Action.REJOIN and not _is_confirmed(local, survey):
                why += "; waiting for a quorum without this member at the --join URLs: "
                return Decision(Action.CONFIRM, why + survey.obstacle, fault=row.fault)
            return Decision(row.action, why, fault=row.fault)
    return Decision(Action.RUN)


def _is_confirmed(local: Local, survey: Survey) -> bool:
    """A list without the member's ID may be that of another history with the same cluster ID."""
    if survey.confirmed is Standing.UNKNOWN:
        return _removal_is_final(local, survey)
    return survey.confirmed is not None
