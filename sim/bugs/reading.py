"""Seeded bugs in linearizable reads, and in the leadership confirmations of lease renewals."""

from __future__ import annotations

from itertools import accumulate
from typing import Any

from petcd.core.raft.core import Raft
from petcd.core.raft.read_only import ReadRequest
from petcd.core.raft.roles import reads
from petcd.server.cycle.linear_reads import LinearReads, _Round
from sim import workload
from sim.bugs.exhibit import Exhibit
from sim.bugs.switch import Patch
from sim.check.history import Grant, KeepAlive, Revoke


def _read_before_the_first_commit() -> list[Patch]:
    def committed_in_term(self: Raft) -> bool:
        return True

    return [Patch(Raft, "committed_in_term", committed_in_term)]


def _read_without_confirmation() -> list[Patch]:
    def confirm(r: Raft, read: ReadRequest) -> None:
        reads._answer(r, read.from_, read.context, r.log.committed)

    return [Patch(reads, "_confirm", confirm)]


def _response_confirms_later_rounds() -> list[Patch]:
    original = LinearReads.confirmed

    def confirmed(self: LinearReads, context: bytes, index: int) -> None:
        if any(context in asking.requests for asking in self._asking):
            original(self, next(iter(self._asking[-1].requests)), index)

    return [Patch(LinearReads, "confirmed", confirmed)]


def _read_round_reuses_its_id() -> list[Patch]:
    """An answer that comes late confirms a round it was not given for."""

    def ask(self: LinearReads, now_s: float) -> None:
        request = bytes(8)
        self._asking[-1].requests.append(request)
        self._asked_s = now_s
        self._leader_id = self._member.leader_id
        self._member.node.read_index(request)

    return [Patch(LinearReads, "_ask", ask)]


def _read_does_not_wait_for_apply() -> list[Patch]:
    def release(self: LinearReads, confirmed: _Round, now_s: float) -> bool:
        self._serve(confirmed, now_s, None)
        return True

    return [Patch(LinearReads, "_release", release)]


def _trusts_the_election_timeout(method: str) -> list[Patch]:
    """Skip the confirmation while no election timeout can have expired since the last one.

    This is safe without fast failover. `method` is `read` or `confirm` of `LinearReads`.
    """
    original, confirm = getattr(LinearReads, method), LinearReads.confirmed
    confirmed_s: dict[LinearReads, float] = {}

    def confirmed(self: LinearReads, context: bytes, index: int) -> None:
        for asking in self._asking:
            if context in asking.requests:
                confirmed_s[self] = asking.started_s
        confirm(self, context, index)

    def skipping(self: LinearReads, serve: Any, context: Any, caller: object = None) -> None:
        member = self._member
        is_recent = self._loop.time() - confirmed_s.get(self, 0.0) < 0.8  # the timeout is 1 s
        is_current = member.is_primary and member.applied_index == member.committed_index
        if is_recent and is_current and (caller is not None or method == "confirm"):
            serve(context, None)
        else:
            original(self, serve, context, caller)

    return [Patch(LinearReads, method, skipping), Patch(LinearReads, "confirmed", confirmed)]


def _shared_leases() -> list[Patch]:
    """Make the clients renew and revoke each other's leases, and do little else."""

    def any_lease(client: workload.Client) -> int:
        leases = [lease for each in client._world.client_states for lease in each.leases]
        return client.random.choice(leases)

    mix: list[tuple[float, workload.Maker]] = [
        (1.0, lambda client: Grant(0, 10)),
        (1.0, workload.with_lease(lambda client, own: Revoke(any_lease(client)))),
        (8.0, workload.with_lease(lambda client, own: KeepAlive(any_lease(client)))),
    ]
    return [
        Patch(workload, "MAKERS", [make for _, make in mix]),
        Patch(workload, "WEIGHTS", list(accumulate(weight for weight, _ in mix))),
        Patch(workload, "LEASES_KEPT", 2),
    ]


_FIREWALL = {"kinds": "firewall", "interval_s": 2.0, "duration_s": 20.0, "operations_per_s": 100.0}
_STALE = ("a stale read", "a session goes back", "a read was answered wrongly")

EXHIBITS = (
    Exhibit(
        "read before the first commit of the term",
        "etcd-io/etcd#20418, Raft section 8",
        "A new leader answers reads before it knows what its predecessors committed.",
        _STALE,
        _read_before_the_first_commit,
        options={"kinds": "kill,bad-weather", "interval_s": 0.7},
        first_seed=5,
    ),
    Exhibit(
        "read without confirmation",
        "RedisLabs/redisraft#19",
        "A leader answers reads without asking whether it still leads.",
        _STALE,
        _read_without_confirmation,
        options={"kinds": "pause,leader-isolated,split", "interval_s": 1.0},
        first_seed=5,
    ),
    Exhibit(
        "read index confirms later rounds",
        "Raft dissertation section 6.4, step 2",
        "A ReadIndex response also confirms the reads that arrived after its request.",
        _STALE,
        _response_confirms_later_rounds,
        options={
            "kinds": "bad-weather",
            "interval_s": 1.0,
            "operations_per_s": 100.0,
            "clients": 30,
        },
    ),
    Exhibit(
        "read round reuses its id",
        "etcd-io/etcd#20418",
        "The late answer to an earlier round, before a pause, confirms a later one.",
        _STALE,
        _read_round_reuses_its_id,
        options={
            "kinds": "bad-weather",
            "interval_s": 1.0,
            "operations_per_s": 100.0,
            "clients": 30,
        },
        first_seed=5,
    ),
    Exhibit(
        "read does not wait for apply",
        "Raft dissertation section 6.4, step 4",
        "A follower answers a confirmed read before it has applied the read index.",
        _STALE,
        _read_does_not_wait_for_apply,
        options={"kinds": "bad-weather", "interval_s": 1.0},
        first_seed=13,
    ),
    Exhibit(
        "deposed leader reads after a fast election",
        "Raft dissertation section 6.4.1; ForgetLeader in etcd's Raft library",
        "A leader serves reads for an election timeout after a confirmation, without a new one.",
        _STALE,
        lambda: _trusts_the_election_timeout("read"),
        options=_FIREWALL,
    ),
    Exhibit(
        "deposed leader renews after a fast election",
        "etcd 3.7, whose leader renews leases without asking a quorum",
        "A leader renews leases for an election timeout after a confirmation, without a new one.",
        ("a lease was renewed after its end", "a lease ended early"),
        lambda: _trusts_the_election_timeout("confirm"),
        options=_FIREWALL,
        stage=_shared_leases,
        first_seed=6,
    ),
)
