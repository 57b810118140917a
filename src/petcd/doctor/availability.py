"""The checks of whether the members serve, and whether they serve the right data. No I/O."""

from collections import Counter
from collections.abc import Iterator
from itertools import combinations, permutations

from petcd.base.data_faults import Fault
from petcd.base.go_text.units import SECOND, format_duration
from petcd.doctor.copies import Copies, has_data
from petcd.doctor.findings import (
    CODES,
    CRITICAL,
    SETUP,
    WARNING,
    Found,
    Options,
    Results,
    finding,
    names,
    unchecked,
)
from petcd.doctor.repairs import sources_of
from petcd.doctor.survey import (
    FAILING,
    NO_LEADER,
    NOT_STARTED,
    UNKNOWN,
    WAITING,
    Pair,
    Survey,
    Surveyed,
)
from petcd.wire.doctor import CRASHED, SHUT_DOWN

_ONE_ENDPOINT = "only one member was asked; before a restore, pass all members in --endpoints"
_STOPS = {
    SHUT_DOWN: "its last peer connections ended with a graceful shutdown",
    CRASHED: "its last peer connections ended abruptly, as when a process crashes or is killed",
}


def check_quorum(survey: Survey, options: Options) -> Results:
    """Report whether the cluster as a whole accepts writes, and can lose a member."""
    voting = sum(each.runs_raft for each in survey.voters)
    if not survey.is_listed and not survey.responding:
        yield _unreachable_cluster(survey, options)
    elif len(survey.clusters) > 1:
        listed = (f"{each:x} ({', '.join(urls)})" for each, urls in survey.clusters.items())
        yield finding("different_clusters", CRITICAL, clusters="; ".join(listed))
    elif survey.has_quorum:
        yield from _check_tolerance(survey)
    elif not survey.is_listed:
        yield from _quorum_by_links(survey)
    elif voting < survey.quorum:
        voters = len(survey.voters)
        yield finding("no_quorum", CRITICAL, responding=voting, voters=voters, needed=survey.quorum)
    else:
        yield finding("no_leader", CRITICAL)


def _unreachable_cluster(survey: Survey, options: Options) -> Found:
    errors = _by_error({each: each.error for each in survey.members})
    reasons = "; ".join(f"{members}: {error}" for error, members in errors.items())
    found = finding("cluster_unreachable", CRITICAL, reason=reasons)
    if options.has_default_endpoint:
        found.add_details("neither --endpoints nor ETCDCTL_ENDPOINTS is set")
    return found


def _check_tolerance(survey: Survey) -> Results:
    voters, healthy = len(survey.voters), len(survey.healthy_voters)
    unprobed = [each for each in survey.voters if survey.health(each) == UNKNOWN]
    if not survey.is_listed:
        yield unchecked("no_member_list")
    elif healthy == voters and voters < 3:
        yield from _report_small_cluster(survey)
    elif unprobed:
        yield unchecked("not_probed", unprobed)
    elif healthy < survey.quorum and _is_stalled(survey):
        yield finding("writes_stalled", CRITICAL, healthy=healthy, voters=voters)
    elif not survey.failure_tolerance:
        yield finding("no_failure_tolerance", WARNING, healthy=healthy, voters=voters)


def _report_small_cluster(survey: Survey) -> Results:
    healthy = voters = len(survey.voters)
    found = finding("no_failure_tolerance", SETUP, healthy=healthy, voters=voters)
    if learners := names(each for each in survey.members if each.is_learner):
        found.add_details(f"these learners do not vote until they are promoted: {learners}")
    yield found


def _is_stalled(survey: Survey) -> bool:
    """Whether entries from before a failed health check are still uncommitted after that check."""
    leader = survey.leader
    if leader is None or leader.status is None:
        return False
    has_failed = any(each.probe and each.probe.failure for each in survey.voters)
    return has_failed and leader.status.raftIndex < leader.state.last_index


