"""The flags that follow from the member list, and their equality after a reload."""

import json

import pytest

from petcd.core.cluster import MemberInfo, Membership, kinds
from petcd.core.cluster.ids import parse_id
from petcd.core.cluster.membership import MemberNotFound, annotation
from petcd.core.cluster.quorum_check import is_outdated
from petcd.core.cluster.v2_store import MemberRecords
from petcd.core.cluster.versions import Downgrade, load_storage_version, version_in_effect
from petcd.storage.memory import MemoryBackend

CURRENT = {"is_all_petcd", "is_upgraded"}


def pair(backend=None):
    membership = Membership(backend=backend or MemoryBackend(), cluster_id=7, local_id=1)
    for number in (1, 2):
        membership.add(MemberInfo(number, (f"u{number}",)))
    membership.publish(1, "one", ["c1"], "1+5")
    return membership


def flags(membership):
    return {name for name, value in vars(membership).items() if value is True}


def state(membership):
    return {name: value for name, value in vars(membership).items() if "changes" not in name}


@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ("1+5", CURRENT),
        ("1+3", {"is_all_petcd"}),
        ("1+2", {"is_all_petcd", "has_older_petcd"}),
        ("", {"has_etcd", "has_started_etcd"}),
    ],
)
def test_the_flags_follow_the_oldest_member_until_it_is_removed(kind, expected):
    membership = pair()
    assert (flags(membership), membership.v2_writes) == ({"is_upgraded"}, kinds.WAITING)
    membership.publish(2, "two", [], kind)
    assert flags(membership) == expected
    membership.remove(2)
    assert flags(membership) == CURRENT
    membership.add(MemberInfo(3, ("u3",), "from a database of etcd", ("c3",)))
    assert flags(membership) == {"has_started_etcd"}


def test_every_change_is_counted_and_a_reload_gives_the_same_state():
    backend = MemoryBackend()
    membership, reloaded = pair(backend), Membership(backend=backend, cluster_id=7, local_id=1)
    membership.set_downgrade(Downgrade(True, "3.5.0"))
    for change in (
        lambda: membership.publish(2, "two", ["c2"], ""),
        lambda: membership.update_peer_urls(2, ["moved"]),
        lambda: membership.remove(2, is_automatic=True),
        lambda: membership.set_version("3.6.0"),
        membership.load,
    ):
        before = (membership.changes, membership.version_changes)
        change()
        assert (membership.changes, membership.version_changes) > before
        reloaded.load()
        assert state(reloaded) == state(membership)
    assert reloaded.was_removed_automatically(2)


def test_every_change_of_a_removed_member_says_that_it_was_removed():
    membership = pair()
    membership.remove(2)
    checks = (membership.check_remove, membership.check_promote)
    for check in (*checks, lambda member_id: membership.check_update(member_id, [])):
        with pytest.raises(MemberNotFound, match="was removed"):
            check(2)


def test_the_storage_version_follows_the_cluster_version_in_both_directions():
    backend = MemoryBackend()
    for version, stored in (("3.6.0", "3.6.0"), ("3.5.0", "")):
        pair(backend).set_version(version)
        assert load_storage_version(backend) == stored
    assert [version_in_effect(v) for v in ("3.4.0", "9.0.0")] == [(3, 5), (3, 7)]


@pytest.mark.parametrize("body", [b"[]", b"{checkedWithVoters"])
def test_a_malformed_record_is_rejected_or_ignored(body):
    assert annotation(body, "automatic") is None and not is_outdated(body, [])
    for record in (Downgrade, MemberInfo):
        with pytest.raises(ValueError):
            record.from_json(body)


def test_a_snapshot_whose_removed_members_are_no_directory_is_rejected():
    tree = json.loads(MemberRecords((MemberInfo(1, ("u1",)),), (5,), "3.5.0").encode())
    tree["Root"]["Children"]["0"]["Children"]["removed_members"]["Children"] = "abc"
    with pytest.raises(ValueError):
        MemberRecords.decode(json.dumps(tree).encode())


def test_an_id_has_64_bits():
    assert (parse_id("0"), parse_id("f" * 16)) == (0, 2**64 - 1)
    with pytest.raises(ValueError):
        parse_id(f"{2**64:x}")
