"""Incidents of the `operations` suite in which a member's URLs lead to an unrelated cluster."""

from dataclasses import replace

from sim.startup.cluster import ELECTION_S, member_of
from sim.startup.disasters import Disasters
from sim.startup.faults import STARTUP_S, without_join
from sim.startup.host import Host
from sim.startup.volume import Volume


class OtherClusters(Disasters):
    """Reused addresses, DNS names that move, and disks of an earlier cluster."""

    def _empty_foreign_volume(self, host: Host) -> None:
        host.volume = Volume(host.volume.path.parent)
        host.volume.facts.is_foreign = True

    def _serve_unrelated_cluster(self, host: Host) -> None:
        self._empty_foreign_volume(host)
        host.config = without_join(self._cluster.flags(host.name))
        self._serve([host])

    def forced_beside_a_minority(self, survivor: Host) -> None:
        """Recover while one of three peers runs, and another cluster has a lost peer's address."""
        running, reused, _ = self._others(survivor)
        with self._on_copies():
            self._serve_unrelated_cluster(reused)
            running.config = without_join(running.config)
            running.start()
            self._cluster.expect("a start", lambda: member_of(running))
            survivor.config = replace(without_join(survivor.config), force_new_cluster=True)
            survivor.start()
            self._cluster.expect("a start", lambda: member_of(survivor) or survivor.error)
            self._require(not survivor.error, "a healthy member exits", survivor)
            self._put(survivor, b"recovered")
            self._expect_exit(running, "permanently removed")
            self._require_keys([survivor], b"recovered")
            self._require(not reused.error, "a healthy member exits", reused)

    def join_url_moves(self, victim: Host) -> None:
        """Move a removed member's --join URL to another cluster, which must confirm nothing."""
        cluster, flags, old_id = self._cluster, victim.config, victim.volume.facts.member_id
        peer, names = self._others(victim)[0], cluster.network.hosts
        cluster.add_host()
        cluster.converge()
        victim.stop()
        cluster.expect("a dead member must be removed", lambda: not self._is_listed(old_id))
        unrelated = cluster.add_host()
        self._serve_unrelated_cluster(unrelated)
        names["service"] = peer.name
        victim.config = replace(flags, join=replace(flags.join, urls=("http://service:2379",)))
        cluster.network.triggers[b"service:2379"] = lambda: names.update(service=unrelated.name)
        victim.start()
        cluster.wait(STARTUP_S)
        is_set_aside = victim.volume.facts.member_id != old_id
        self._require(not is_set_aside, "data is set aside without a quorum", victim)
        victim.stop()
        victim.config = flags
        self._retire(unrelated)

    def old_disk_during_bootstrap(self, victim: Host) -> None:
        """Mount an earlier cluster's disk on one host, after another has proposed a bootstrap."""
        cluster, (proposer, mounted, late) = self._cluster, self._hosts
        with self._on_copies():
            old = mounted.volume, without_join(mounted.config)
            for host in (late, mounted, proposer):
                self._empty_foreign_volume(host)
                host.config = replace(cluster.flags(host.name), bootstrap_expect=3)
                host.start()
                cluster.wait(0.1)
            cluster.expect("a bootstrap", lambda: member_of(proposer))
            assert not member_of(late) and not member_of(mounted)
            late.stop()
            mounted.stop()
            mounted.volume, mounted.config = old
            mounted.start()
            cluster.expect("a start", lambda: member_of(mounted))
            late.start()
            is_bootstrapped = cluster.wait(4 * ELECTION_S, lambda: member_of(late))
            self._require(not is_bootstrapped, "two clusters", late)
            mounted.stop()
            self._serve([proposer, late])