def _quorum_by_links(survey: Survey) -> Results:
    """Recognize a lost quorum without a member list."""
    links = [facts.connected for _, facts in survey.responding if facts.connected]
    if links and survey.is_leaderless:
        reached = 1 + max(len(each.IDs) for each in links)
        members = 1 + max(each.known for each in links)
        if reached <= members // 2:
            yield finding("quorum_lost", CRITICAL, reached=reached, total=members)
    yield finding("no_leader", CRITICAL)


def check_members(survey: Survey, _: Options) -> Results:
    """Report each member that does not serve, with the cause if that is known."""
    if not survey.is_listed:
        yield unchecked("no_member_list")
    copies = Copies(survey)
    for each in survey.members:
        yield from _check_fault(survey, copies, each)
    if _is_every_copy_missing(survey, copies):
        details = _ONE_ENDPOINT if len(survey.members) == 1 else ""
        yield finding("cluster_data_missing", CRITICAL, details=details)
    yield from _check_links(survey)
    if len(survey.responding) == len(survey.members):  # Otherwise, a stray may be an alias.
        for each in survey.strays:
            yield finding("endpoint_unreachable", WARNING, each, reason=each.error)
    yield from _check_membership_change(survey)
    yield from _unprobed_members(survey)


def _check_fault(survey: Survey, copies: Copies, member: Surveyed) -> Results:
    fault = survey.fault(member) or (Fault.MISSING if copies.has_lost_data(member) else "")
    details = "" if member.facts else survey.exit_notice(member).exit_error
    if fault in CODES:
        yield finding(CODES[fault], WARNING, member, details=details)
    elif member.has_crashed_often or survey.restart_loop(member):
        yield _restart_finding(survey, member)
    yield from _check_member(survey, member, has_fault=bool(fault))


def _unprobed_members(survey: Survey) -> Results:
    if unknown := [each for each in survey.members if survey.health(each) == UNKNOWN]:
        yield unchecked("not_probed", unknown)
    if survey.is_listed and not survey.has_quorum and survey.count_voters(NO_LEADER):
        yield unchecked("no_leader")


def _is_every_copy_missing(survey: Survey, copies: Copies) -> bool:
    """With a copy in sight, each empty member gets `member_data_missing` instead."""
    if copies.holders or copies.foreign_backup or not survey.is_installed:
        return False
    return all(_waits_to_join(each) and not survey.fault(each) for each, _ in survey.responding)


def _waits_to_join(member: Surveyed) -> bool:
    is_idle = member.is_waiting and member.state.phase != "loading" and not member.runs_raft
    return is_idle and "join" in member.settings


def _restart_finding(survey: Survey, member: Surveyed) -> Found:
    found, how = finding("member_restarting", WARNING, member), survey.restart_loop(member)
    found.is_past = not how
    if member.has_crashed_often:
        ages_s = member.disks.unclean_start_ages_s
        found.add_details(
            f"it has started {len(ages_s)} times after a crash, a kill or a power cut in the last "
            f"day, most recently {format_duration(min(ages_s) * SECOND)} ago"
        )
    else:
        found.add_details(_STOPS.get(how, ""))
    return found


def _check_membership_change(survey: Survey) -> Results:
    reason = survey.leader.known.membership_waiting if survey.leader else ""
    if reason:
        yield finding("membership_waiting", WARNING, reason=reason)


def _check_member(survey: Survey, member: Surveyed, *, has_fault: bool) -> Results:
    health, state = survey.health(member), member.state
    if health == NOT_STARTED:
        values = {"member": f"{member.id:x}", "details": ", ".join(member.peer_urls)}
        yield finding("member_not_started", WARNING, member, **values)
    elif member.facts is None:
        yield from _check_silent_member(survey, member, has_fault=has_fault)
    elif member.is_waiting and (has_fault or not _waits_for_quorum(member)):
        reason = ": ".join(filter(None, (state.phase, state.reason)))
        yield finding("member_starting", WARNING, member, reason=reason)
    else:
        yield from _check_running_member(survey, member)


