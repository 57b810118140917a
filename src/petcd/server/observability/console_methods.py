"""Assembles the methods that a member offers only to its web console. gRPC clients cannot call
these methods. The `console` package implements them."""

from collections.abc import Callable

from petcd.api.console.audit_page import AuditPage
from petcd.api.console.lookups import Lookups
from petcd.api.console.members import LeaderMoves, OtherMembers
from petcd.api.console.samples import Samples
from petcd.server.audit import AuditLog
from petcd.server.audit.calls import audited
from petcd.server.config.settings import ServerConfig
from petcd.server.engine import Engine
from petcd.server.metrics.registry import Metrics
from petcd.server.observability.chart_samples import ChartSampler
from petcd.server.observability.usage_service import UsageService
from petcd.server.peers.network import PeerCalls
from petcd.server.peers.peer_requests import STATUS_PATH
from petcd.server.peers.rafthttp.counters import NetworkCounters
from petcd.server.process.loop_and_clocks import Loop
from petcd.transport.router import Router

# How long the console waits for the status of another member.
STATUS_TIMEOUT_S = 1.0


def console_methods(
    *,
    engine: Engine,
    config: ServerConfig,
    calls: PeerCalls,
    audit: AuditLog | None,
    metrics: Metrics,
    peers: NetworkCounters,
    services: Router,
    usage: UsageService,
    loop: Loop,
) -> Router:
    """Return the router of the console's methods, and start taking samples for the charts.

    `services` is the router of the v3 API.
    """
    host, router = engine.runtime, Router()
    Lookups(host).register(router)
    AuditPage(host, None if audit is None else audit.read).register(router)
    LeaderMoves(host).register(router)
    usage.storage.register(router)

    def ask(member_id: int, done: Callable[[int, bytes], None]) -> None:
        calls.ask(member_id, STATUS_PATH, b"", STATUS_TIMEOUT_S, done)

    OtherMembers(host, ask).register(router)
    if audit is not None:
        router = audited(router, audit, engine.member.lessor.keys_if_any)

    # Every open console polls the remaining methods. Like health checks, they are not audited.
    samples = Samples(
        host, loop.time, heartbeat_ms=config.heartbeat_ms, election_ms=config.election_ms
    )
    samples.register(router)
    usage.top.register(router)
    ChartSampler(
        samples=samples, engine=engine, metrics=metrics, peers=peers, router=services, loop=loop
    ).start()
    return router
