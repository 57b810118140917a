"""Checks that a member's stored ID is still its own, before the member runs Raft.

`core.cluster.startup.decide_identity` has the rules. A member with --join asks the --join URLs and
its stored peers, because either list may be outdated. A member without --join asks only if its peer
URLs have changed, and only whether the original still runs at the stored URLs.

`identity_review` repeats the check while the member runs.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from urllib.parse import urlencode

from petcd.base.reasons import REMOVED
from petcd.client.errors import ClientError
from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.quorum_check import voters_of
from petcd.core.cluster.startup import (
    Action,
    Decision,
    Report,
    Responses,
    Standing,
    Stored,
    decide_identity,
    may_confirm,
    rollback_witnesses,
    shares_url,
    standing_as,
    standing_of,
)
from petcd.core.member import Member
from petcd.core.member.writes import last_write
from petcd.core.raft.changes import decode_conf_change
from petcd.core.raft.errors import ConfChangeCorrupt
from petcd.core.raft.types import ConfChangeType, Entry
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.member_reports import Waiting, fetch_reports, join_client
from petcd.server.start.join_steps import Link, explain, join_link, list_members
from petcd.server.start.opening import DataUnusable
from petcd.server.start.repair import members_in
from petcd.transport.http1.client import HttpClient


class MemberRemoved(Exception):
    """This member has been removed from the cluster and cannot start."""

    def __init__(self) -> None:
        super().__init__(REMOVED)


class MustRejoin(Exception):
    """This member, which has --join, needs a new ID."""

    def __init__(self, why: str) -> None:
        super().__init__(f"{why}; a restart rejoins this member")
        self.why = why


class IdentityCheck:
    """Collects evidence about the stored ID of one member, and decides by that evidence."""

    def __init__(self, config: ServerConfig, member: Member, peers: HttpClient) -> None:
        self._config, self._member, self._peers = config, member, peers
        self._applicant = Applicant(config.name, tuple(sorted(config.initial_advertise_peer_urls)))

    def stored(self) -> Stored:
        """Describe the member's data as it is now."""
        return stored_identity(self._member, self._applicant)

    def other_urls(self, *, of_peers: bool) -> list[str]:
        """Return the stored peer URLs that are not in this process's flags.

        Without `of_peers`, these are only the URLs at which the original of a copy would run.
        """
        known, own_id = known_members(self._member), self._member.id
        asked = [each for each in known if not shares_url(each, self._applicant)]
        if not of_peers:
            # The copy of a one-member cluster has no peers that it could disturb.
            has_peers = any(each.id != own_id for each in known)
            asked = [each for each in asked if each.id == own_id and has_peers]
        return sorted({url for each in asked for url in each.peer_urls})

    async def ask(
        self, peer_urls: Sequence[str], *, removed: bool = False, at_join_urls: bool = True
    ) -> dict[str, Report]:
        """Return the reports of the members that respond at `peer_urls` and the --join URLs.

        A member that this member has removed must not stop it, and counts only with `removed`.
        """
        config, member, (name, own_urls) = self._config, self._member, self._applicant
        fields = {"member": format_id(member.id), "name": name, "peer": own_urls}
        claim = member.applier.timeline.peer_claim()
        fields["timeline"], _, fields["directories"] = claim.partition(" ")
        query = urlencode(fields, doseq=True, errors="replace")
        timeout_s, join_urls = config.peer_dial_timeout_s, config.join.urls if at_join_urls else ()

        async def ask_join_urls() -> Responses:
            with suppress(ConfigError):  # A member with data starts without its --join certificate.
                async with join_client(config.join) as client:
                    return await fetch_reports(client, join_urls, timeout_s, query)
            return {}

        at_peers = fetch_reports(self._peers, peer_urls, timeout_s, query)
        return {
            url: report
            for responses in await asyncio.gather(ask_join_urls(), at_peers)
            for url, report in responses.items()
            if isinstance(report, Report)
            if removed or not member.membership.is_removed(report.member_id)
        }

    async def decide(self, reports: dict[str, Report], earlier: Sequence[Report] = ()) -> Decision:
        """Decide by `reports` and `earlier` reports, with a quorum's confirmation if necessary.

        Only a --join URL can confirm, because a member that rejoins has no other way to join.
        """
        join, stored, evidence = self._config.join, self.stored(), [*reports.values(), *earlier]
        decision = decide_identity(stored, evidence, joins=bool(join.urls))
        if decision.action is not Action.WAIT:
            return decision
        obstacle = "no member of its cluster serves clients"
        if urls := tuple(u for u in join.urls if u in reports and may_confirm(stored, reports[u])):
            try:
                config = replace(self._config, join=replace(join, urls=urls))
                async with join_link(config, self._peers) as link:
                    confirmed = await confirmed_standing(link, stored, self._applicant)
                decision = decide_identity(stored, evidence, joins=True, confirmed=confirmed)
                obstacle = "the cluster that responds does not know this member"
            except (ClientError, ConfigError) as error:
                obstacle = _obstacle(error)
        if decision.action is not Action.WAIT:
            return decision
        why = f"waiting for a quorum without this member at the --join URLs: {obstacle}"
        return Decision(Action.WAIT, f"{decision.reason}; {why}")


