"""Connects a member's counters and timers to the metrics registry.

`observe_member` and `observe_clients` are separate, because a member opens its data and joins its
cluster before it listens for clients.
"""

from petcd.api.http import HttpEndpoints
from petcd.base.prometheus import Family, counter, gauge, text_of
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
from petcd.server.peers.rafthttp.counters import NetworkCounters
from petcd.transport.listener import Listener
from petcd.transport.router import Router

EXTENSIVE = "extensive"


def render_without_member(families: list[Family]) -> bytes:
    """Return the metrics of a process that has not loaded or created its data yet."""
    return text_of([gauge(*HAS_LEADER, 0), *families])


def observe_member(engine: Engine, peers: NetworkCounters) -> Metrics:
    """Create the registry, which reads the member's counters and histograms at each scrape."""
    metrics = Metrics()
    metrics.add(lambda: [*gauges(engine), *disk_gauges(engine), *store_gauges(engine)])
    metrics.add(lambda: [*counters(engine), *store_counters(engine)])
    metrics.add(lambda: durations(engine))
    metrics.add(peers.samples)
    metrics.add(engine.context.actions.families)
    metrics.add(lambda: _automatic_operations(engine))
    metrics.add(lambda: [*facts(engine), lease_times(engine), *v2_families(engine)])
    return metrics


def observe_clients(
    metrics: Metrics, engine: Engine, router: Router, listener: Listener, endpoints: HttpEndpoints
) -> None:
    """Add the metrics of the client port."""
    metrics.add(lambda: [*call_families(router), *range_families(engine, router)])
    metrics.add(lambda: _traffic(listener))
    metrics.add(lambda: _health(endpoints))
    if engine.context.config.metrics == EXTENSIVE:
        metrics.add(CallTimes(router).families)


def _automatic_operations(engine: Engine) -> list[Family]:
    return [
        gauge(
            "petcd_automatic_operations_enabled",
            "1 if automatic cluster operations are on, 0 if a member runs etcd.",
            int(engine.context.gate.is_open),
        ),
        gauge(
            "petcd_leader_priority",
            "This member's leader priority.",
            engine.management.leadership.priority,
        ),
        gauge(
            "petcd_disk_degraded",
            "1 if this member's WAL syncs have been slow for two seconds, 0 otherwise.",
            int(engine.management.leadership.is_disk_degraded),
        ),
    ]


def _traffic(listener: Listener) -> list[Family]:
    return [
        counter(
            "etcd_network_client_grpc_received_bytes_total",
            "Bytes in the gRPC requests of clients.",
            listener.message_bytes_received,
        ),
        counter(
            "etcd_network_client_grpc_sent_bytes_total",
            "Bytes in the gRPC responses to clients.",
            listener.message_bytes_sent,
        ),
    ]


def _health(endpoints: HttpEndpoints) -> list[Family]:
    return [
        counter(
            "etcd_server_health_success",
            "Requests to /health that found this member healthy.",
            endpoints.healthy_total,
        ),
        counter(
            "etcd_server_health_failures",
            "Requests to /health that found this member unhealthy.",
            endpoints.unhealthy_total,
        ),
        gauge(
            "etcd_server_healthcheck",
            "1 if the check passed when it last ran, and otherwise 0.",
            [(check, int(ok)) for check, ok in sorted(endpoints.checks_ok.items())],
            by=("type", "name"),
        ),
        counter(
            "etcd_server_healthchecks_total",
            "Runs of each liveness and readiness check, by outcome.",
            sorted(endpoints.checks.items()),
            by=("type", "name", "status"),
        ),
    ]
