"""The conditions of an imperfect but working environment, drawn from a seed.

No condition is a fault: a cluster must serve its clients under every combination. This module only
describes conditions. `testkit.environment` applies them to processes, and `sim.environment` to
simulated members. Each condition has its own random generator, so adding a condition does not
change what a seed draws for the others.
"""

from collections.abc import Sequence
from enum import StrEnum
from random import Random
from typing import NamedTuple

# A value that is listed twice is drawn twice as often.
ROUND_TRIPS_S = (0.0, 0.0, 0.002, 0.002, 0.01, 0.04, 0.04, 0.15, 0.4)
SYNCS_S = (0.0, 0.0, 0.001, 0.005, 0.02)
SLOW_BYTES_PER_S = (100_000, 600_000, 3_000_000)
CONNECTIONS_PER_S = (0, 0, 10, 40)
MEMORY_CAPS_BYTES = (0, 0, 0, 512 << 20, 1 << 30)
CLOCK_STEPS_S = (0, 0, 0, 0, -3_600, -5, 5, 86_400)
CHANGE_SHARES = (0.25, 0.4, 0.6)


class ClientLink(StrEnum):
    """The state of an impaired client's connection."""

    SLOW = "slow"  # transfers at a limited rate
    PAUSED = "paused"  # stops in the middle of a transfer, and stays open
    HALF_CLOSED = "half-closed"  # stops reading, and shuts down its sending direction


class Conditions(NamedTuple):
    """One environment. The defaults add no delay and no limit to the members.

    Attributes:
        round_trip_s: The round-trip time between members at the start of a run.
        later_round_trip_s: The round-trip time after the change.
        change_share: When the round-trip time changes and the clock steps, as a share of the run.
        sync_s: The time that is added to each fsync and fdatasync.
        client_link: The state of the impaired clients' links. The workload chooses those clients.
        slow_bytes_per_s: The rate of a slow client link, in each direction.
        connections_per_s: How many short TLS connections clients open each second.
        memory_cap_bytes: The memory limit of each member, or 0 for none.
        clock_step_s: How far one member's wall clock jumps. Negative is backwards.
        is_aged: Whether the store has a long past when the run starts (`testkit.aged_store`).
    """

    round_trip_s: float = 0.0
    later_round_trip_s: float = 0.0
    change_share: float = 0.5
    sync_s: float = 0.0
    client_link: ClientLink = ClientLink.SLOW
    slow_bytes_per_s: int = 600_000
    connections_per_s: int = 0
    memory_cap_bytes: int = 0
    clock_step_s: int = 0
    is_aged: bool = False

    def text(self) -> str:
        """Describe the conditions in one line."""
        rate = f" ({self.slow_bytes_per_s // 1000} kB/s)"
        parts = [
            f"round trip {self.round_trip_s * 1000:g} then {self.later_round_trip_s * 1000:g} ms",
            f"syncs +{self.sync_s * 1000:g} ms",
            f"{self.client_link} links{rate if self.client_link is ClientLink.SLOW else ''}",
        ]
        if self.connections_per_s:
            parts.append(f"{self.connections_per_s} connections/s")
        if self.memory_cap_bytes:
            parts.append(f"cap {self.memory_cap_bytes >> 20} MiB")
        if self.clock_step_s:
            parts.append(f"clock {self.clock_step_s:+} s")
        if self.is_aged:
            parts.append("aged store")
        return ", ".join(parts)


def draw_conditions(seed: int) -> Conditions:
    """Return the conditions of `seed`."""

    def draw[T](name: str, values: Sequence[T]) -> T:
        return Random(f"{name} {seed}").choice(values)

    return Conditions(
        round_trip_s=draw("round trip", ROUND_TRIPS_S),
        later_round_trip_s=draw("later round trip", ROUND_TRIPS_S),
        change_share=draw("change", CHANGE_SHARES),
        sync_s=draw("sync", SYNCS_S),
        client_link=draw("client link", list(ClientLink)),
        slow_bytes_per_s=draw("link rate", SLOW_BYTES_PER_S),
        connections_per_s=draw("churn", CONNECTIONS_PER_S),
        memory_cap_bytes=draw("memory cap", MEMORY_CAPS_BYTES),
        clock_step_s=draw("clock step", CLOCK_STEPS_S),
        is_aged=draw("past", (False, False, True)),
    )