def _waits_for_quorum(member: Surveyed) -> bool:
    is_joining = member.is_learner and not member.state.peers  # It has received no data yet.
    return member.runs_raft and not member.has_leader and not is_joining


def _check_running_member(survey: Survey, member: Surveyed) -> Results:
    health = survey.health(member)
    if health == FAILING and member.probe and member.probe.failure:
        entries = survey.lag(member) or 0
        yield finding(
            "member_failing", WARNING, member, reason=member.probe.failure, entries=entries
        )
    elif health in (NO_LEADER, WAITING) and survey.has_quorum:
        found = finding("member_without_leader", WARNING, member)
        found.add_details(*_evidence(survey, member))
        yield found
    elif member.is_waiting:
        yield finding("member_waiting", WARNING, member)


def _check_silent_member(survey: Survey, member: Surveyed, *, has_fault: bool) -> Results:
    if member.has_tls_error and not has_fault:
        details = "the member rejects this client's certificate" if member.rejects_client else ""
        yield finding("member_tls_failed", WARNING, member, reason=member.error, details=details)
    if survey.responding:
        found = finding("member_unreachable", WARNING, member, reason=member.error)
        found.add_details(*_evidence(survey, member))
        yield found


def _evidence(survey: Survey, member: Surveyed) -> Iterator[str]:
    """Yield what is known about the connections of a member that has reported no cause."""
    stops = {peer.link(member).last_stop for peer in survey.members} & _STOPS.keys()
    if len(stops) == 1 and member.refuses_connections and not member.relayed:
        yield _STOPS[stops.pop()]
    if member.relayed:
        urls = member.settings.get("listen-client-urls", "its client URLs")
        yield f"its peers reach it, but its client port fails from here; it listens on {urls}"
    elif any(peer.link(member).is_one_way for peer in survey.members):
        yield "it is running and connects to its peers, but its own peer URL refuses connections"
    for host, addresses in member.resolved.items():
        yield f"{host} resolves to {', '.join(addresses)}"
    yield from _rejected_peer(survey)
    yield from _link_evidence(survey, member)


def _rejected_peer(survey: Survey) -> Iterator[str]:
    callers = (c for m in survey.members for c in m.known.conditions if c.code == "peer_rejected")
    if caller := next((one.detail for one in callers if one.severity != SETUP), ""):
        yield f"meanwhile, a peer port rejects a caller ({caller})"


def _link_evidence(survey: Survey, member: Surveyed) -> Iterator[str]:
    lookups = survey.link_conditions("lookup_failing")
    if peers := names(peer for peer in survey.members if (peer, member) in lookups):
        yield f"{peers} cannot resolve its peer URL"
    outgoing = {peer: member.link(peer).error for peer in survey.members}
    for error, peers in _by_error(outgoing).items():
        yield f"it cannot reach the peer port of {peers} ({error})"
    incoming = {
        peer: peer.link(member).error
        for peer in survey.members
        if peer.known.connected and member.id in peer.known.connected.IDs
    }
    for error, peers in _by_error(incoming).items():
        yield f"it is still connected to {peers}, but new connections to it fail ({error})"


def _by_error(errors: dict[Surveyed, str]) -> dict[str, str]:
    """Return the names of the members that have each error."""
    distinct = dict.fromkeys(filter(None, errors.values()))
    return {error: names(each for each in errors if errors[each] == error) for error in distinct}


def pair_findings(code: str, members: list[Surveyed], found: dict[Pair, str]) -> Results:
    """Name the member that the most failures have in common. `found` has their details."""
    while found:
        each, peers = _most_affected(members, list(found))
        details = next(why for pair, why in found.items() if each in pair)
        suspects = [each] if len(peers) > 1 else [each, *peers]
        yield finding(code, WARNING, *suspects, peer=names(peers), details=details)
        found = {pair: why for pair, why in found.items() if each not in pair}


def _most_affected(members: list[Surveyed], links: list[Pair]) -> tuple[Surveyed, list[Surveyed]]:
    """Return the member with the most failing links, and its peers on those links."""
    pairs = dict.fromkeys(tuple(sorted(pair, key=members.index)) for pair in links)
    failures = Counter(member for pair in pairs for member in pair)
    each, _ = failures.most_common()[0]
    return each, [b if a is each else a for a, b in pairs if each in (a, b)]


