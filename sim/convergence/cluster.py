"""A cluster whose hosts come and go, and the state that it must reach without an operator."""

from dataclasses import replace
from enum import IntEnum
from pathlib import Path
from random import Random

from petcd.client import methods
from petcd.core.cluster import MemberInfo
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.wire.lease import LeaseGrantRequest
from sim.check.invariants import InvariantViolation
from sim.simulation import COMPARED
from sim.startup.cluster import POLL_S, Cluster, member_of
from sim.startup.host import Host
from sim.startup.tcp import Address, Network

CONVERGENCE_S = 30.0
WRITES_PER_S = 0.6


class Port(IntEnum):
    """The port of a peer URL says what is wrong with the URL."""

    CORRECT = 2380
    CLOSED = 2381
    LOOPBACK = 2382
    INBOUND_BLOCKED = 2383
    OUTBOUND_BLOCKED = 2384


class ElasticCluster(Cluster):
    """Hosts with differing flags, whose --join lists the current hosts. A client keeps writing.

    Attributes:
        views: For each member ID, the member list that the member last had.
        served: The ID with which each host has served since its volume was mounted.
        standby_urls: The peer URLs of the learners that an operator has added.
        retired: The names that a scale-down has dropped.
        abandoning: The hosts that disappear once they have been added, before their promotion.
    """

    def __init__(
        self, network: Network, root: Path, random: Random, *, size: int, removes_dead: bool
    ) -> None:
        self.size, self.removes_dead = size, removes_dead
        self.views: dict[int, list[MemberInfo]] = {}
        self.served: dict[Host, int] = {}
        self.standby_urls: set[str] = set()
        self.retired: set[str] = set()
        self.abandoning: set[Host] = set()
        super().__init__(network, root, random, size=size, is_static=False)
        self.convergence_s = CONVERGENCE_S
        network.route = self._route

    def flags(self, name: str) -> ServerConfig:
        """Draw a host's flags. Heartbeats are rare, because they cause most of a run's CPU time."""
        choose = self.random.choice
        return replace(
            super().flags(name),
            bootstrap_expect=self.size if len(self.all_hosts) < self.size else 0,
            heartbeat_ms=250,
            election_ms=choose((1250, 1250, 1500)),
            pre_vote=True,
            backend_batch_interval_s=1.0,
            max_learners=choose((1, 1, 2)),
            quota_backend_bytes=choose((0, -1, 1 << 24)),
            strict_reconfig_check=choose((True, True, False)),
            lease_checkpoint=choose((True, False)),
            remove_dead_members_after_s=choose((7.5, 10.0)) if self.removes_dead else 0.0,
        )

    def remove_host(self, host: Host) -> None:
        """Switch a host off, and stop supervising it."""
        host.stop(power_lost=True)
        self.hosts.remove(host)

    def voters(self) -> list[Host]:
        """Return the hosts that must become voters."""
        return [host for host in self.hosts if port_of(host) == Port.CORRECT]

    def poll(self) -> None:
        urls = tuple(f"http://{host.name}:2379" for host in self.hosts)
        for host in list(self.hosts):
            if host.config.join.urls != urls:
                host.config = replace(host.config, join=replace(host.config.join, urls=urls))
            if engine := _engine_of(host):
                self._observe(host, engine)
                if host in self.abandoning:
                    self.remove_host(host)
        if len(self.voters()) < len(self.hosts):
            self._close_blocked_connections()
        host = self.random.choice(self.hosts)
        if host.serves and self.random.random() < WRITES_PER_S * POLL_S:
            self._start_put(host, self._new_put())
        super().poll()

    def _observe(self, host: Host, engine: Engine) -> None:
        members = self.views[engine.member.id] = engine.member.membership.members()
        for member in members:
            if not member.is_learner and _port_in(member.peer_urls) != Port.CORRECT:
                raise InvariantViolation("an unreachable member votes", member.peer_urls[0])
        if host.serves:
            self.served[host] = engine.member.id
        retired = [member.id for member in members if member.name in self.retired]
        engine.management.cluster_view.retired = retired
        self.evidence.automatic.retired.update(retired)

    # -- wrong URLs ---------------------------------------------------------------------------

    def _route(self, dialer: str, address: Address) -> Address:
        """Apply wrong URLs. The firewalls spare the leader, so that only followers notice them."""
        target, port = address
        if port < Port.CORRECT or port == Port.CLOSED:
            return address
        if port == Port.LOOPBACK:
            return dialer, Port.CORRECT
        own_port = _port_in(self.evidence.lives[dialer].config.initial_advertise_peer_urls)
        is_blocked = port == Port.INBOUND_BLOCKED and not self._leads(dialer)
        is_blocked |= own_port == Port.OUTBOUND_BLOCKED and not self._leads(target)
        return target, Port.CLOSED if is_blocked else Port.CORRECT

    def _leads(self, name: str) -> bool:
        life = self.evidence.lives.get(name)
        return bool(life and life.member and life.member.is_leader)

    def _close_blocked_connections(self) -> None:
        """Apply the firewalls to the connections of a former leader."""
        for host in self.hosts:
            for end in list(host.process.endpoints) if host.process else ():
                if end.dialed and self._route(host.name, end.dialed)[1] == Port.CLOSED:
                    end.close()

    # -- convergence --------------------------------------------------------------------------

    def converge(self) -> None:
        """Wait until all hosts with a correct URL vote, and no dead member remains."""
        deadline_s = self.network.schedule.now_s + self.convergence_s
        while why := self._obstacle() or self._check_requests() or self._obstacle():
            if self.network.schedule.now_s > deadline_s:
                raise InvariantViolation("no convergence", why)
            self.wait(0.25)

    def _obstacle(self) -> str:
        """Return what is missing to convergence. Raises InvariantViolation for differing data."""
        voters = self.voters()
        assert len(voters) >= self.size, len(voters)
        if waiting := [host.name for host in voters if not host.serves]:
            return f"{', '.join(waiting)} must vote"
        first, *others = filter(None, map(_engine_of, voters))
        index = first.member.applied_index
        if any(other.member.applied_index != index for other in others):
            return "the members have applied different indexes"
        members = first.member.membership.members()
        standbys = {m.peer_urls[0] for m in members if m.is_learner and "standby" in m.peer_urls[0]}
        if missing := self.standby_urls - standbys:
            raise InvariantViolation("a standby learner is gone", min(missing))
        running = {member.id for member in map(member_of, self.hosts) if member}
        if dead := [m for m in members if m.id not in running and m.peer_urls[0] not in standbys]:
            return f"{dead[0].peer_urls[0]} is still a member"
        if any(_contents(other) != _contents(first) for other in others):
            raise InvariantViolation("members hold different data", f"index {index}")
        voting = {member.id for member in members if not member.is_learner}
        return "" if len(voting) == len(voters) else "a learner must be promoted"

    def _check_requests(self) -> str:
        """Return "" if the cluster serves requests. Raises InvariantViolation for a lost write."""
        host = self.random.choice(self.voters())
        # The members' election timeouts give them different minimum TTLs.
        self.call(host, methods.LEASE_GRANT, LeaseGrantRequest(TTL=1))
        return "" if self.write() and self.read(host) else f"{host.name} does not serve requests"


def port_of(host: Host) -> int:
    """Return the port of the peer URL in a host's flags."""
    return _port_in(host.config.initial_advertise_peer_urls)


def set_port(host: Host, port: Port) -> None:
    """Change the peer URL that a host advertises from its next start on."""
    host.config = replace(host.config, initial_advertise_peer_urls=(f"http://{host.name}:{port}",))


def _port_in(urls: tuple[str, ...]) -> int:
    return int(urls[0].rpartition(":")[2])


def _engine_of(host: Host) -> Engine | None:
    return host.process.server.engine if host.process and host.process.server else None


def _contents(engine: Engine) -> object:
    rows = [list(engine.opened.backend.scan(bucket, b"", None)) for bucket in COMPARED]
    return engine.member.store.hash_kv(0)[0].hash, rows
