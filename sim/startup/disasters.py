"""Incidents of the `operations` suite that split a cluster's history.

`evidence` follows one history at a time, so these incidents run on copies of the volumes, and make
their own checks. The hosts then return to their volumes.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from petcd.client import methods
from petcd.wire.kv import PutRequest, RangeRequest, RangeResponse
from sim.check.invariants import InvariantViolation
from sim.startup.cluster import COMMIT_S, ELECTION_S
from sim.startup.faults import Faults, without_join
from sim.startup.host import Host
from sim.startup.volume import Volume


class Disasters(Faults):
    """Forced recoveries whose removed members return."""

    def forgotten_force_flag(self, survivor: Host) -> None:
        """Recover a survivor, let the lost hosts return, replace them, and cut the power."""
        cluster, lost = self._cluster, self._others(survivor)
        with self._on_copies():
            survivor.config = replace(survivor.config, force_new_cluster=True)
            self._serve([survivor])
            self._put(survivor, b"recovered")
            for host in lost:
                host.start()
            cluster.expect("the lost members must exit", lambda: all(h.error for h in lost))
            for host in lost:
                self._require("permanently removed" in str(host.error), "a wrong exit", host)
                host.stop()
                host.volume, host.config = Volume(host.volume.path.parent), cluster.flags(host.name)
                host.volume.facts.is_foreign = True
                self._serve([host])
            self._power_off()
            survivor.start()
            is_split = cluster.wait(8 * ELECTION_S, lambda: _is_ready(survivor))
            self._require(not is_split, "a working cluster is split", survivor)
            self._serve(self._hosts)
            self._require_keys(self._hosts, b"recovered")
        self._stale_member_is_forced(survivor)

    def _stale_member_is_forced(self, stale: Host) -> None:
        """Write to a forced member while its majority serves, but sends it no reports."""
        cluster, majority = self._cluster, self._others(stale)
        with self._on_copies():
            self._run_terms(majority, b"missed")
            stale.config = replace(stale.config, force_new_cluster=True)
            self._serve([stale])
            cluster.network.firewalled.add(stale.name)
            self._serve(majority)
            self._put(majority[0], b"kept")
            for pause_s in (ELECTION_S / 2, 8 * ELECTION_S):
                cluster.wait(pause_s)
                response = cluster.call(stale, methods.PUT, PutRequest(key=b"stale"))
                self._require(response is None, "a working cluster is split", stale)
            cluster.network.firewalled.clear()
            cluster.expect("a forced member must find its cluster", lambda: stale.error)
            self._require_keys(majority, b"kept")

    @contextmanager
    def _on_copies(self) -> Iterator[None]:
        self._power_off()
        own = {host: (host.volume, host.config) for host in self._hosts}
        joins = self._happens()
        for host in self._hosts:
            host.volume, host.error = host.volume.copy(), None
            host.volume.facts.is_foreign = True
            host.config = host.config if joins else without_join(host.config)
        yield
        self._power_off()
        for host, kept in own.items():
            host.volume, host.config = kept

    def _run_terms(self, hosts: list[Host], key: bytes) -> None:
        """Start `hosts` a few times, and write `key` each time."""
        for _ in range(self._random.choice((1, 3))):
            self._serve(hosts)
            for _ in range(self._random.choice((1, 12))):
                self._put(hosts[0], key)
            self._cluster.wait(COMMIT_S)
            self._power_off()

    def _power_off(self) -> None:
        for host in self._hosts:
            host.stop()

    def _serve(self, hosts: list[Host]) -> None:
        for host in hosts:
            host.start()
        self._cluster.expect("a start", lambda: all(map(_is_ready, hosts)))

    def _put(self, host: Host, key: bytes) -> None:
        request = PutRequest(key=key)
        self._cluster.expect("a put", lambda: self._cluster.call(host, methods.PUT, request))

    def _require_keys(self, hosts: list[Host], key: bytes) -> None:
        for host in hosts:
            self._require(self._count(host, key), "a member has wrong data", host)

    def _count(self, host: Host, key: bytes) -> int:
        responses: list[bytes | None] = []

        def has_responded() -> bool:
            responses.append(self._cluster.call(host, methods.RANGE, RangeRequest(key=key)))
            return responses[-1] is not None

        self._cluster.expect("a read", has_responded)
        return RangeResponse.decode(responses[-1] or b"").count

    def _require(self, holds: object, invariant: str, host: Host) -> None:
        if not holds:
            raise InvariantViolation(invariant, f"{host.name} {host.error!r}")


def _is_ready(host: Host) -> bool:
    return bool(host.process and host.process.is_ready)
