"""Queries the other members of the old cluster on their peer ports.

The peer port responds without a quorum and without a login, unlike the client port. The member
list of each running member is queried too, because the survivor's own list may be outdated. A
member of another timeline rejects the query, and so never counts as a survivor.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto

from petcd.base.terminal_text import escaped
from petcd.core.cluster import MemberInfo, format_id
from petcd.core.cluster.startup import Report
from petcd.core.member.timeline import Timeline
from petcd.server.peers.member_reports import fetch_reports
from petcd.server.peers.peer_table import report_in
from petcd.server.peers.rafthttp.identity import timeline_headers
from petcd.server.peers.rafthttp.remote_requests import parse_members
from petcd.tools.recover.survivor import LogPosition
from petcd.transport.http1.client import HttpClient, address_of
from petcd.transport.http1.connection import TlsFailed
from petcd.transport.http1.response import ExchangeFailed
from petcd.transport.tls.contexts import ClientTls
from petcd.wire.member_report import REPORT_PATH, PositionReport, ReportRequest, Section

TIMEOUT_S = 5.0


class State(Enum):
    """What is known about another member."""

    UNREACHABLE = auto()
    """No peer URL accepts connections."""
    EMPTY = auto()
    """The member has lost its data, has bootstrapped again, and has never had a leader."""
    JOINING = auto()
    """The member has lost its data, and joins with a new ID, but has received no log entry."""
    RUNNING = auto()
    """The member runs in the old cluster."""
    REPAIRING = auto()
    """The member has an intact WAL, and waits for a copy of a survivor's database."""
    STOPPED = auto()
    """The member is unreachable, but the operator has reported that its data survived."""
    UNKNOWN = auto()
    """A peer URL accepts connections, but does not respond as a member of the old cluster."""


@dataclass(frozen=True, slots=True)
class Peer:
    """Another member of the old cluster.

    Attributes:
        position: None if the member is not running, or is too old to report its log position.
        members: The member list of a running member.
        problem: Why the state is UNKNOWN.
    """

    info: MemberInfo
    state: State
    position: LogPosition | None = None
    members: tuple[MemberInfo, ...] = ()
    problem: str = ""


def name_of(member: MemberInfo) -> str:
    """Return the member's name, or its ID if the member has never started."""
    return escaped(member.name) or format_id(member.id)


async def query_peers(
    others: Sequence[MemberInfo],
    *,
    local_id: int,
    cluster_id: int,
    timeline: Timeline,
    tls: ClientTls,
) -> list[Peer]:
    """Query `others`, and every further member that a running member lists. Sorts by name."""
    client = HttpClient(TIMEOUT_S, tls)
    peers: dict[int, Peer] = {}
    try:
        while others:
            queries = (_query(client, member, cluster_id, timeline) for member in others)
            for peer in await asyncio.gather(*queries):
                peers[peer.info.id] = peer
            listed = {member.id: member for peer in peers.values() for member in peer.members}
            others = [listed[each] for each in listed.keys() - peers.keys() - {local_id}]
    finally:
        await client.close()
    return sorted(peers.values(), key=lambda peer: name_of(peer.info))


async def _query(
    client: HttpClient, member: MemberInfo, cluster_id: int, timeline: Timeline
) -> Peer:
    problem, headers = "", timeline_headers(timeline)
    for url in member.peer_urls:
        if not await _accepts(client, url):
            continue
        try:
            response = await client.fetch(url, "GET", "/members", headers, timeout_s=TIMEOUT_S)
        except TlsFailed as error:
            problem = f"TLS failed ({error}); pass this member's peer TLS flags or --config-file"
            continue
        except (ExchangeFailed, OSError) as error:
            problem = f"{url} accepts connections, but the request failed ({error})"
            continue
        cluster = parse_members(response)
        report = await _position(client, url)
        position = None if report is None else LogPosition(report.term, report.index)
        if report is not None and report.is_repairing:
            return Peer(member, State.REPAIRING, position)
        if response.status == 412:  # The request names only the timeline.
            if report is not None and report.is_empty:
                return Peer(member, State.EMPTY)
            problem = f"{url} belongs to another timeline, which may be an earlier recovery"
        elif cluster is None:
            if position and (joining := await _joining(client, url, member, cluster_id, position)):
                return joining
            problem = f"{url} did not return a member list (HTTP status {response.status})"
        elif cluster.cluster_id != cluster_id:
            problem = (
                f"{url} belongs to cluster {format_id(cluster.cluster_id)}, which may be "
                "an earlier recovery of this cluster"
            )
        else:
            return Peer(member, State.RUNNING, position, cluster.members)
    return Peer(member, State.UNKNOWN if problem else State.UNREACHABLE, problem=problem)


async def _joining(
    client: HttpClient, url: str, member: MemberInfo, cluster_id: int, position: LogPosition
) -> Peer | None:
    """Describe a process that has applied no member list yet. Return None if it cannot tell."""
    state = (await fetch_reports(client, [url], TIMEOUT_S))[url]
    if not (isinstance(state, Report) and state.cluster_id == cluster_id and state.member_id):
        return None
    if state.member_id == member.id:
        return Peer(member, State.RUNNING, position)  # A new voter can vote without a log.
    return Peer(member, State.JOINING) if position == (0, 0) else None


async def _accepts(client: HttpClient, url: str) -> bool:
    """Return whether `url` accepts a connection.

    The connection uses no TLS, because a frozen member would let the handshake time out.
    """
    try:
        host, port, _ = address_of(url)
        (await client.connect((host, port, False))).close()
    except ExchangeFailed, OSError:
        return False
    return True


async def _position(client: HttpClient, url: str) -> PositionReport | None:
    body = ReportRequest(sections=Section.POSITION).encode()
    with suppress(ExchangeFailed, OSError):
        response = await client.fetch(url, "POST", REPORT_PATH, (), body, timeout_s=TIMEOUT_S)
        if (report := report_in(response.status, response.body)) is not None:
            return report.position
    return None
