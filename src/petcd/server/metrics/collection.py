"""Connects a member's counters and timers to the metrics registry.

`observe_member` and `observe_clients` are separate, because a member opens its data and joins its
cluster before it listens for clients.
"""

from petcd.api.http import HttpEndpoints
from petcd.base.prometheus import Family, text_of
from petcd.server.engine import Engine
from petcd.server.metrics.call_samples import CallTimes, call_families
from petcd.server.metrics.member_samples import (
    HAS_LEADER,
    counters,
    disk_gauges,
    durations,
    facts,
    gauges,
)
from petcd.server.metrics.registry import Metrics
from petcd.server.metrics.store_samples import (
    lease_times,
    range_families,
    store_counters,
    store_gauges,
    v2_families,
)
from petcd.server.observability.member_state import MemberState
from petcd.server.peers.rafthttp.counters import NetworkCounters
from petcd.transport.listener import Listener
from petcd.transport.router import Router

EXTENSIVE = "extensive"


def render_without_member(state: MemberState) -> bytes:
    """Return the metrics of a process that has not loaded or created its data yet."""
    return text_of([Family(*HAS_LEADER, "gauge", (), [((), 0)]), *state.families()])


def observe_member(engine: Engine, peers: NetworkCounters) -> Metrics:
    """Create the registry, which reads the member's counters and histograms at each scrape."""
    metrics = Metrics(
        gauges=[*gauges(engine), *disk_gauges(engine), *store_gauges(engine)],
        counters=[*counters(engine), *store_counters(engine)],
    )
    metrics.add(lambda: durations(engine))
    metrics.add(peers.samples)
    metrics.add(engine.context.actions.families)
    metrics.add(lambda: _automatic_operations(engine))
    metrics.add(lambda: [*facts(engine), *lease_times(engine), *v2_families(engine)])
    return metrics


def observe_clients(
    metrics: Metrics,
    engine: Engine,
    router: Router,
    listener: Listener,
    endpoints: HttpEndpoints,
    detail: str,
) -> None:
    """Add the metrics of the client port. `detail` is the value of `--metrics`."""
    metrics.add(lambda: [*call_families(router), *range_families(engine, router)])
    metrics.add(lambda: _traffic(listener))
    metrics.add(lambda: _health(endpoints))
    if detail == EXTENSIVE:
        times = CallTimes(router)
        metrics.add(lambda: times.families(router))


def _automatic_operations(engine: Engine) -> list[Family]:
    return [
        Family(name, text, "gauge", (), [((), value)])
        for name, text, value in (
            (
                "petcd_automatic_operations_enabled",
                "1 if automatic cluster operations are on, 0 if a member runs etcd or an older "
                "petcd.",
                int(engine.context.gate.is_open),
            ),
            (
                "petcd_leader_priority",
                "This member's leader priority.",
                engine.management.leadership.priority,
            ),
            (
                "petcd_disk_degraded",
                "1 if this member's WAL syncs have been slow for two seconds, 0 otherwise.",
                int(engine.management.leadership.is_disk_degraded),
            ),
        )
    ]


def _traffic(listener: Listener) -> list[Family]:
    return [
        Family(f"etcd_network_client_grpc_{way}_bytes_total", text, "counter", (), [((), count)])
        for way, text, count in (
            (
                "received",
                "The total number of bytes received from grpc clients.",
                listener.message_bytes_received,
            ),
            (
                "sent",
                "The total number of bytes sent to grpc clients.",
                listener.message_bytes_sent,
            ),
        )
    ]


def _health(endpoints: HttpEndpoints) -> list[Family]:
    return [
        Family(
            "etcd_server_health_success",
            "The total number of successful health checks",
            "counter",
            (),
            [((), endpoints.healthy_total)],
        ),
        Family(
            "etcd_server_health_failures",
            "The total number of failed health checks",
            "counter",
            (),
            [((), endpoints.unhealthy_total)],
        ),
        Family(
            "etcd_server_healthcheck",
            "The result of each kind of healthcheck.",
            "gauge",
            ("type", "name"),
            [(check, int(ok)) for check, ok in sorted(endpoints.checks_ok.items())],
        ),
        Family(
            "etcd_server_healthchecks_total",
            "The total number of each kind of healthcheck.",
            "counter",
            ("type", "name", "status"),
            sorted(endpoints.checks.items()),
        ),
    ]
