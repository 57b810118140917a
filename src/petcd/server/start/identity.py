"""Checks that a member's stored ID is still its own, before the member runs Raft.

`core.cluster.startup.decide_identity` has the rules. A member with --join asks the --join URLs and
its stored peers, because either list may be outdated. A member without --join asks only if its peer
URLs have changed, and only whether the original still runs at the stored URLs.
"""

import asyncio
import sys
from collections.abc import Sequence
from contextlib import suppress
from urllib.parse import urlencode

from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.joining import Applicant
from petcd.core.cluster.startup import (
    Action,
    Report,
    Responses,
    Standing,
    Stored,
    decide_identity,
    shares_url,
    standing_as,
    standing_of,
)
from petcd.core.member import Member
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines
from petcd.server.observability.member_state import MemberState, Phase
from petcd.server.peers.member_reports import Waiting, fetch_reports, join_client
from petcd.server.peers.peer_port import peer_dial_timeout_s
from petcd.server.start.opening import DataUnusable
from petcd.server.start.repair import members_in
from petcd.transport.http1.client import HttpClient


class MemberRemoved(Exception):
    """This member has been removed from the cluster and cannot start."""

    def __init__(self) -> None:
        super().__init__("the member has been permanently removed from the cluster")


class MustRejoin(Exception):
    """The cluster has automatically removed this running member, which has --join."""

    def __init__(self) -> None:
        super().__init__("the cluster has automatically removed this member; a restart rejoins it")


async def check_identity(
    config: ServerConfig, member: Member, peers: HttpClient, state: MemberState, log: LogLines
) -> str:
    """Return why the member must set its data aside and join again, or "" if it may run.

    Raises MemberRemoved and DataUnusable.
    """
    applicant, known = _applicant(config), _known_members(member)
    stored = stored_identity(member, applicant)
    asked = [each for each in known if not shares_url(each, applicant)]
    if not config.join.urls:
        # The copy of a one-member cluster has no peers that it could disturb.
        asked = [each for each in asked if each.id == member.id and not stored.is_alone]
    waiting = Waiting(state, Phase.WAITING, log, "waiting to verify this member's identity")
    while True:
        reports = await _reports(config, member, peers, asked)
        decision = decide_identity(stored, reports, joins=bool(config.join.urls))
        if decision.action is Action.REMOVED:
            raise MemberRemoved
        if decision.action is Action.REFUSE:
            raise DataUnusable(decision.reason)
        if decision.action is not Action.WAIT:
            return decision.reason
        await waiting.pause(decision.reason)


async def was_removed_automatically(
    config: ServerConfig, member: Member, peers: HttpClient
) -> bool:
    """Whether the reconciler, and not an operator, removed this member. False if unknown."""
    membership = member.membership
    if membership.is_removed(member.id):
        return membership.was_removed_automatically(member.id)
    return any(
        (each.cluster_id, each.standing) == (membership.cluster_id, Standing.REMOVED_AUTOMATICALLY)
        for each in await _reports(config, member, peers, membership.members())
    )


def stored_identity(member: Member, applicant: Applicant) -> Stored:
    """Describe the data of a member that has been opened, but does not run yet."""
    known, membership = _known_members(member), member.membership
    standing = standing_of(membership, member.id, applicant)
    records = {standing_as(each, applicant) for each in known if each.id == member.id}
    if records:
        standing = Standing.MEMBER if Standing.MEMBER in records else Standing.OTHER
    is_alone = {each.id for each in known} == {member.id}
    last_index = member.node.raft.log.last_index()
    return Stored(membership.cluster_id, member.id, standing, last_index, is_alone)


def _known_members(member: Member) -> list[MemberInfo]:
    """Return the stored member list, and the members that unapplied entries add or update."""
    log = member.node.raft.log
    first = max(member.applied_index + 1, log.first_index())
    unapplied = log.slice(first, log.last_index() + 1, sys.maxsize >> 2)
    return [*member.membership.members(), *members_in(unapplied)]


def _applicant(config: ServerConfig) -> Applicant:
    return Applicant(config.name, tuple(sorted(config.initial_advertise_peer_urls)))


async def _reports(
    config: ServerConfig, member: Member, peers: HttpClient, asked: Sequence[MemberInfo]
) -> list[Report]:
    name, own_urls = _applicant(config)
    fields = {"member": format_id(member.id), "name": name, "peer": own_urls}
    fields["timeline"] = member.applier.timeline.claim()
    query = urlencode(fields, doseq=True, errors="replace")
    timeout_s = peer_dial_timeout_s(config)

    async def at_join_urls() -> Responses:
        with suppress(ConfigError):  # A member with data starts without its --join certificate.
            async with join_client(config.join) as client:
                return await fetch_reports(client, config.join.urls, timeout_s, query)
        return {}

    urls = sorted({url for each in asked for url in each.peer_urls})
    found = await asyncio.gather(at_join_urls(), fetch_reports(peers, urls, timeout_s, query))
    return [each for responses in found for each in responses.values() if isinstance(each, Report)]
