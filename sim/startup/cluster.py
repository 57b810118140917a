"""The hosts of one history, their client, and the state that they must reach after an incident."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from random import Random

from petcd.client import methods
from petcd.client.errors import ClientError
from petcd.core.member import Member
from petcd.server.config.settings import ServerConfig, default_config
from petcd.server.start.join_steps import open_channel
from petcd.wire.codec import Message
from petcd.wire.kv import PutRequest, PutResponse, RangeRequest, RangeResponse
from sim.bounds import truncates_early, with_bound_flags
from sim.check.invariants import InvariantViolation
from sim.cluster import RunLog
from sim.startup.evidence import Evidence
from sim.startup.host import Host
from sim.startup.tcp import CLIENT, Network, SocketLoop
from sim.startup.volume import Volume

POLL_S = 0.05
CALL_TIMEOUT_S = 0.5
CONVERGENCE_S = 45.0
COMMIT_S = 0.25  # by then, every member has committed its database
ELECTION_S = 0.75
_DEFAULTS = default_config(
    "/",
    heartbeat_ms=150,
    election_ms=int(ELECTION_S * 1000),
    backend_batch_interval_s=0.1,
    auto_compaction_retention="0",
    enable_grpc_gateway=False,
)


class Cluster:
    """`size` empty hosts that bootstrap with --initial-cluster, or with --bootstrap-expect."""

    def __init__(
        self, network: Network, root: Path, random: Random, *, size: int, is_static: bool
    ) -> None:
        self.network, self.random, self._root = network, random, root
        self.convergence_s = CONVERGENCE_S
        self.evidence = Evidence(network, size)
        self.log = RunLog("run", network.schedule)
        self._client = SocketLoop(network, CLIENT)
        names = [f"m{number + 1}" for number in range(size)]
        self.sends_snapshots = truncates_early()
        self._flags = replace(
            with_bound_flags(_DEFAULTS),
            join=replace(_DEFAULTS.join, urls=tuple(f"http://{name}:2379" for name in names)),
            bootstrap_expect=0 if is_static else size,
            pre_vote=random.random() < 0.8,
            min_cluster_size=size,
            remove_dead_members_after_s=6 * ELECTION_S,
        )
        self.hosts: list[Host] = []
        self.all_hosts: list[Host] = []
        for host in [self.add_host() for _ in names]:
            if is_static:
                initial = ",".join(f"{name}=http://{name}:2380" for name in names)
                host.config = replace(host.config, join=_DEFAULTS.join, initial_cluster=initial)

    def flags(self, name: str) -> ServerConfig:
        """Return the regular flags of a host, which include --join."""
        return replace(
            self._flags,
            name=name,
            initial_cluster=f"{name}=http://{name}:2380",
            initial_advertise_peer_urls=(f"http://{name}:2380",),
            advertise_client_urls=(f"http://{name}:2379",),
        )

    def add_host(self) -> Host:
        """Add a host with an empty volume."""
        flags = self.flags(f"m{len(self.all_hosts) + 1}")
        host = Host(flags, Volume(self._root), self.network, self.evidence)
        self.hosts.append(host)
        self.all_hosts.append(host)
        return host

    def close(self) -> None:
        """End all processes."""
        for host in self.all_hosts:
            host.stop()
            host.supervise()
        self._client.end()
        self._client.unwind()

    def poll(self) -> None:
        """Restart the servers that are due. `wait` calls this every `POLL_S`."""
        for host in self.hosts:
            host.supervise()

    def wait(self, limit_s: float, until: Callable[[], object] = lambda: False) -> bool:
        """Run for `limit_s`, or until a condition holds. Return whether the condition holds."""
        schedule = self.network.schedule
        deadline_s = schedule.now_s + limit_s
        while not until():
            if schedule.now_s >= deadline_s:
                return False
            self.poll()
            schedule.run(schedule.now_s + POLL_S)
            if self.evidence.violation is not None:
                raise self.evidence.violation
        return True

    def expect(self, what: str, until: Callable[[], object]) -> None:
        """Run until a condition holds. Raises InvariantViolation if that takes too long."""
        if not self.wait(self.convergence_s, until):
            raise InvariantViolation("no convergence", what)

    def leader(self) -> Host | None:
        """Return the serving leader of the latest term."""
        terms = {h: m.term for h in self.hosts if h.serves and (m := member_of(h)) and m.is_leader}
        return max(terms, key=terms.__getitem__, default=None)

    async def _request(self, host: Host, path: bytes, request: Message) -> bytes | None:
        channel = open_channel(replace(_DEFAULTS.join, urls=(f"http://{host.name}:2379",)))
        try:
            with suppress(ClientError):
                return await channel.unary(path, request.encode(), CALL_TIMEOUT_S)
            return None
        finally:
            await channel.close()

    def _result[T](self, task: asyncio.Task[T]) -> T:
        self.expect("a call must end", task.done)
        return task.result()

    def call(self, host: Host, path: bytes, request: Message) -> bytes | None:
        """Send a gRPC request, and return the response, or None after an error."""
        return self._result(self._client.create_task(self._request(host, path, request)))

    def _new_put(self) -> PutRequest:
        key = b"k%d" % len(self.evidence.written)
        value = self.evidence.written[key] = b"value-%016x" % self.random.getrandbits(64)
        return PutRequest(key=key, value=value)

    def _start_put(self, host: Host, put: PutRequest) -> asyncio.Task[bool]:
        async def is_acknowledged() -> bool:
            response = await self._request(host, methods.PUT, put)
            if not response or (header := PutResponse.decode(response).header) is None:
                return False
            self.evidence.acknowledged[put.key] = header.revision
            return True

        return self._client.create_task(is_acknowledged())

    def write(self, count: int = 1) -> bool:
        """Write new keys through the leader. Return whether all writes were acknowledged."""
        for _ in range(count):
            put, leader = self._new_put(), self.leader()
            if leader is None or not self._result(self._start_put(leader, put)):
                return False
        return True

    def read(self, host: Host) -> bool:
        """Read all keys.

        Return whether the host responded, and raise InvariantViolation for wrong data.
        """
        revision = max(self.evidence.acknowledged.values(), default=0)
        response = self.call(host, methods.RANGE, RangeRequest(key=b"k", range_end=b"l"))
        if not response:
            return False
        if key := self.evidence.wrong_key(RangeResponse.decode(response).kvs, revision):
            raise InvariantViolation(
                "a member has wrong data", f"{host.name} serves {key!r} wrongly"
            )
        return True

    def heal(self) -> None:
        """End the partition and the crashes, and start all hosts."""
        self.log.info("healed")
        self.network.partition(set())
        for host in self.hosts:
            host.crash_in = 0
            host.start()

    def converge(self) -> None:
        """Heal, and wait until the hosts are the only members, and serve the right data."""
        self.heal()
        self.expect("every host must vote and serve requests", self._has_converged)
        self.wait(COMMIT_S)
        for host in self.hosts:
            host.volume.facts.is_outdated = False

    def _has_converged(self) -> bool:
        def is_complete() -> bool:
            ids = {host.volume.facts.member_id if host.serves else 0 for host in self.hosts}
            return ids == {member.id for member in self.evidence.members}

        def has_caught_up() -> bool:
            members = [member_of(host) for host in self.hosts]
            return len({member and member.applied_index for member in members}) == 1

        serves = is_complete() and self.write() and self.read(self.random.choice(self.hosts))
        return serves and self.wait(ELECTION_S, has_caught_up) and is_complete()


def member_of(host: Host) -> Member | None:
    """Return the host's member if it runs Raft."""
    return host.process.life.member if host.process else None
