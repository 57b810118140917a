"""What happens in a run: overlapping random faults, or a sequence that chance rarely produces."""

from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

from sim.convergence.cluster import ElasticCluster, Port, set_port
from sim.convergence.faults import Faults
from sim.startup.cluster import member_of
from sim.startup.host import Host

CONVERGENCE_S = 120.0  # after random faults
FAULTS = (3, 6)
PAUSES_S = (0.1, 0.5, 2.0, 4.0, 9.0)
EARLY_FAULT_CHANCE = 0.6  # during the bootstrap
PROMOTION_S = 3.0  # long enough for a learner to catch up, and for the leader to probe its links


class Scenarios:
    """Each scenario starts with empty hosts, and the cluster must converge afterwards."""

    def __init__(self, cluster: ElasticCluster) -> None:
        self._cluster, self._hosts, self._random = cluster, cluster.hosts, cluster.random
        self._faults = Faults(cluster)

    def random_faults(self) -> None:
        """Inject faults that overlap each other and the bootstrap."""
        cluster, faults, random = self._cluster, self._faults, self._random
        kinds = random.sample(list(faults.kinds), random.randint(3, 7))
        kinds += ["deaths", "wipes"]  # these are often impossible, so they get more tries
        cluster.convergence_s = CONVERGENCE_S
        faults.interruptions = random.choice((0, 2, 3, 4))
        faults.may_crash(random.choice(self._hosts))
        if random.random() < EARLY_FAULT_CHANCE:
            cluster.wait(random.choice((0.0, 0.3, 1.2)))
            faults.inject(["partitions", "wipes"])
        cluster.wait(random.choice((0.3, 1.2, 4.0, 4.0, 4.0, 7.0)))
        for _ in range(random.randint(*FAULTS)):
            faults.inject(kinds)
            cluster.wait(random.choice(PAUSES_S) * random.uniform(0.8, 1.2))
        faults.heal()

    def _follower(self) -> Host:
        self._cluster.converge()
        return self._random.choice([h for h in self._hosts if h is not self._cluster.leader()])

    def wipe(self) -> None:
        """Start one host early. Wipe a host during the bootstrap, and a member afterwards."""
        for host in self._hosts[1:]:
            host.stop(1.0)
        self._cluster.expect("a bootstrap", lambda: self._cluster.evidence.has_bootstrapped)
        self._hosts[-1].wipe()
        self._hosts[-1].start()
        victim = self._follower()
        victim.wipe()
        victim.start()
        self._faults.interruptions = 1

    def death(self) -> None:
        """Let a voter die. Its successor must wait until the voter counts as dead."""
        self._cluster.remove_host(self._follower())
        self._cluster.wait(2.0)
        self._cluster.add_host()

    def idle_learners(self) -> None:
        """Let a host join although a standby and an abandoned learner exceed --max-learners."""
        cluster = self._cluster
        for host in self._hosts:
            host.config = replace(host.config, max_learners=1, strict_reconfig_check=False)
        cluster.converge()
        self._faults.inject(["standby learners"])
        self._faults.inject(["abandoned joins"])
        cluster.expect("a host must join", lambda: len(self._hosts) == cluster.size)
        cluster.add_host()

    def firewall(self) -> None:
        """Let a host join that can connect only to the leader."""
        self._cluster.converge()
        set_port(host := self._cluster.add_host(), Port.OUTBOUND_BLOCKED)
        self._cluster.expect("a host must join", lambda: member_of(host))
        self._cluster.wait(PROMOTION_S)

    def rare_responses(self) -> None:
        """Add a spare voter that responds rarely, but is not dead."""
        cluster = self._cluster
        cluster.converge()
        spare = cluster.add_host()
        cluster.converge()
        for _ in range(3):
            cluster.network.partition({spare.name})
            cluster.wait(self._random.uniform(5.0, 6.0))
            cluster.network.partition(set())
            cluster.wait(1.0)

    def renames(self) -> None:
        """Restart a majority with new names and wrong URLs, in turn or at once, and undo that."""
        cluster = self._cluster
        cluster.converge()
        majority = self._random.sample(self._hosts, cluster.size // 2 + 1)
        before = {host: host.config for host in majority}
        for host in majority:
            host.stop(0.0)
            host.config = replace(host.config, name=f"new-{host.name}")
            set_port(host, Port.CLOSED)
            cluster.evidence.moved.add(host.name)
            cluster.wait(self._random.choice((0.0, 0.5, 1.0, 4.0)))
        cluster.wait(4.0)
        for host, flags in before.items():
            host.stop(0.0)
            host.config = flags

    def scale_down(self) -> None:
        """Add hosts, drop them during a fault, and add them again with their volumes."""
        cluster = self._cluster
        cluster.converge()
        extra = [cluster.add_host() for _ in range(min(2, cluster.size - 1))]  # not a quorum
        cluster.converge()
        cluster.retired = {host.name for host in extra}
        self._faults.inject(["partitions", "outages", "lossy networks"])
        for host in extra:
            cluster.remove_host(host)
            cluster.wait(self._random.choice(PAUSES_S))
        self._faults.heal()
        if self._random.random() < 0.7:  # otherwise, the hosts return during their removal
            cluster.converge()
        cluster.retired = set()
        self._hosts += extra
        cluster.heal()


class Kind(NamedTuple):
    """A scenario, with the initial sizes and the chance of --remove-dead-members-after."""

    run: Callable[[Scenarios], None]
    sizes: tuple[int, ...]
    removes_dead_chance: float


ROTATION = (
    Kind(Scenarios.wipe, (3,), 0.0),
    Kind(Scenarios.death, (3,), 1.0),
    Kind(Scenarios.idle_learners, (2,), 0.0),
    Kind(Scenarios.firewall, (2,), 0.0),
    Kind(Scenarios.rare_responses, (2, 3), 1.0),
    Kind(Scenarios.renames, (2, 3, 4, 5), 0.6),
    Kind(Scenarios.scale_down, (2, 3), 0.6),
    *18 * [Kind(Scenarios.random_faults, (2, 3, 3, 3, 4, 5), 0.6)],
)