def _check_links(survey: Survey) -> Results:
    running = [each for each in survey.members if each.runs_raft and each.id]
    yield from _check_peer_tls(survey, running)
    for each in survey.undialed:
        listed, urls = ",".join(each.peer_urls), each.settings.get("listen-peer-urls")
        details = f"the member list has {listed}, and it listens on {urls}" if urls else ""
        yield finding("peer_url_unreachable", WARNING, each, details=details)
    yield from _check_voter_links(running)
    yield from _check_donors(survey, running)


def _check_peer_tls(survey: Survey, running: list[Surveyed]) -> Results:
    listening = [each for each in survey.members if each in running or survey.fails_peer_tls(each)]
    links = {(a, b): a.link(b) for a, b in permutations(listening, 2)}
    errors = {pair: link.error for pair, link in links.items() if link.has_tls_error}
    yield from pair_findings("peer_tls_failed", listening, errors)


def _check_voter_links(running: list[Surveyed]) -> Results:
    for a, b in combinations(running, 2):
        if not (a.is_learner or b.is_learner) and a.is_cut_off_from(b):
            details = a.link(b).error or b.link(a).error
            yield finding("link_broken", WARNING, a, b, peer=b.name, details=details)


def _check_donors(survey: Survey, running: list[Surveyed]) -> Results:
    donors = [each for each in running if has_data(each)]
    for each in survey.members:
        if peers := [donor for donor in donors if _cannot_reach(each, donor)]:
            yield finding("member_cannot_copy", WARNING, each, *peers, peer=names(peers))


def _cannot_reach(member: Surveyed, donor: Surveyed) -> bool:
    """A member that joins or repairs itself has no links, and reports only why it waits."""
    state = member.state
    if state.member_id:
        return False
    if state.fault == Fault.NO_PEER:
        return donor.has_leader
    return state.fault == Fault.NO_DONOR or donor.client_url in state.silent_urls


def _report_histories(copies: Copies) -> Results:
    about = [*copies.unread, *copies.holders]
    odd = copies.unread or copies.rivals
    yield finding(
        "other_history",
        CRITICAL,
        *about,
        members=names(odd),
        others=names(each for each in about if each not in odd),
        revisions=", ".join(f"{m.name}: {m.state.revision or 'unknown'}" for m in about),
    )


def _check_second_cluster(survey: Survey) -> Results:
    """`server.hosting.second_clusters` describes how the members of both sides know.

    If a recovery has reused a retired address, each cluster has retired members of the other. The
    conditions then do not say which cluster is older, so the finding must stop neither.
    """
    codes = {one.code for each in survey.members for one in each.known.conditions}
    if not (codes := codes & {"cluster_replaced", "second_cluster"}):
        return
    reporters = [m for m in survey.members if any(c.code in codes for c in m.known.conditions)]
    urls = sorted({url for each in reporters for code in codes for url in sources_of(each, code)})
    own = ", ".join(each.client_url or each.name for each in reporters)
    others = ", ".join(urls) or "withheld addresses"
    if len(codes) == 1:
        yield finding(codes.pop(), CRITICAL, own=own, others=others)
    else:
        yield finding("different_clusters", CRITICAL, clusters=f"{own}; {others}")


def check_history(survey: Survey, _: Options) -> Results:
    """Report a disk or a backup that holds another history than the other members."""
    yield from _check_second_cluster(survey)
    copies = Copies(survey)
    if len(survey.clusters) > 1:
        yield unchecked("no_member_list")
    elif copies.best and (copies.rivals or copies.unread):
        yield from _report_histories(copies)
    elif copies.best and (backup := copies.foreign_backup):
        yield finding(
            "backup_other_history",
            CRITICAL,
            timeline=backup.history.label,
            backup_revision=backup.history.revision,
            revision=copies.revision,
        )
