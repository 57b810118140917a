"""Optional features of a simulation run, chosen by the seed or by the options.

    backup          members that capture a continuous backup; only on request
    conditions      the latency, client links and clock step of the test kit; only on request
    priorities      members with random leader priorities, and disks that stay slow for seconds
    quota           a backend that reaches its quota, and an operator who frees space
    refused-ports   exited processes and firewalls that refuse connections, and so fast failovers
    same-ids        members that use the same request IDs at the same time, also after a restart
    slow-watchers   watch clients that temporarily stop reading
    small-steps     members that apply entries in tiny steps, and requests for many keys
    v2              v2 API clients that use conditional writes, TTLs and watches
    users           clients with changing permissions, and anonymous clients; excludes v2
    versions        an operator who raises and lowers the cluster version; only on request

Most runs have three members, and some have one or five. Features are chosen with a separate random
generator, so that adding a feature does not change the runs without it.

A new feature needs its own clients or operator, a checker, and seeded bugs that show what the
checker detects.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import NamedTuple

from petcd.server.config.settings import ServerConfig
from sim.options import Options
from testkit.conditions import Conditions, draw_conditions

# How often a world has a feature, when the seed chooses.
CHANCES = {"quota": 0.25, "slow-watchers": 0.4, "v2": 0.4}
SMALL_STEPS = "small-steps"
SMALL_STEPS_CHANCE = 0.5
REFUSED_PORTS = "refused-ports"
REFUSED_PORTS_CHANCE = 0.6
SAME_IDS = "same-ids"
SAME_IDS_CHANCE = 0.5
PRIORITIES = "priorities"
PRIORITIES_CHANCE = 0.25
LEADER_PRIORITIES = (0, 1, 1, 2, 5)
HOLD_DOWN_S = 1.0
USERS = "users"
USERS_CHANCE = 0.35
VERSIONS = "versions"
BACKUP = "backup"
CONDITIONS = "conditions"
NONE = "none"
# What a usual load fills in some ten seconds, or in half a minute.
QUOTA_BYTES = (8_000, 15_000, 30_000)
MEMBERS = (3, 5, 1)
MEMBERS_WEIGHTS = (80, 10, 10)


class Features(NamedTuple):
    """`quota_bytes` is 0 for a world that never becomes full."""

    members: int
    quota_bytes: int
    slow_watchers: bool
    v2: bool
    users: bool
    small_steps: bool = False
    versions: bool = False
    refused_ports: bool = False
    backup: bool = False
    priorities: bool = False
    conditions: Conditions | None = None
    same_ids: bool = False

    def text(self) -> str:
        """For the story of a world."""
        parts = [f"{self.members} members" if self.members > 1 else "one member"]
        if self.quota_bytes:
            parts.append(f"a quota of {self.quota_bytes} bytes")
        if self.slow_watchers:
            parts.append("slow watchers")
        if self.v2:
            parts.append("v2 API clients")
        if self.users:
            parts.append("users with changing permissions")
        if self.small_steps:
            parts.append("entries applied in small steps")
        if self.versions:
            parts.append("cluster version changes")
        if self.refused_ports:
            parts.append("ports that refuse connections")
        if self.backup:
            parts.append("continuous backup")
        if self.priorities:
            parts.append("leader priorities")
        if self.same_ids:
            parts.append("colliding request IDs")
        if self.conditions is not None:
            parts.append(self.conditions.text())
        return ", ".join(parts)


def features_of(options: Options) -> Features:
    """What a world has. Raises ValueError when the options name a feature that there is not."""
    random = Random(f"features {options.seed}")
    drawn = {name for name, chance in CHANCES.items() if random.random() < chance}
    quota_bytes = random.choice(QUOTA_BYTES)
    members = random.choices(MEMBERS, MEMBERS_WEIGHTS)[0]
    if "v2" not in drawn and Random(f"users {options.seed}").random() < USERS_CHANCE:
        drawn.add(USERS)
    if Random(f"small steps {options.seed}").random() < SMALL_STEPS_CHANCE:
        drawn.add(SMALL_STEPS)
    if Random(f"refused ports {options.seed}").random() < REFUSED_PORTS_CHANCE:
        drawn.add(REFUSED_PORTS)
    if Random(f"priorities {options.seed}").random() < PRIORITIES_CHANCE:
        drawn.add(PRIORITIES)
    if Random(f"same IDs {options.seed}").random() < SAME_IDS_CHANCE:
        drawn.add(SAME_IDS)
    if options.features:
        drawn = set() if options.features == NONE else set(options.features.split(","))
    by_chance = {*CHANCES, USERS, SMALL_STEPS, REFUSED_PORTS, PRIORITIES, SAME_IDS}
    unknown = sorted(drawn - by_chance - {VERSIONS, BACKUP, CONDITIONS})
    if unknown:
        raise ValueError(f"no such feature: {', '.join(unknown)}")
    if drawn >= {"v2", USERS}:
        raise ValueError("the features v2 and users cannot be combined: choose one")
    return Features(
        options.members or members,
        quota_bytes if "quota" in drawn else 0,
        "slow-watchers" in drawn,
        "v2" in drawn,
        USERS in drawn,
        SMALL_STEPS in drawn,
        VERSIONS in drawn,
        REFUSED_PORTS in drawn,
        BACKUP in drawn,
        PRIORITIES in drawn,
        draw_conditions(options.seed)._replace(memory_cap_bytes=0) if CONDITIONS in drawn else None,
        SAME_IDS in drawn,
    )


def with_priority(config: ServerConfig, seed: int) -> ServerConfig:
    """Return a member's configuration with a priority that depends on the seed and the name."""
    priority = Random(f"priority {config.name} {seed}").choice(LEADER_PRIORITIES)
    return replace(config, leader_priority=priority, leader_hold_down_s=HOLD_DOWN_S)
