"""The evidence that the identity check takes from the Raft log and from the --join URLs."""

import asyncio
from types import SimpleNamespace

import pytest

from petcd.core.cluster import MemberInfo, promotion
from petcd.core.cluster.join_rules import Applicant
from petcd.core.cluster.startup import Standing, Stored
from petcd.core.raft.changes import encode_conf_change
from petcd.core.raft.log import Log
from petcd.core.raft.types import ConfChange, ConfChangeType, Entry, EntryType
from petcd.server.config.flag_texts import ConfigError
from petcd.server.start import identity
from petcd.server.start.first_start import Versions, check_versions

MEMBERS = [MemberInfo(n, (f"u{n}",), f"m{n}", is_learner=n == 3) for n in (1, 2, 3)]


def test_a_promotion_that_is_not_applied_yet_counts_toward_the_quorum(monkeypatch):
    data = encode_conf_change(ConfChange(ConfChangeType.ADD_NODE, 3, promotion(3), 1))
    member = SimpleNamespace(id=1, term=2, applied_index=8, is_removed=False, log=Log(8, 2))
    member.log.append([Entry(EntryType.CONF_CHANGE, 2, 9, data)])
    member.membership = SimpleNamespace(cluster_id=7, members=lambda: MEMBERS)
    monkeypatch.setattr(identity, "standing_of", lambda *arguments: Standing.MEMBER)
    stored = identity.stored_identity(member, Applicant("m1", ("u1",)))
    assert stored.voters == {1, 2, 3}


def test_etcd_3_4_confirms_nothing_because_its_member_list_is_always_local(monkeypatch):
    async def list_members(link):
        return 7, MEMBERS

    async def check_peers(cluster_id, members):
        check_versions({each.id: Versions("3.4.44", "3.4.0") for each in members})

    monkeypatch.setattr(identity, "list_members", list_members)
    link = SimpleNamespace(check_peers=check_peers)
    stored = Stored(7, 1, Standing.OTHER, 9, 2, frozenset({1, 2}))
    with pytest.raises(ConfigError, match=r"3\.5"):
        asyncio.run(identity.confirmed_standing(link, stored, Applicant("new", ("u9",))))
