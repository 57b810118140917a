"""Incidents of the `operations` suite with --force-new-cluster or `petcd recover`.

The incidents run on copies of the volumes and make their own checks, like those of `disasters`.
"""

from dataclasses import replace

from petcd.client import methods
from petcd.tools.recover.directory import locked_survivor
from petcd.wire.cluster import MemberAddRequest
from petcd.wire.maintenance import AlarmRequest
from sim.startup.cluster import COMMIT_S, ELECTION_S, member_of
from sim.startup.faults import without_join
from sim.startup.host import Host
from sim.startup.other_clusters import OtherClusters
from sim.startup.volume import Volume


class ForcedRecoveries(OtherClusters):
    """Rebuilt hosts, repeated recoveries, and members that survive without a quorum."""

    def _force(self, survivor: Host) -> None:
        survivor.stop()
        survivor.config = replace(survivor.config, force_new_cluster=True)
        self._serve([survivor])

    def _rebuild(self, hosts: list[Host]) -> None:
        for host in hosts:
            self._empty_foreign_volume(host)
        for host in self._hosts:
            host.config = without_join(host.config)

    def _join(self, host: Host) -> None:
        self._empty_foreign_volume(host)
        host.config = self._cluster.flags(host.name)
        self._serve([host])
        self._cluster.wait(COMMIT_S)

    def _expect_removals(self, hosts: list[Host]) -> None:
        for host in hosts:
            host.start()
        self._cluster.expect("removed members must exit", lambda: all(h.error for h in hosts))
        for host in hosts:
            self._require("permanently removed" in str(host.error), "a wrong exit", host)
            host.stop()

    def _stay_removed(self, survivor: Host, rebuilt: list[Host]) -> None:
        """Check the rebuilt hosts with the survivor, and then without it."""
        self._expect_removals(rebuilt)
        self._require_keys([survivor], b"k0")
        survivor.stop()
        self._expect_removals(rebuilt)

    def hosts_rebuilt(self, survivor: Host) -> None:
        """Boot empty hosts with their old flags after a recovery, and finally start over."""
        with self._on_copies():
            self._rebuild(rebuilt := self._others(survivor))
            self._force(survivor)
            self._stay_removed(survivor, rebuilt)
            self._rebuild([survivor])
            self._serve(self._hosts)

    def rebuilt_hosts_boot_first(self, survivor: Host) -> None:
        """Recover beside an empty cluster that has the same IDs."""
        with self._on_copies():
            self._rebuild(rebuilt := self._others(survivor))
            for host in rebuilt:  # After a truncation, the hosts could not rule out a write.
                host.config = replace(host.config, snapshot_count=1000)
            self._serve(rebuilt)
            self._force(survivor)
            self._stay_removed(survivor, rebuilt)
            self._force(host := rebuilt[0])  # An operator can still recover from a removed host.
            host.stop()
            host.config = replace(host.config, force_new_cluster=False)
            self._serve([host])

    def rebuilt_hosts_have_a_write(self, survivor: Host) -> None:
        """Neither the flag nor an earlier recovery may stop a recreated cluster that is in use."""
        with self._on_copies():
            self._rebuild(rebuilt := self._others(survivor))
            unforced = survivor.volume.copy()
            self._force(survivor)
            survivor.stop()
            self._serve(rebuilt)
            self._put(rebuilt[0], b"new")
            self._serve([survivor])
            is_stopped = self._cluster.wait(4 * ELECTION_S, lambda: any(h.error for h in rebuilt))
            self._require(not is_stopped, "a healthy member exits", rebuilt[0])
            survivor.stop()
            survivor.volume = unforced
            survivor.start()
            self._expect_exit(survivor, "would split")
            self._require_keys(rebuilt, b"new")

    def one_of_two_forced_again(self, survivor: Host) -> None:
        """Lose the peer twice, while the survivor keeps the flag."""
        (peer,) = self._others(survivor)
        with self._on_copies():
            self._force(survivor)
            self._join(peer)
            self._force(survivor)  # The peer runs, so the flag must do nothing.
            self._put(peer, b"both")
            self._require(not (peer.error or survivor.error), "a healthy member exits", peer)
            peer.stop(power_lost=self._happens())
            self._force(survivor)
            self._put(survivor, b"alone")
            self._require_keys([survivor], b"both")

    def old_hosts_return_after_two_recoveries(self, survivor: Host) -> None:
        """The writes between two recoveries must survive the hosts that the first one removed."""
        cluster, lost = self._cluster, self._others(survivor)
        with self._on_copies():
            self._force(survivor)
            self._put(survivor, b"recovered")
            self._join(added := cluster.add_host())
            self._power_off()
            cluster.hosts.remove(added)
            self._serve(lost)
            survivor.config = without_join(survivor.config)
            self._force(survivor)
            self._expect_removals(lost)
            self._require_keys([survivor], b"recovered")
        self._old_hosts_return_after_recover(survivor)

    def learner_survives(self, survivor: Host) -> None:
        """Cut the power of the other voters. The learner never notices that its leader is gone."""
        cluster, voters = self._cluster, list(self._hosts)
        with self._on_copies():
            self._serve(voters)
            self._empty_foreign_volume(learner := cluster.add_host())
            learner.stop()
            urls = list(learner.config.initial_advertise_peer_urls)
            addition = MemberAddRequest(peerURLs=urls, isLearner=True)
            cluster.expect(
                "an addition", lambda: cluster.call(survivor, methods.MEMBER_ADD, addition)
            )
            initial = ",".join(host.config.initial_cluster for host in (survivor, learner))
            learner.config = replace(
                without_join(learner.config),
                initial_cluster=initial,
                initial_cluster_state="existing",
            )
            self._serve([learner])
            for host in voters:
                host.stop(power_lost=True)
            survivor = next(h for h in voters if h.volume.facts.member_id != _leader_id(learner))
            self._force(survivor)
            cluster.wait(8 * ELECTION_S)
            self._put(survivor, b"recovered")
            self._expect_removals([learner])
            cluster.hosts.remove(learner)

    def majority_cannot_be_asked(self, stale: Host) -> None:
        """Only its leader's heartbeats show a forced member that its cluster has a quorum."""
        cluster, majority = self._cluster, self._others(stale)
        with self._on_copies():
            self._serve(majority)
            cluster.network.firewalled.add(stale.name)
            stale.config = replace(stale.config, force_new_cluster=True)
            stale.start()
            self._expect_exit(stale, "has split")
            cluster.network.firewalled.clear()
            self._put(majority[0], b"kept")
        self._mistaken_force_is_monitored(stale)

    def _list_alarms(self, host: Host) -> None:
        """Append entries that are no writes, until the host truncates its log."""
        cluster, member = self._cluster, member_of(host)
        assert member is not None
        last = member.log.last

        def is_truncated() -> bool:
            cluster.call(host, methods.ALARM, AlarmRequest())
            return member.log.compacted > last

        cluster.expect("a truncation", is_truncated)

    def _mistaken_force_is_monitored(self, stale: Host) -> None:
        """A forced member yields to its quorum after any number of entries that are no writes."""
        majority = self._others(stale)
        with self._on_copies():
            self._run_terms(majority, b"kept")
            stale.config = replace(stale.config, snapshot_count=2, snapshot_catchup_entries=1)
            self._force(stale)
            self._list_alarms(stale)
            stale.stop(power_lost=self._happens())
            stale.config = replace(without_join(stale.config), force_new_cluster=False)
            self._serve([stale])
            for host in majority:
                host.start()
            self._cluster.expect("one side must exit", lambda: any(h.error for h in self._hosts))
            self._require("has split" in str(stale.error), "a healthy member exits", majority[0])
            self._require_keys(majority, b"kept")

    def _old_hosts_return_after_recover(self, survivor: Host) -> None:
        """The old quorum stops at the recovered cluster's first write, until that is undone."""
        cluster, lost, flags = self._cluster, self._others(survivor), survivor.config
        with self._on_copies():
            original = survivor.volume.copy()
            files = replace(flags, data_dir=str(survivor.volume.path))
            with locked_survivor(files) as directory, directory.open() as opened:
                directory.replace(opened, self._random.getrandbits(63) + 1)
            survivor.config = replace(
                without_join(flags), snapshot_count=2, snapshot_catchup_entries=1
            )
            self._serve(self._hosts)
            self._list_alarms(survivor)
            is_stopped = cluster.wait(4 * ELECTION_S, lambda: any(h.error for h in lost))
            self._require(not is_stopped, "a healthy member exits", lost[0])
            self._put(lost[0], b"old")
            if self._happens():  # The survivor's --join URLs then lead to the old cluster's leader.
                cluster.network.partition({survivor.name})
                self._put(survivor, b"new")
                survivor.stop(power_lost=True)
                survivor.config = flags
                cluster.network.partition(set())
                self._serve([survivor])
            self._put(survivor, b"new")
            is_stopped = cluster.wait(4 * ELECTION_S, lambda: all(h.error for h in lost))
            self._require(is_stopped, "two clusters", lost[0])
            self._require_keys([survivor], b"new")
            self._power_off()
            for host in lost:
                host.error = None
                host.start()
            is_stopped = cluster.wait(4 * ELECTION_S, lambda: all(h.error for h in lost))
            self._require(is_stopped, "two clusters", lost[0])
            self._power_off()
            recovered, survivor.volume, survivor.error = survivor.volume, original, None
            survivor.start()
            cluster.expect("a start", lambda: member_of(survivor))
            self._serve(lost)
            self._require_keys(self._hosts, b"old")
            self._recovered_copy_appears(survivor, recovered)

    def _recovered_copy_appears(self, survivor: Host, recovered: Volume) -> None:
        """A recovery whose survivor still runs in the old cluster stops no member."""
        cluster, (copy, *others) = self._cluster, self._others(survivor)
        copy.stop()
        copy.volume, copy.config = recovered, without_join(copy.config)
        self._serve([copy])
        for _ in range(2):  # The other members must also outlast the survivor's restart.
            has_exit = cluster.wait(4 * ELECTION_S, lambda: any(h.error for h in self._hosts))
            self._require(not has_exit, "a healthy member exits", others[0])
            survivor.stop()
        self._serve([survivor])
        self._put(others[0], b"live")


def _leader_id(host: Host) -> int:
    return member.leader_id if (member := member_of(host)) else 0
