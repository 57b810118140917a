"""Per-peer network counters. `samples` exports them under etcd's metric names.

The `server` package converts the samples to metrics on each scrape. Member IDs in labels are
hexadecimal.
"""

from __future__ import annotations

from petcd.base.prometheus import Family, Histogram
from petcd.core.cluster import format_id
from petcd.server.peers.rafthttp.append_stats import AppendRate, FollowerStats

ROUND_TRIP_BOUNDS_S = [0.0001 * 2**n for n in range(16)]
SNAPSHOT_BOUNDS_S = [0.1 * 2**n for n in range(10)]
SYNC_BOUNDS_S = [0.001 * 2**n for n in range(14)]


class PeerCounters:
    """The counters of one remote member."""

    __slots__ = (
        "active",
        "disconnected",
        "follower",
        "known",
        "received_bytes",
        "received_failures",
        "round_trips",
        "sent_bytes",
        "sent_failures",
        "snapshot_receives",
        "snapshot_sends",
    )

    def __init__(self) -> None:
        self.known = False
        self.active = False
        self.disconnected = 0
        self.sent_bytes = 0
        self.received_bytes = 0
        self.sent_failures = 0
        self.received_failures = 0
        self.round_trips = Histogram(ROUND_TRIP_BOUNDS_S)
        self.follower = FollowerStats()
        self.snapshot_sends = SnapshotCounters()
        self.snapshot_receives = SnapshotCounters()


class SnapshotCounters:
    """The counters of snapshot transfers in one direction."""

    __slots__ = ("failures", "in_flight", "seconds", "successes")

    def __init__(self) -> None:
        self.in_flight = 0
        self.successes = 0
        self.failures = 0
        self.seconds = Histogram(SNAPSHOT_BOUNDS_S)


class NetworkCounters:
    """The counters of all remote members, including removed members."""

    def __init__(self, local_id: int) -> None:
        self.sent_appends = AppendRate()
        self.received_appends = AppendRate()
        # Two histograms for received snapshots: the total time to save each snapshot file, and the
        # time to fsync it.
        self.snapshot_saves = Histogram(SNAPSHOT_BOUNDS_S)
        self.snapshot_syncs = Histogram(SYNC_BOUNDS_S)
        self._local = format_id(local_id)
        self._peers: dict[int, PeerCounters] = {}

    def of(self, member_id: int) -> PeerCounters:
        """Return the counters of a remote member, creating them on first use."""
        counters = self._peers.get(member_id)
        if counters is None:
            counters = self._peers[member_id] = PeerCounters()
        return counters

    def round_trips(self) -> list[Histogram]:
        """Return each peer's histogram of round-trip times."""
        return [counters.round_trips for counters in self._peers.values()]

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
        return [*self._peer_families(), *self._snapshot_families(), *self._file_families()]

    def _peer_families(self) -> list[Family]:
        known = [(format_id(member_id), counters) for member_id, counters in self._peers.items()]
        pairs = [((self._local, remote), counters) for remote, counters in known]
        singles = [((remote,), counters) for remote, counters in known]
        both, to, sender = ("Local", "Remote"), ("To",), ("From",)
        return [
            Family(
                "etcd_network_active_peers",
                "The current number of active peer connections.",
                "gauge",
                both,
                [(labels, float(c.active)) for labels, c in pairs],
            ),
            Family(
                "etcd_network_known_peers",
                "The current number of known peers.",
                "gauge",
                both,
                [(labels, float(c.known)) for labels, c in pairs],
            ),
            Family(
                "etcd_network_disconnected_peers_total",
                "The total number of disconnected peers.",
                "counter",
                both,
                [(labels, c.disconnected) for labels, c in pairs],
            ),
            Family(
                "etcd_network_peer_sent_bytes_total",
                "The total number of bytes sent to peers.",
                "counter",
                to,
                [(labels, c.sent_bytes) for labels, c in singles],
            ),
            Family(
                "etcd_network_peer_received_bytes_total",
                "The total number of bytes received from peers.",
                "counter",
                sender,
                [(labels, c.received_bytes) for labels, c in singles],
            ),
            Family(
                "etcd_network_peer_sent_failures_total",
                "The total number of send failures from peers.",
                "counter",
                to,
                [(labels, c.sent_failures) for labels, c in singles],
            ),
            Family(
                "etcd_network_peer_received_failures_total",
                "The total number of receive failures from peers.",
                "counter",
                sender,
                [(labels, c.received_failures) for labels, c in singles],
            ),
            Family(
                "etcd_network_peer_round_trip_time_seconds",
                "Round-Trip-Time histogram between peers",
                "histogram",
                to,
                [(labels, c.round_trips) for labels, c in singles],
            ),
        ]

    def _file_families(self) -> list[Family]:
        return [
            Family(
                "etcd_snap_db_save_total_duration_seconds",
                "The total latency distributions of v3 snapshot save",
                "histogram",
                (),
                [((), self.snapshot_saves)],
            ),
            Family(
                "etcd_snap_db_fsync_duration_seconds",
                "The latency distributions of fsyncing .snap.db file",
                "histogram",
                (),
                [((), self.snapshot_syncs)],
            ),
        ]

    def _snapshot_families(self) -> list[Family]:
        families = []
        total = "Total number"
        for way, label in (("send", "To"), ("receive", "From")):
            ways = [
                ((format_id(member_id),), getattr(counters, f"snapshot_{way}s"))
                for member_id, counters in self._peers.items()
            ]
            texts: list[tuple[str, str, str, str]] = [
                ("success", "counter", "successes", f"{total} of successful snapshot {way}s"),
                ("inflights_total", "gauge", "in_flight", f"{total} of inflight snapshot {way}s"),
                ("failures", "counter", "failures", f"{total} of snapshot {way} failures"),
                (
                    "total_duration_seconds",
                    "histogram",
                    "seconds",
                    f"Total latency distributions of v3 snapshot {way}s",
                ),
            ]
            families += [
                Family(
                    f"etcd_network_snapshot_{way}_{name}",
                    text,
                    kind,
                    (label,),
                    [(labels, getattr(counters, attribute)) for labels, counters in ways],
                )
                for name, kind, attribute, text in texts
            ]
        return families
