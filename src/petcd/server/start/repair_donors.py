"""Finds the peers from which a corrupt member may copy a database, by asking them now.

Every request carries this member's cluster ID and timeline, so a peer of another cluster or
timeline neither becomes a donor nor counts in a comparison. `repair` explains the rules.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from petcd.base.data_faults import Fault
from petcd.core.cluster import MemberInfo
from petcd.core.cluster.identity import Survey
from petcd.server.peers.rafthttp.remote_requests import (
    MEMBERS_TIMEOUT_S,
    ClusterMembers,
    PeerHash,
)
from petcd.server.start.repair_copy import RepairFailed
from petcd.server.start.survey import all_lists

# The timeout for getting a peer's key-value hash. It is long because hashing a history of millions
# of revisions takes several seconds.
HASH_TIMEOUT_S: Final = 60.0


class NoDonor(RepairFailed):
    """No other member of this cluster responds."""

    fault = Fault.NO_DONOR


class Donors(NamedTuple):
    """The peers whose databases may be copied, the most recent database first.

    `has_majority` is whether they include a majority of the voters, all with the same hash.
    """

    members: list[MemberInfo]
    has_majority: bool


class _Peer(NamedTuple):
    """A responding member, with only the peer URL that responded, and the voters that it knows."""

    info: MemberInfo
    voter_ids: frozenset[int]
    lists_caller: bool


async def find_donors(cluster: ClusterMembers, urls: Iterable[str], own_id: int) -> Donors:
    """Compare the hashes of the members that respond at `urls`, or that those members list.

    Raises RepairFailed if no member responds, or if the hashes differ and none has a majority.
    """
    listed = await all_lists(cluster, urls, own_id, (), MEMBERS_TIMEOUT_S)
    peers = _responding(listed, own_id)
    # A peer that does not list this member sends no database. After --force-new-cluster, that peer
    # is also a majority of its own voters, and would hide the donors.
    peers = [peer for peer in peers if peer.lists_caller] or peers
    found = await cluster.hashes([peer.info for peer in peers], 0, HASH_TIMEOUT_S)
    newest = {member_id: each for member_id, each in found.items() if each is not None}
    peers = [peer for peer in peers if peer.info.id in newest]
    if not peers:
        raise NoDonor("; ".join(["no other member of this cluster responds", *listed.problems]))
    peers.sort(key=lambda peer: -newest[peer.info.id].revision)
    members, do_differ = [peer.info for peer in peers], False
    for peer in peers:
        own = newest[peer.info.id]
        unequal = [member for member in members if newest[member.id] != own]
        hashes = {**newest, **await cluster.comparable_hashes(unequal, own, HASH_TIMEOUT_S)}
        compared = {i: each.hash for i, each in hashes.items() if each and _covers(each, own)}
        agreeing = [member for member in members if compared.get(member.id) == own.hash]
        if sum(member.id in peer.voter_ids for member in agreeing) > len(peer.voter_ids) // 2:
            return Donors(agreeing, True)
        do_differ = do_differ or len(agreeing) < len(compared)
    if do_differ:
        raise RepairFailed(
            "the other members have different hashes, and no hash has a majority of the voting "
            "members; check with `etcdctl endpoint hashkv --cluster`"
        )
    return Donors(members, False)


def _covers(one: PeerHash, other: PeerHash) -> bool:
    return one.compact_revision == other.compact_revision


def _responding(listed: Survey, own_id: int) -> list[_Peer]:
    peers: dict[int, _Peer] = {}
    for url, (_, members) in listed.lists.items():
        voter_ids = frozenset(member.id for member in members if not member.is_learner)
        lists_caller = any(member.id == own_id for member in members)
        for member in members:
            if member.id != own_id and url in member.peer_urls:
                peers[member.id] = _Peer(MemberInfo(member.id, (url,)), voter_ids, lists_caller)
    return list(peers.values())
