"""The incidents of a run, and the disturbances that accompany them.

An incident starts in a healthy cluster, and leaves a quorum's data intact. It ends with the steps
that the manual asks of an operator, if any. The cluster must then converge by itself.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from petcd.client import methods
from petcd.core.cluster.join_rules import RETIRED
from petcd.core.member.timeline import TIMELINE_KEY
from petcd.server.config.settings import ServerConfig
from petcd.wire.cluster import MemberAddRequest, MemberRemoveRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType, MoveLeaderRequest
from sim.check.invariants import InvariantViolation
from sim.startup.cluster import COMMIT_S, ELECTION_S, Cluster, member_of
from sim.startup.host import Host
from sim.startup.volume import Volume

PAUSES_S = (0.0, 0.05, 0.1, 0.3, 1.0, 2.0)
# Long enough for a starting member to get its reports, or to give up on a silent peer.
STARTUP_S = 2.5
# A repair or a first start takes fewer disk syncs than this.
SYNCS_MAX = 24


class Faults:
    """Injects faults into one cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._hosts, self._random = cluster, cluster.hosts, cluster.random
        self._evidence = cluster.evidence
        disturbances = (self._restart, self._crash_at_sync, self._partition, self._stop_another)
        self._disturbances = [each for each in disturbances if self._random.random() < 0.6]

    def incidents(self) -> list[Callable[[Host], None]]:
        """Return the incidents that this cluster can survive."""
        found: list[Callable[[Host], None]] = [self.wal_rot, self.renames, self.clone]
        found += [self.lost_writes, self.bit_rot]
        found += 2 * [self.bit_rot, self.rollback, self.leftover_force_flag]
        if not self._cluster.sends_snapshots:  # A leader's snapshot would spread its wrong rows.
            found += [self.wrong_donor, self.wrong_donor, self.wrong_leader]
        if len(self._hosts) > 2:
            found += [self.bit_rot_during_replacement, self.late_volume, self.dismissal]
        return found

    # -- disturbances -------------------------------------------------------------------------

    def disturb(self, victim: Host) -> None:
        """Start `victim`, and let some time pass with a few faults that lose no data."""
        victim.start()
        for disturbance in self._some(self._disturbances):
            self._cluster.log.info(disturbance.__name__)
            disturbance(victim)
            self._pause()
        self._pause()

    def _restart(self, victim: Host) -> None:
        self._stop(self._random.choice(self._hosts), self._random.choice(PAUSES_S))

    def _crash_at_sync(self, victim: Host) -> None:
        victim.crash_in = self._random.randint(1, SYNCS_MAX)

    def _partition(self, victim: Host) -> None:
        self._cluster.network.partition({host.name for host in self._some(self._hosts)})
        self._cluster.write()

    def _stop_another(self, victim: Host) -> None:
        self._stop(self._random.choice(self._others(victim)))

    def _stop(self, host: Host, down_s: float = float("inf")) -> None:
        host.stop(down_s, power_lost=self._happens(0.3))

    def _pause(self) -> None:
        self._cluster.wait(self._random.choice(PAUSES_S))

    def _happens(self, chance: float = 0.5) -> bool:
        return self._random.random() < chance

    def _some[T](self, items: Sequence[T], least: int = 0) -> list[T]:
        return self._random.sample(items, self._random.randint(least, len(items)))

    def _others(self, *hosts: Host | None) -> list[Host]:
        return [host for host in self._hosts if host not in hosts]

    def _fall_behind(self, host: Host) -> None:
        """Isolate a host during some writes. A leader keeps entries that never commit."""
        cluster = self._cluster
        cluster.network.partition({host.name})
        if not cluster.write() and len(self._hosts) > 2:
            cluster.wait(4 * ELECTION_S, lambda: cluster.leader() not in (host, None))
        cluster.write(self._random.choice((1, 6)))

    def _values(self) -> list[bytes]:
        return [self._evidence.written[key] for key in self._evidence.acknowledged]

    def _remove(self, member_id: int) -> None:
        """Remove a member as an operator does."""
        cluster = self._cluster
        self._evidence.dismissed.add(member_id)

        def is_removed() -> bool:
            if leader := cluster.leader():
                cluster.call(leader, methods.MEMBER_REMOVE, MemberRemoveRequest(ID=member_id))
            return cluster.wait(ELECTION_S, lambda: not self._is_listed(member_id))

        cluster.expect("the operator's removal must succeed", is_removed)

    def _bring_back(self, host: Host) -> None:
        """Wipe a removed member, which must stay out until the operator adds it."""
        cluster, urls = self._cluster, host.config.initial_advertise_peer_urls
        host.wipe()
        host.volume.facts.has_wrong_flags = True
        host.start()
        cluster.expect("a retired member must stay out", lambda: RETIRED in str(host.error))
        host.wipe()

        def is_listed() -> bool:
            return any(member.peer_urls == urls for member in self._evidence.members)

        def is_added() -> bool:
            if leader := cluster.leader():
                cluster.call(leader, methods.MEMBER_ADD, MemberAddRequest(peerURLs=list(urls)))
            return cluster.wait(ELECTION_S, is_listed)

        cluster.expect("the operator's addition must succeed", is_added)

    def _expect_exit(self, host: Host, reason: str) -> None:
        host.start()
        self._cluster.expect(f"{host.name} must exit: {reason}", lambda: reason in str(host.error))
        host.stop()

    def _expect_waiting(self, host: Host, reason: str) -> None:
        host.log.lines.clear()
        host.start()
        self._cluster.expect(
            f"{host.name} must wait: {reason}", lambda: any(reason in x for x in host.log.lines)
        )

    def _expect_rejection(self, host: Host, flags: ServerConfig, reason: str) -> None:
        """Start a stopped host with wrong flags, and restore its flags once it has exited."""
        own, host.config, host.volume.facts.has_wrong_flags = host.config, flags, True
        self._expect_exit(host, reason)
        host.config, host.volume.facts.has_wrong_flags = own, False

    def _static_flags(self, host: Host, state: str, listed: list[Host]) -> ServerConfig:
        initial = ",".join(self._cluster.flags(each.name).initial_cluster for each in listed)
        flags = without_join(host.config)
        return replace(flags, initial_cluster=initial, initial_cluster_state=state)

    def _is_listed(self, member_id: int) -> bool:
        return any(member.id == member_id for member in self._evidence.members)

    def _retire(self, host: Host) -> None:
        """Switch an additional host off permanently."""
        host.stop(power_lost=True)
        self._hosts.remove(host)

    # -- corruption ---------------------------------------------------------------------------

    def _corrupt(self, victim: Host, *, may_lose_timeline: bool = True) -> None:
        """Corrupt a database. The member is stopped afterwards."""
        # Without its timeline ID, a member needs a majority or a log entry that the donor retains.
        may_lose_timeline &= len(self._hosts) > 2 or not self._cluster.sends_snapshots
        if self._happens(0.6) or not may_lose_timeline:
            victim.volume.corrupt_rows(self._values()[0], self._random)
            if victim.serves and self._happens():
                self._cluster.read(victim)
            self._stop(victim)
            return
        self._stop(victim)
        if self._happens():
            victim.volume.corrupt_header()
        else:
            victim.volume.corrupt_rows(TIMELINE_KEY, self._random)

    def bit_rot(self, victim: Host) -> None:
        """Corrupt a database that is level with its donors, behind them or ahead of one."""
        network, leader = self._cluster.network, self._cluster.leader()
        lagging = leader if leader and self._happens(0.7) else self._random.choice(self._hosts)
        if self._happens(0.8):
            self._fall_behind(lagging)
        self._corrupt(victim)
        network.partition(set())
        if lagging is not victim and self._happens(0.8):
            for host in self._others(victim):
                host.stop()
            lagging.start()  # The restart has dropped the messages that the partition delayed.
            self._cluster.wait(0.1)
        if self._happens():
            self._crash_at_sync(victim)
        self.disturb(victim)

    def bit_rot_during_replacement(self, replaced: Host) -> None:
        """Corrupt a database while another member has no data."""
        old_id = replaced.volume.facts.member_id
        replaced.wipe()
        replaced.start()
        limit_s = self._random.choice((1, 12)) * ELECTION_S
        self._cluster.wait(limit_s, lambda: not self._is_listed(old_id))
        victim = self._random.choice(self._others(replaced))
        self._corrupt(victim, may_lose_timeline=False)
        self.disturb(self._random.choice((victim, replaced)))

    def wal_rot(self, victim: Host) -> None:
        """Corrupt a WAL entry, and perhaps the database too. Two voters need the intact disk."""
        if not self._cluster.write(3):
            return
        victim.stop()
        intact = victim.volume.copy()
        victim.volume.corrupt_wal(self._values()[-3], self._random)
        if self._happens(0.3):
            self._corrupt(victim, may_lose_timeline=False)
        self.disturb(victim)
        if len(self._hosts) == 2:
            victim.stop()
            victim.volume = intact

    def lost_writes(self, victim: Host) -> None:
        """Corrupt a database on a disk that has also lost synced WAL writes, and undo that."""
        earlier = victim.volume.copy()
        if not self._cluster.write():
            return
        self._cluster.wait(COMMIT_S)
        victim.stop()
        intact, volume = victim.volume.copy(), victim.volume
        if self._happens():
            volume.restore_wal(earlier)
            volume.corrupt_rows(TIMELINE_KEY, self._random)
        else:
            volume.tear_wal(self._values()[-1])
            volume.corrupt_header()
        victim.start()
        self._cluster.wait(STARTUP_S, lambda: victim.error or not victim.volume.facts.is_unsafe)
        if victim.volume.facts.is_unsafe:
            victim.stop()
            victim.volume = intact

    @contextmanager
    def _wrong_value(self, host: Host) -> Iterator[bytes]:
        """Run a member with a wrong value that has a valid checksum. Yields the right value."""
        host.stop()
        host.volume.falsify(value := self._values()[1])
        host.start()
        self._cluster.expect("a member must restart", lambda: host.serves)
        yield value
        if host.volume.facts.has_wrong_rows:
            host.stop()
            host.volume.falsify(value.swapcase())

    def wrong_donor(self, victim: Host) -> None:
        """Corrupt a database while a possible donor has a wrong value."""
        wrong = self._random.choice(self._others(victim))
        with self._wrong_value(wrong) as value:
            victim.stop()
            if len(self._hosts) > 2 and self._happens(0.6):
                victim.volume.corrupt_rows(value, self._random)  # Only hashes show the difference.
            else:
                self._corrupt(victim, may_lose_timeline=False)
                for host in self._others(victim, wrong):
                    host.stop()
            victim.start()
            self._cluster.wait(ELECTION_S)

    def wrong_leader(self, wrong: Host) -> None:
        """Let a host join a leader that has a wrong value, and then raise the CORRUPT alarm."""
        cluster, member_id = self._cluster, wrong.volume.facts.member_id
        with self._wrong_value(wrong):
            if leader := cluster.leader():
                cluster.call(leader, methods.MOVE_LEADER, MoveLeaderRequest(targetID=member_id))
            # After a repair, the log may be incomplete. A snapshot would have the wrong value too.
            if (member := member_of(wrong)) and member.log.compacted == 0:
                learner = cluster.add_host()
                cluster.expect("a host must join", lambda: member_of(learner))
                cluster.wait(2 * ELECTION_S)
                self._retire(learner)
                self._remove(learner.volume.facts.member_id)
            if len(self._hosts) > 2:
                alarm = AlarmRequest(
                    action=AlarmAction.ACTIVATE, memberID=member_id, alarm=AlarmType.CORRUPT
                )
                asked = self._others(wrong)[0]
                cluster.expect("an alarm", lambda: cluster.call(asked, methods.ALARM, alarm))
                cluster.expect("a repair", lambda: not wrong.volume.facts.has_wrong_rows)

    def old_disks(self, victim: Host, old_volumes: dict[str, Volume]) -> None:
        """Start hosts from the disks of an earlier cluster with the same IDs, during a repair."""
        strays = {}
        for host in self._some(self._others(victim), 1):
            host.stop()
            strays[host], flags = (host.volume, host.config), self._cluster.flags(host.name)
            host.volume = old_volumes[host.name].copy()
            host.config = without_join(flags) if self._happens() else flags
            host.start()
        self._cluster.wait(self._random.choice((0.1, 2 * ELECTION_S)))
        own_ids = {host.volume.facts.member_id for host in self._others(*strays)}
        for host in strays:
            if (stray := member_of(host)) and stray.leader_id in own_ids:
                raise InvariantViolation("another history is accepted", f"{host.name} has a leader")
        if self._happens(0.8):
            # A member that has lost its timeline ID trusts a majority.
            self._corrupt(victim, may_lose_timeline=2 * len(strays) <= len(self._hosts))
        for host in self._others(*strays) if self._happens(0.7) else [victim]:
            host.stop()
        victim.start()
        self._cluster.wait(ELECTION_S)
        for host, own in strays.items():
            host.stop()
            host.volume, host.config = own

    # -- identity -----------------------------------------------------------------------------

    def rollback(self, victim: Host) -> None:
        """Replace a volume with its earlier copy, which lacks acknowledged entries.

        Only a leader that has received the acknowledgements can detect that. If the member cannot
        ask such a leader, the other members stay up, so that they never depend on the lost data.
        """
        cluster, earlier, leader = self._cluster, victim.volume.copy(), self._cluster.leader()
        if not cluster.write(self._random.choice((1, 6))):
            return
        cluster.wait(COMMIT_S)
        if leader is not cluster.leader() or (victim is leader and len(self._hosts) == 2):
            return
        victim.stop()
        victim.volume, earlier.facts.is_outdated = earlier, True
        if victim is not leader and len(self._hosts) > 2 and self._happens(0.7):
            earlier.facts.is_unsafe = True
            for host in self._others(victim, leader) if self._happens(0.7) else ():
                host.stop()
            victim.start()
            cluster.wait(2 * STARTUP_S, lambda: not victim.volume.facts.is_unsafe)
            return
        if victim is leader:
            cluster.expect("the others must elect a leader", cluster.write)
        elif len(self._hosts) > 2:
            cluster.network.partition({victim.name})
        self._evidence.raft.replaced(earlier.facts.member_id)
        victim.start()
        cluster.wait(STARTUP_S)

    def renames(self, victim: Host) -> None:
        """Restart members in turn with a new name, a new peer URL or both, and undo that."""
        cluster, renamed = self._cluster, self._some(self._hosts, 2)
        before = {host: (host.volume.facts.member_id, host.config) for host in renamed}
        for host in renamed:
            alias = f"{host.name}-{len(cluster.network.hosts)}"
            cluster.network.hosts[alias] = host.name
            both = cluster.flags(alias)
            partly = replace(both, name=host.config.name), replace(host.config, name=alias)
            host.config = both if self._happens(0.8) else self._random.choice(partly)
            host.stop(0.0)
            cluster.wait(self._random.choice((0.0, 0.0, 0.1, 1.0)))
        cluster.wait(ELECTION_S)
        for host, (old_id, flags) in before.items():
            if host.volume.facts.member_id == old_id:
                host.stop()
                host.config = flags

    def clone(self, original: Host) -> None:
        """Start another host from a copy of a running member's disk."""
        cluster, host = self._cluster, self._cluster.add_host()
        host.volume = original.volume.copy()
        host.volume.facts.is_unsafe = True
        if self._happens():
            self.disturb(host)
            cluster.converge()
        else:
            same_name = replace(host.config, name=original.config.name)
            host.config = self._random.choice((same_name, without_join(host.config)))
            cluster.expect("a copy must exit", lambda: host.error)
        self._retire(host)

    def late_volume(self, victim: Host) -> None:
        """Boot a host on the empty mount point, and mount its volume after its replacement."""
        victim.stop()
        volume = victim.volume
        victim.wipe()
        self.disturb(victim)
        self._cluster.converge()
        victim.wipe()
        victim.volume = volume
        self.disturb(victim)

    def dismissal(self, victim: Host) -> None:
        """Remove a stopped member as an operator. It must not return until it is added again."""
        self._stop(victim)
        self._remove(victim.volume.facts.member_id)
        if self._happens(0.3):
            victim.volume.corrupt_wal(self._values()[0], self._random)
        self.disturb(victim)
        self._cluster.heal()
        self._cluster.expect("a removed member must exit", lambda: victim.error)
        self._bring_back(victim)

    def leftover_force_flag(self, victim: Host) -> None:
        """Restart one member with --force-new-cluster, which succeeds only during a partition."""
        cluster, flags, spare = self._cluster, victim.config, (len(self._hosts) - 1) // 2
        is_isolated = spare and self._happens()
        if is_isolated:
            self._fall_behind(victim)
        else:
            for host in self._some(self._others(victim))[:spare]:
                host.stop()
        victim.stop()
        victim.config = replace(flags, force_new_cluster=True)
        victim.config = without_join(victim.config) if self._happens() else victim.config
        victim.start()
        cluster.expect("a forced member must start", lambda: victim.error or member_of(victim))
        if is_isolated:
            self._pause()
            cluster.heal()
            self._random.choice(self._others(victim)).stop(0.0)
            cluster.expect("a forced member must find its cluster", lambda: victim.error)
            victim.wipe()
        victim.stop()
        victim.config = flags


def without_join(config: ServerConfig) -> ServerConfig:
    """Return the flags without --join and --bootstrap-expect."""
    return replace(config, join=replace(config.join, urls=()), bootstrap_expect=0)
