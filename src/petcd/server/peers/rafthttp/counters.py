"""Per-peer network counters. `samples` exports them under etcd's metric names.

The `server` package converts the samples to metrics on each scrape. Member IDs in labels are
hexadecimal.
"""

from dataclasses import dataclass, field

from petcd.base.prometheus import (
    LATENCY_BOUNDS_S,
    Family,
    Histogram,
    counter,
    doubling,
    gauge,
    histogram,
)
from petcd.core.cluster import format_id
from petcd.server.peers.rafthttp.append_stats import AppendRate, FollowerStats

ROUND_TRIP_BOUNDS_S = doubling(0.0001, 16)
SNAPSHOT_BOUNDS_S = doubling(0.1, 10)


@dataclass(slots=True)
class SnapshotCounters:
    """The counters of snapshot transfers in one direction."""

    in_flight: int = 0
    successes: int = 0
    failures: int = 0
    seconds: Histogram = field(default_factory=lambda: Histogram(SNAPSHOT_BOUNDS_S))


@dataclass(slots=True)
class PeerCounters:
    """The counters of one remote member."""

    known: bool = False
    active: bool = False
    disconnected: int = 0
    sent_bytes: int = 0
    received_bytes: int = 0
    sent_failures: int = 0
    received_failures: int = 0
    round_trips: Histogram = field(default_factory=lambda: Histogram(ROUND_TRIP_BOUNDS_S))
    follower: FollowerStats = field(default_factory=FollowerStats)
    snapshot_sends: SnapshotCounters = field(default_factory=SnapshotCounters)
    snapshot_receives: SnapshotCounters = field(default_factory=SnapshotCounters)


class NetworkCounters:
    """The counters of all remote members."""

    def __init__(self, local_id: int) -> None:
        self.sent_appends = AppendRate()
        self.received_appends = AppendRate()
        # Two histograms for received snapshots: the total time to save each snapshot file, and the
        # time to fsync it.
        self.snapshot_saves = Histogram(SNAPSHOT_BOUNDS_S)
        self.snapshot_syncs = Histogram(LATENCY_BOUNDS_S)
        self._local = format_id(local_id)
        self._peers: dict[int, PeerCounters] = {}
        self._removed_round_trips = Histogram(ROUND_TRIP_BOUNDS_S)

    def of(self, member_id: int) -> PeerCounters:
        """Return the counters of a remote member, creating them on first use."""
        counters = self._peers.get(member_id)
        if counters is None:
            counters = self._peers[member_id] = PeerCounters()
        return counters

    def remove(self, member_id: int) -> None:
        """Stop exporting the counters of a removed member."""
        removed, total = self._peers.pop(member_id).round_trips, self._removed_round_trips
        total.counts = [sum(pair) for pair in zip(total.counts, removed.counts, strict=True)]
        total.sum += removed.sum

    def round_trips(self) -> list[Histogram]:
        """Return histograms of all round-trip times. Their total never decreases."""
        return [self._removed_round_trips, *(each.round_trips for each in self._peers.values())]

    def append_numbers(self, now_s: float) -> dict[str, object]:
        """Return this member's append statistics for /v2/stats/self."""
        received = self.received_appends.numbers("recv", now_s)
        return received | self.sent_appends.numbers("send", now_s)

    def follower_numbers(self) -> dict[str, object]:
        """Return each peer's append statistics for /v2/stats/leader."""
        return {
            format_id(member_id): counters.follower.numbers()
            for member_id, counters in self._peers.items()
            if counters.known
        }

    def samples(self) -> list[Family]:
        """Return all counters as metric families with etcd's names."""
        known = [(format_id(member_id), counters) for member_id, counters in self._peers.items()]
        pairs = [((self._local, remote), counters) for remote, counters in known]
        singles = [((remote,), counters) for remote, counters in known]
        both, to, sender = ("Local", "Remote"), ("To",), ("From",)
        return [
            gauge(
                "etcd_network_active_peers",
                "1 while the peer is connected, and otherwise 0.",
                [(labels, float(c.active)) for labels, c in pairs],
                by=both,
            ),
            gauge(
                "etcd_network_known_peers",
                "1 for each peer that this member knows.",
                [(labels, float(c.known)) for labels, c in pairs],
                by=both,
            ),
            counter(
                "etcd_network_disconnected_peers_total",
                "Times that the connection to the peer was lost.",
                [(labels, c.disconnected) for labels, c in pairs],
                by=both,
            ),
            counter(
                "etcd_network_peer_sent_bytes_total",
                "Outgoing Raft traffic in bytes, by peer.",
                [(labels, c.sent_bytes) for labels, c in singles],
                by=to,
            ),
            counter(
                "etcd_network_peer_received_bytes_total",
                "Incoming Raft traffic in bytes, by peer.",
                [(labels, c.received_bytes) for labels, c in singles],
                by=sender,
            ),
            counter(
                "etcd_network_peer_sent_failures_total",
                "Failures to send to the peer.",
                [(labels, c.sent_failures) for labels, c in singles],
                by=to,
            ),
            counter(
                "etcd_network_peer_received_failures_total",
                "Failures to receive from the peer.",
                [(labels, c.received_failures) for labels, c in singles],
                by=sender,
            ),
            histogram(
                "etcd_network_peer_round_trip_time_seconds",
                "Time until the peer responds to a probe.",
                [(labels, c.round_trips) for labels, c in singles],
                by=to,
            ),
            *_snapshot_families("send", to, [(labels, c.snapshot_sends) for labels, c in singles]),
            *_snapshot_families(
                "receive", sender, [(labels, c.snapshot_receives) for labels, c in singles]
            ),
            histogram(
                "etcd_snap_db_save_total_duration_seconds",
                "Time to store a received snapshot.",
                self.snapshot_saves,
            ),
            histogram(
                "etcd_snap_db_fsync_duration_seconds",
                "Time to sync a received snapshot.",
                self.snapshot_syncs,
            ),
        ]


def _snapshot_families(
    way: str, by: tuple[str], peers: list[tuple[tuple[str], SnapshotCounters]]
) -> list[Family]:
    name, what = f"etcd_network_snapshot_{way}", f"to {way} a snapshot"
    successes = [(labels, c.successes) for labels, c in peers]
    in_flight = [(labels, c.in_flight) for labels, c in peers]
    failures = [(labels, c.failures) for labels, c in peers]
    seconds = [(labels, c.seconds) for labels, c in peers]
    return [
        counter(f"{name}_success", f"Completed attempts {what}.", successes, by=by),
        gauge(f"{name}_inflights_total", f"Running attempts {what}.", in_flight, by=by),
        counter(f"{name}_failures", f"Failed attempts {what}.", failures, by=by),
        histogram(
            f"{name}_total_duration_seconds",
            f"Time {what}.",
            seconds,
            by=by,
        ),
    ]