def _obstacle(error: ClientError | ConfigError) -> str:
    try:
        return explain(error) if isinstance(error, ClientError) else str(error)
    except ConfigError as cause:
        return str(cause)


async def check_identity(
    config: ServerConfig, member: Member, peers: HttpClient, state: MemberState, log: LogLines
) -> str:
    """Return why the member must set its data aside and join again, or "" if it may run.

    Raises MemberRemoved and DataUnusable.
    """
    check = IdentityCheck(config, member, peers)
    stored, urls = check.stored(), check.other_urls(of_peers=bool(config.join.urls))
    waiting = Waiting(state, Phase.WAITING, log, "waiting to verify this member's identity")
    witnesses: list[Report] = []
    while True:
        reports = await check.ask(urls)
        decision = await check.decide(reports, witnesses)
        if decision.action is Action.REMOVED:
            raise MemberRemoved
        if decision.action is Action.REFUSE:
            raise DataUnusable(decision.reason)
        if decision.action is not Action.WAIT:
            return decision.reason
        # A leader that steps down forgets the rollback, but this member could still help to elect
        # a leader that lacks committed entries. With two voters, each quorum includes the witness.
        if len(stored.voters) > 2:
            witnesses = witnesses or rollback_witnesses(stored, list(reports.values()))
        await waiting.pause(decision.reason)


async def confirmed_standing(link: Link, stored: Stored, applicant: Applicant) -> Standing | None:
    """Return the standing of the stored ID in a linearizable member list.

    The result is None if the list is from another cluster. Raises ClientError and ConfigError.
    """
    cluster_id, members = await list_members(link)
    if cluster_id != stored.cluster_id:
        return None
    # etcd 3.4 lists its members without a quorum. This check rejects that version, and any other
    # cluster that the member could not join after it has set its data aside.
    await link.check_peers(cluster_id, [m for m in members if not shares_url(m, applicant)])
    found = (standing_as(each, applicant) for each in members if each.id == stored.member_id)
    return next(found, Standing.UNKNOWN)


def stored_identity(member: Member, applicant: Applicant) -> Stored:
    """Describe the data of a member for a process that has the flags of `applicant`."""
    known, membership = known_members(member), member.membership
    standing = standing_of(membership, member.id, applicant)
    records = {standing_as(each, applicant) for each in known if each.id == member.id}
    if records and not member.is_removed:
        standing = Standing.MEMBER if Standing.MEMBER in records else Standing.OTHER
    added = voters_added_by(_unapplied(member))
    return Stored(
        cluster_id=membership.cluster_id,
        member_id=member.id,
        standing=standing,
        last_index=member.log.last,
        term=member.term,
        voters=frozenset({voter.id for voter in voters_of(known)} | added),
        is_alone={each.id for each in known} == {member.id},
        last_write=last_write(member.log),
    )


def known_members(member: Member) -> list[MemberInfo]:
    """Return the stored member list, and the members that unapplied entries add or update."""
    return [*member.membership.members(), *members_in(_unapplied(member))]


def voters_added_by(entries: Sequence[Entry]) -> set[int]:
    """Return the IDs that `entries` add as voters or promote. `members_in` omits promotions."""
    added: set[int] = set()
    for entry in entries:
        with suppress(ConfChangeCorrupt):
            change = decode_conf_change(entry)
            if change is not None and change.type == ConfChangeType.ADD_NODE:
                added.add(change.node_id)
    return added


def _unapplied(member: Member) -> Sequence[Entry]:
    return member.log.between(member.applied_index, member.log.last)
