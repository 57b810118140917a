"""Raising and lowering the cluster version, in a cluster of in-memory members."""

from dataclasses import replace

import pytest

from petcd.core.cluster.kinds import OPEN, REFUSED, kind_key
from petcd.core.cluster.membership import CLUSTER
from petcd.core.cluster.versions import Downgrade, load_storage_version
from petcd.core.member.apply import CLUSTER_MEMBER_ATTR_SET, CLUSTER_VERSION_SET, DOWNGRADE_INFO_SET
from petcd.core.member.publishing import PublishRequest
from petcd.server.membership.cluster_version import INTERVAL_S
from petcd.server.snapshots import sender
from petcd.wire.fast.hot import internal_request
from petcd.wire.membership import Attributes, ClusterVersionSetRequest, DowngradeInfoSetRequest
from tests.unit.server.membership.test_member_changes import add_and_start


class Rig:
    """Three members that respond to each other's version requests."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.reported = {}  # the versions of members that pose as other programs, by name
        for node in cluster.nodes.values():
            node.engine.cluster_version._ask = self._ask
        cluster.run(4.0)
        self.leader = cluster.leader()
        self.first, self.second = cluster.followers()

    async def _ask(self, members):
        nodes = [self.cluster.net.nodes[member.id] for member in members]
        return {node.id: self._version(node) if node.running else None for node in nodes}

    def _version(self, node):
        return self.reported.get(node.name) or node.engine.cluster_version.peer_version()

    def propose(self, field_number, request):
        runtime, outcomes = self.cluster[self.cluster.leader()].engine.runtime, []
        request_id = runtime.next_request_id()
        data = internal_request(request_id, field_number, request.encode())
        runtime.propose(request_id, data, lambda context, what: outcomes.append(what), None)
        self.cluster.run_until(lambda: outcomes)
        assert outcomes == [None]

    def pose(self, name, version, kind=""):
        """Make a member look like etcd, or like the petcd release `kind`, to the other members."""
        node = self.cluster[name]
        node.engine.cluster_version.maybe_decide = lambda: None
        node.engine.management.publication._is_repeating = True  # prevents further publications
        self.reported[name] = version
        attributes = Attributes(name=name, client_urls=["http://x:1"])
        request = PublishRequest(
            member_ID=node.id, member_attributes=attributes, petcd_version=kind
        )
        self.propose(CLUSTER_MEMBER_ATTR_SET, request)

    def restart(self, name, etcd_version="3.5"):
        node = self.cluster[name]
        self.cluster.stop(name)
        node.config = replace(node.config, etcd_version=etcd_version)
        node.start()
        node.engine.cluster_version._ask = self._ask

    def set_version(self, version):
        self.propose(CLUSTER_VERSION_SET, ClusterVersionSetRequest(ver=version))

    def set_downgrade(self, target):
        self.propose(DOWNGRADE_INFO_SET, DowngradeInfoSetRequest(enabled=bool(target), ver=target))

    def settled(self):
        """Return the (cluster version, storage version, downgrade target) of all members."""
        self.cluster.run(3 * INTERVAL_S)
        [state] = {
            (
                node.member.membership.version,
                load_storage_version(node.engine.opened.backend),
                node.member.membership.downgrade.target,
            )
            for node in self.cluster.nodes.values()
            if node.running
        }
        return state


V35, V36, V37 = ("3.5.0", "", ""), ("3.6.0", "3.6.0", ""), ("3.7.0", "3.7.0", "")


@pytest.fixture
def rig(in_memory_cluster):
    return Rig(in_memory_cluster("a", "b", "c"))


def test_the_version_stays_at_3_5_although_all_members_could_run_3_7(rig):
    rig.pose(rig.first, "3.7.4")
    rig.pose(rig.second, "3.7.4")
    assert rig.settled() == V35


def test_the_flag_on_one_follower_raises_the_version_and_its_removal_does_not_lower_it(rig):
    rig.restart(rig.first, "3.7")
    assert rig.settled() == V37
    rig.restart(rig.first, "3.6")
    assert rig.settled() == V37
    assert rig.cluster[rig.first].member.membership.server_version.startswith("3.7.")


def test_the_flag_waits_until_every_member_can_run_the_version(rig):
    rig.pose(rig.second, "3.6.17", "")
    rig.restart(rig.first, "3.7")
    assert rig.settled() == V35
    rig.pose(rig.second, "3.7.4")
    assert rig.settled() == V37


def test_the_flag_waits_for_a_stopped_member(rig):
    rig.cluster.stop(rig.second)
    rig.restart(rig.first, "3.6")
    assert rig.settled() == V35
    rig.restart(rig.second)
    assert rig.settled() == V36


def test_petcd_members_complete_two_downgrades_without_a_restart(rig):
    rig.set_version("3.7.0")
    rig.set_downgrade("3.6.0")
    assert rig.settled() == V36
    rig.set_downgrade("3.5.0")
    assert rig.settled() == V35


def test_a_downgrade_completes_when_the_last_etcd_member_runs_the_target(rig):
    rig.pose(rig.second, "3.7.4")
    rig.set_version("3.7.0")
    rig.set_downgrade("3.6.0")
    assert rig.settled() == ("3.6.0", "3.6.0", "3.6.0")
    rig.restart(rig.first)
    assert rig.settled() == ("3.6.0", "3.6.0", "3.6.0")
    rig.pose(rig.second, "3.6.17")
    assert rig.settled() == V36
    rig.pose(rig.second, "3.7.4")
    assert rig.settled() == V36


def test_a_cancellation_restores_the_version(rig):
    rig.pose(rig.second, "3.7.4")
    rig.set_version("3.7.0")
    rig.set_downgrade("3.6.0")
    assert rig.settled() == ("3.6.0", "3.6.0", "3.6.0")
    rig.set_downgrade("")
    assert rig.settled() == V37


def test_the_flag_keeps_a_downgrade_open_until_the_flag_is_removed(rig):
    rig.restart(rig.first, "3.7")
    assert rig.settled() == V37
    rig.set_downgrade("3.6.0")
    assert rig.settled() == ("3.6.0", "3.6.0", "3.6.0")
    rig.restart(rig.first)
    assert rig.settled() == V36


@pytest.mark.parametrize("target", ["3.5.0", "3.6.0", "nonsense"])
def test_a_leftover_record_on_one_follower_is_cleared(rig, target):
    rig.cluster[rig.first].member.membership.set_downgrade(Downgrade(True, target))
    assert rig.settled() == V35


def test_a_member_that_joins_after_a_downgrade_never_applies_the_higher_version(rig):
    rig.set_version("3.7.0")
    rig.set_downgrade("3.6.0")
    assert rig.settled() == V36
    add_and_start(rig.cluster, "d")
    membership = rig.cluster["d"].member.membership
    assert (membership.version, membership.version_changes) == ("3.6.0", 0)


def test_a_snapshot_without_a_v2_tree_is_installed(in_memory_cluster, monkeypatch):
    snapshot_of = sender.snapshot_of

    def without_tree(view):
        snapshot = snapshot_of(view)
        return type(snapshot)(b"", snapshot.metadata)

    monkeypatch.setattr(sender, "snapshot_of", without_tree)
    rig = Rig(in_memory_cluster("a", "b", "c", snapshot_count=2, snapshot_catchup_entries=0))
    rig.set_version("3.7.0")
    assert rig.settled() == V37
    add_and_start(rig.cluster, "d")
    assert rig.cluster["d"].member.membership.version_changes == 0  # no entry was replayed
    assert len(rig.cluster["d"].member.membership.members()) == 4
    assert rig.settled() == V37


@pytest.mark.parametrize("is_stale", [False, True])
def test_a_member_with_a_database_from_etcd_learns_that_the_others_run_petcd(rig, is_stale):
    """etcd keeps the records from a petcd snapshot, but never updates them."""
    node = rig.cluster[rig.first]
    for member in node.member.membership.members():
        if is_stale:
            node.engine.opened.backend.put(CLUSTER, kind_key(member.id), b"")
        else:
            node.engine.opened.backend.delete(CLUSTER, kind_key(member.id))
    rig.cluster.run(1.0)
    node.engine.storage.committer.commit_now()
    rig.restart(rig.first)
    assert node.member.membership.v2_writes == REFUSED
    rig.cluster.run(2.0)
    assert node.member.membership.v2_writes == OPEN
    index = node.member.applied_index
    rig.cluster.run(2 * INTERVAL_S)
    assert node.member.applied_index == index
