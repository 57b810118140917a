"""The faults of a convergence run. Each returns False if it is not possible at the moment."""

from collections.abc import Callable, Iterator

from petcd.client import methods
from petcd.core.cluster.join_rules import is_meant_to_vote
from petcd.core.cluster.quorum_check import quorum, voters_of
from petcd.wire.cluster import MemberAddRequest
from sim.convergence.cluster import ElasticCluster, Port, port_of, set_port
from sim.loop import Process
from sim.startup.faults import SYNCS_MAX
from sim.startup.host import Host

# The durations of faults: shorter and longer than the leader waits before it removes a member.
DURATIONS_S = (0.0, 2.0, 8.0, 12.0)
EXTRA_HOSTS_MAX = 2
INTERRUPTION_S = 3.0  # long enough for a leader to step down
CRASH_CHANCE = 0.3  # of a host that starts without data
LOSSY_LATENCY_S = 0.07
RESET_INTERVAL_S = 0.2


class Faults:
    """Injects faults into a cluster, and adds and removes hosts.

    Attributes:
        interruptions: How many more leaders are isolated as they propose a membership change.
    """

    def __init__(self, cluster: ElasticCluster) -> None:
        self._cluster, self._hosts, self._random = cluster, cluster.hosts, cluster.random
        self._network, self._latency_s = cluster.network, cluster.network.latency_s
        self._timers = Process(cluster.network.schedule, 0)
        self._never_voting: set[tuple[str, ...]] = set()
        self._unmounted: set[Host] = set()
        self._repairs: list[Callable[[], object]] = []
        self.kinds: dict[str, Callable[[Host], bool]] = {
            "deaths": self._die,
            "wipes": self._wipe,
            "late volumes": self._unmount,
            "clones": self._clone,
            "abandoned joins": self._abandon_join,
            "wrong URLs": self._join_with_wrong_url,
            "standby learners": self._add_standby,
            "partitions": self._partition,
            "outages": self._stop,
            "lossy networks": self._lose_messages,
        }
        self.interruptions = 0
        cluster.evidence.on_change = self._interrupt_change

    def inject(self, kinds: list[str]) -> None:
        """Inject one of `kinds`, if any is possible."""
        for kind in self._random.sample(kinds, len(kinds)):
            victim = self._random.choice(self._hosts)
            if self.kinds[kind](victim):
                self._cluster.evidence.counts[kind] += 1
                self._cluster.log.info(kind, victim=victim.name, isolated=self._network.isolated)
                return

    def heal(self) -> None:
        """End all faults, except that some hosts keep their wrong URL."""
        while self._repairs:
            self._repairs.pop(0)()
        self._cluster.heal()

    def _later(self, repair: Callable[[], object]) -> None:
        def once() -> None:
            if repair in self._repairs:
                self._repairs.remove(repair)
                repair()

        self._repairs.append(repair)
        self._timers.call_later(1.0 + self._random.choice(DURATIONS_S), once)

    def may_crash(self, host: Host) -> None:
        """Perhaps cut the power of an empty host while it bootstraps or joins."""
        if self._random.random() < CRASH_CHANCE:
            host.crash_in = self._random.randint(1, SYNCS_MAX)

    # -- lost data ----------------------------------------------------------------------------

    def _may_lose(self, victim: Host) -> bool:
        is_busy = victim in self._unmounted or victim in self._cluster.abandoning
        return not is_busy and port_of(victim) == Port.CORRECT and self._is_dispensable(victim)

    def _is_dispensable(self, victim: Host) -> bool:
        """Whether a quorum keeps its data without `victim`, whichever pending change commits."""
        ids = {host: host.volume.facts.member_id for host in self._hosts if host is not victim}
        kept = {ids[host] for host in ids if ids[host] == self._cluster.served.get(host)}
        found = [len(voters & kept) >= quorum(len(voters)) for voters in self._voter_sets(kept)]
        return all(found) if found else not self._cluster.evidence.has_bootstrapped

    def _voter_sets(self, viewers: set[int]) -> Iterator[set[int]]:
        """Yield the voters as each of `viewers` knows them, and after each possible next change."""
        for members in (self._cluster.views[viewer] for viewer in viewers):
            voters = {voter.id for voter in voters_of(members)}
            yield voters
            for member in filter(is_meant_to_vote, members):
                if member.is_learner and member.peer_urls not in self._never_voting:
                    yield voters | {member.id}
                elif self._cluster.removes_dead and len(voters) > self._cluster.size:
                    yield voters - {member.id}

    def _die(self, victim: Host) -> bool:
        if not (self._cluster.removes_dead and self._cluster.served and self._may_lose(victim)):
            return False
        self._cluster.remove_host(victim)
        return self._stop(self._add())

    def _wipe(self, victim: Host) -> bool:
        if not self._may_lose(victim):
            return False
        victim.wipe()
        victim.down_until_s = 0.0
        self._cluster.served.pop(victim, None)
        self.may_crash(victim)
        return True

    def _unmount(self, victim: Host) -> bool:
        """Boot `victim` on an empty volume, and mount its own volume later."""
        volume = victim.volume.copy()
        if not self._wipe(victim):
            return False
        self._unmounted.add(victim)

        def mount() -> None:
            if not self._is_dispensable(victim) and not volume.facts.member_id:
                return  # the bootstrap includes the other volume
            if not self._is_dispensable(victim) and victim.volume.segments():
                return  # a quorum now needs the data on the other volume
            victim.wipe()
            victim.volume, victim.down_until_s = volume, 0.0
            self._unmounted.remove(victim)
            self._cluster.log.info("mounted", victim=victim.name)

        self._later(mount)
        return True

    # -- new hosts ----------------------------------------------------------------------------

    def _may_add_host(self) -> bool:
        cluster = self._cluster
        return bool(cluster.served) and len(self._hosts) < cluster.size + EXTRA_HOSTS_MAX

    def _add(self) -> Host:
        self.may_crash(host := self._cluster.add_host())
        return host

    def _clone(self, original: Host) -> bool:
        """Start a new host from a copy of a disk."""
        if not self._may_add_host() or not original.volume.facts.member_id:
            return False
        volume = self._add().volume = original.volume.copy()
        volume.facts.is_unsafe = True
        return True

    def _abandon_join(self, _: Host) -> bool:
        if not self._may_add_host():
            return False
        self._cluster.abandoning.add(host := self._add())
        self._never_voting.add(host.config.initial_advertise_peer_urls)
        return True

    def _join_with_wrong_url(self, _: Host) -> bool:
        if not self._may_add_host():
            return False
        set_port(host := self._add(), self._random.choice(list(Port)[1:]))
        self._never_voting.add(host.config.initial_advertise_peer_urls)

        def correct() -> None:
            host.stop(0.0)
            set_port(host, Port.CORRECT)
            self._cluster.evidence.moved.add(host.name)

        if self._random.random() < 0.3:
            self._later(correct)
        return True

    def _add_standby(self, asked: Host) -> bool:
        """Add a learner as an operator does. It never starts, so it looks like a dead member."""
        if not asked.serves:
            return False
        name = f"standby{len(self._network.hosts)}"
        self._network.hosts[name], url = name, f"http://{name}:{Port.CORRECT}"
        request = MemberAddRequest(peerURLs=[url], isLearner=True)
        if self._cluster.call(asked, methods.MEMBER_ADD, request):
            self._cluster.standby_urls.add(url)
        return True

    # -- outages ------------------------------------------------------------------------------

    def _stop(self, victim: Host) -> bool:
        victim.stop(self._random.choice(DURATIONS_S), power_lost=self._random.random() < 0.5)
        return True

    def _partition(self, victim: Host) -> bool:
        self._network.partition({victim.name, self._random.choice(self._hosts).name})
        self._later(lambda: self._network.partition(set()))
        return True

    def _interrupt_change(self, leader: str) -> None:
        """Isolate a leader before it can commit its membership change, also after `heal`."""
        if self.interruptions and not self._network.isolated:
            self.interruptions -= 1
            self._cluster.evidence.counts["interrupted changes"] += 1
            self._network.partition({leader})
            self._timers.call_later(INTERRUPTION_S, self._network.partition, set())

    def _lose_messages(self, _: Host) -> bool:
        """Slow the network down, and keep resetting connections, which drops their data."""
        self._network.latency_s = LOSSY_LATENCY_S
        self._later(lambda: setattr(self._network, "latency_s", self._latency_s))
        self._reset_connection()
        return True

    def _reset_connection(self) -> None:
        if self._network.latency_s == LOSSY_LATENCY_S:
            if (process := self._random.choice(self._hosts).process) and process.endpoints:
                self._random.choice(list(process.endpoints)).abort()
            self._timers.call_later(RESET_INTERVAL_S, self._reset_connection)
