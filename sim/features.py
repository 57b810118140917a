"""Optional features of a simulation run, chosen by the seed or by the options.

    backup          members that capture a continuous backup
    checkpoints     leaders that checkpoint the remaining TTLs of leases
    conditions      the latency, client links and clock step of the test kit
    mixed-timeouts  members with different election timeouts, and so different minimum TTLs
    no-pre-vote     members that run with `--pre-vote=false`
    old-cluster     an aged store: high counters, removed members, and a compaction in progress
    old-credentials a client that tries a user's earlier passwords and tokens; needs `users`
    old-leaders     followers forward proposals as to etcd or an older petcd, without a retry
    old-messages    a network that delivers some messages, or copies of them, much later
    pipelining      clients that share connections, which so have several requests in flight
    priorities      members with random leader priorities, and disks that stay slow for seconds
    quota           a backend that reaches its quota, and an operator who frees space
    rare-commits    members that commit their database on the default schedule, not every 100 ms
    rare-values     IDs, counters and clocks at boundaries
    refused-ports   exited processes that refuse connections, and so fast failovers
    same-ids        members that use the same request IDs at the same time, also after a restart
    shared-leases   clients that use each other's leases, and reuse lease IDs
    slow-watchers   watch clients that temporarily stop reading
    small-steps     requests for many keys, and time that passes between the steps of an entry
    surges          many simultaneous writes at the start of a fault, and so long uncommitted tails
    users           clients with changing permissions, and anonymous clients
    v2              v2 API clients that use conditional writes, TTLs and watches
    versions        an operator who raises and lowers the cluster version

Each feature has its own random generator, so adding a feature does not change the runs without it.
A new feature needs its own clients or operator, a checker, and mutations that the checker detects.
"""

from dataclasses import replace
from random import Random
from typing import NamedTuple

from petcd.server.config.settings import ServerConfig
from sim.options import Options
from testkit.conditions import Conditions, draw_conditions

# The share of runs that have each feature, if the seed chooses.
CHANCES = {
    "backup": 0.1,
    "checkpoints": 0.5,
    "conditions": 0.5,
    "mixed-timeouts": 0.2,
    "no-pre-vote": 0.15,
    "old-cluster": 0.1,
    "old-credentials": 0.0,
    "old-leaders": 0.35,
    "old-messages": 0.75,
    "pipelining": 0.4,
    "priorities": 0.1,
    "quota": 0.2,
    "rare-commits": 0.25,
    "rare-values": 0.5,
    "refused-ports": 0.6,
    "same-ids": 0.5,
    "shared-leases": 0.6,
    "slow-watchers": 0.4,
    "small-steps": 0.6,
    "surges": 0.6,
    "users": 0.2,
    "v2": 0.4,
    "versions": 0.1,
}
# The features whose clients cannot log in.
ANONYMOUS = {"pipelining", "shared-leases", "v2", "versions"}
LEADER_PRIORITIES = (0, 1, 1, 2, 5)
HOLD_DOWN_S = 1.0
# The default load fills these quotas in 10 to 30 seconds.
QUOTA_BYTES = (8_000, 15_000, 30_000)
# Consecutive seeds have these cluster sizes.
MEMBERS = (1, 3, 5, 2, 4, 3, 5, 2, 4, 3, 5, 2, 4)


class Features(NamedTuple):
    """The cluster size and the features of a run. `quota_bytes` is 0 without a quota."""

    members: int
    names: frozenset[str]
    quota_bytes: int
    conditions: Conditions | None

    def has(self, name: str) -> bool:
        """Whether the run has a feature."""
        assert name in CHANCES, name
        return name in self.names

    def text(self) -> str:
        """Describe the run."""
        parts = [f"{self.members} members" if self.members > 1 else "one member"]
        parts.append(",".join(sorted(self.names)) or "no features")
        if self.conditions is not None:
            parts.append(self.conditions.text())
        return "; ".join(parts)


def features_of(options: Options) -> Features:
    """Return the features of a run. Raises ValueError for unknown or incompatible features."""
    seed = options.seed
    if options.features:
        names = set(options.features.split(",")) - {"none"}
    else:
        names = {n for n, chance in CHANCES.items() if Random(f"has {n} {seed}").random() < chance}
        names -= ANONYMOUS if "users" in names else set()
        # Without pre-vote, a lagging member with half the timeout keeps resetting its peer's timer.
        names -= {"no-pre-vote"} if "mixed-timeouts" in names else set()
        names -= {"old-cluster"} if "quota" in names else set()  # The past exceeds the quota.
    if unknown := sorted(names - CHANCES.keys()):
        raise ValueError(f"no such feature: {', '.join(unknown)}")
    if "users" in names and names & ANONYMOUS:
        raise ValueError(f"the features {min(names & ANONYMOUS)} and users cannot be combined")
    if {"old-cluster", "quota"} <= names:
        raise ValueError("the features old-cluster and quota cannot be combined")
    if "old-credentials" in names and "users" not in names:
        raise ValueError("the feature old-credentials needs the feature users")
    # The simulator has no memory cap, and the feature `old-cluster` ages its store.
    conditions = draw_conditions(seed)._replace(memory_cap_bytes=0, is_aged=False)
    return Features(
        options.members or MEMBERS[seed % len(MEMBERS)],
        frozenset(names),
        Random(f"quota {seed}").choice(QUOTA_BYTES) if "quota" in names else 0,
        conditions if "conditions" in names else None,
    )


def with_priority(config: ServerConfig, seed: int) -> ServerConfig:
    """Return a member's configuration with a priority that depends on the seed and the name."""
    priority = Random(f"priority {config.name} {seed}").choice(LEADER_PRIORITIES)
    return replace(config, leader_priority=priority, leader_hold_down_s=HOLD_DOWN_S)
