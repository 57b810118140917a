"""Assembles what a member serves to clients: the handlers, and the interceptors in front of them.

gRPC, JSON gateway and console calls all pass the same interceptors. `wire.rpcs` says how each
interceptor treats each method.
"""

import asyncio
import os
import time
from functools import partial

from petcd.api.console.audit_page import AuditPage
from petcd.api.console.doctor import Examinations
from petcd.api.console.logout import log_out
from petcd.api.console.lookups import Lookups
from petcd.api.console.members import OtherMembers, move_leader
from petcd.api.console.recipes import Recipes
from petcd.api.console.routes import ConsoleRoutes
from petcd.api.console.samples import Samples
from petcd.api.console.yaml_check import check_yaml
from petcd.api.http import Handler
from petcd.api.interceptors import Interceptor, intercepted
from petcd.api.interceptors.leader_gate import Gate
from petcd.api.interceptors.request_gate import gated
from petcd.api.json_gateway.endpoints import JsonGateway
from petcd.api.json_gateway.origin_policy import OriginPolicy
from petcd.api.json_gateway.plain_mode import PlainMode
from petcd.api.tenants.gate import TenantGate
from petcd.api.tenants.limits import TenantLimits, TenantSettings
from petcd.api.usage.metering import V2Meter, sampled
from petcd.api.usage.storage import StorageUsage
from petcd.api.usage.top import TOP_PATH, Respond, Top
from petcd.api.v2.endpoints import V2Endpoints
from petcd.api.v3.auth import AuthService
from petcd.api.v3.cluster import ClusterService
from petcd.api.v3.election import ElectionService
from petcd.api.v3.health import HealthService
from petcd.api.v3.history import HistoryService
from petcd.api.v3.kv import KvService
from petcd.api.v3.lease import LeaseService
from petcd.api.v3.lock import LockService
from petcd.api.v3.lock_queue import Queues
from petcd.api.v3.login import LoginService
from petcd.api.v3.maintenance import MaintenanceService
from petcd.api.v3.observation import Observations
from petcd.api.v3.take import TakeService
from petcd.api.v3.unary import serve_unary
from petcd.api.v3.watch import WatchService
from petcd.server.audit import AuditLog
from petcd.server.audit.calls import audited
from petcd.server.audit.http_requests import audit_http
from petcd.server.engine import Engine
from petcd.server.hosting.client_limits import transport_limits
from petcd.server.login.guest_access import GuestWarning
from petcd.server.metrics.chart_samples import start_sampling
from petcd.server.metrics.overload_samples import tenant_families
from petcd.server.metrics.registry import Metrics
from petcd.server.observability.rejected_callers import RejectedCallers
from petcd.server.observability.slow_callers import WINDOW_S, report_slow_callers
from petcd.server.peers.rafthttp.network import PeerNetwork
from petcd.server.process.loop_and_clocks import Loop
from petcd.server.tracing.calls import Tracer, traced
from petcd.transport.call_meter import Sampler
from petcd.transport.http import HttpHandler
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.maintenance import StatusResponse
from petcd.wire.member_report import Section

# How long a member waits for another member's status, and for its report of recent requests.
STATUS_TIMEOUT_S = 1.0
REPORT_TIMEOUT_S = 2.0


class ClientServices:
    """gRPC (`router`), and the HTTP handlers `v2`, `json` and `console` (None if disabled).

    The server must call `after_cycle` at the end of each Raft cycle, and the functions in
    `after_change` when the applied state has changed.
    """

    def __init__(
        self,
        *,
        engine: Engine,
        loop: Loop,
        network: PeerNetwork,
        doctor: Examinations,
        metrics: Metrics,
        audit: AuditLog | None,
        tracing: Tracer | None,
    ) -> None:
        config, calls, log = engine.context.config, engine.context.calls, engine.context.log
        self._engine, self._config, self._loop = engine, config, loop
        self._network, self._calls, self._metrics, self._audit = network, calls, metrics, audit
        host, slow_s = engine.runtime, config.warning_unary_request_s
        sampler = self._sampler = Sampler(slow_s) if config.request_accounting else None
        tenants = self._tenants = self._tenant_limits()
        gate = Gate(host, config.election_timeout_s, log.warn)
        # A call passes the interceptors from top to bottom.
        self._interceptors: list[Interceptor | None] = [
            None if sampler is None else partial(sampled, sampler),
            None if tracing is None else partial(traced, tracing),
            gated,  # before any interceptor that decodes the request
            None if audit is None else partial(audited, audit, engine.member.lessor.keys_if_any),
            gate.intercept,  # learner, leader and permission checks
            None if tenants is None else TenantGate(host, tenants).intercept,
        ]
        rejected = RejectedCallers(log, time.monotonic).request
        watches = WatchService(engine.watches.hub, host, rejected)
        self.queues = Queues(engine.watches.hub, host)
        observations = Observations(self.queues)
        self._takes = TakeService(host, engine.context.environment.wall_ns)
        engine.watches.listeners.sources = self._takes.sources
        self._storage = StorageUsage(host, engine.opened.backend)
        self.top = Top(
            host=host,
            sampler=sampler,
            hub=engine.watches.hub,
            streams=watches.streams,
            ask=self._ask_top,
        )
        self.router = self._v3(watches, observations)
        for method in self.router.methods():
            method.on_failure = rejected
        self._recipes = Recipes(self.router)
        self.after_cycle = gate.refresh
        self.after_change = [watches.refresh, observations.refresh, self._takes.refresh]
        self.v2: Handler | None = None
        self.meter_v2: HttpHandler | None = None
        if config.enable_v2:
            v2 = self._v2_endpoints()
            self.v2 = v2.handle
            self.meter_v2 = None if sampler is None else V2Meter(sampler).begin
            self.after_change.append(v2.refresh)
            if config.v2_guest_access:
                self.after_change.append(GuestWarning(engine.member.applier.users, log).log_change)
        self._tick()
        if sampler is not None:
            self._report_slow_callers(sampler)
        self.audit_http = audit_http(audit)
        self._gateway = gateway = self._json_gateway() if config.enable_grpc_gateway else None
        pages = OriginPolicy(origins=config.pages.origins, hosts=config.pages.hosts)
        plain = None if gateway is None else PlainMode(gateway, self.router, pages, engine.tasks)
        self.json = None if plain is None else plain.handle
        self.grpc_methods = self.router.methods()
        self.console = self._console(doctor) if gateway is not None and config.console else None

    def close(self, reason: str) -> None:
        """End the v2 watches, the waits for locks, elections and keys, and the JSON streams."""
        self._engine.watches.listeners.v2.close()
        self.queues.close()
        self._takes.close()
        self._recipes.stop()
        if self._gateway is not None:
            self._gateway.close(reason)

    def _v3(self, watches: WatchService, observations: Observations) -> Router:
        router = Router()
        services = (KvService, LeaseService, ClusterService, MaintenanceService, LoginService)
        for service in (*services, AuthService, HealthService, HistoryService):
            service(self._engine.runtime).register(router)
        watches.register(router)
        self._takes.register(router)
        LockService(self.queues).register(router)
        ElectionService(self.queues, observations).register(router)
        router.serve(rpcs.USAGE, Usage=self._storage.handler, Top=self.top.handler)
        # `petcd console` logs out over gRPC, even if this member's console is disabled.
        host = self._engine.runtime
        serve_unary(router, host.tasks, rpcs.CONSOLE, Logout=partial(log_out, host))
        return intercepted(router, self._interceptors)

    def _v2_endpoints(self) -> V2Endpoints:
        return V2Endpoints(
            host=self._engine.runtime,
            watchers=self._engine.watches.listeners.v2,
            listings=self._engine.watches.listeners.listings,
            clock_ns=self._engine.context.environment.wall_ns,
            appends=self._network,
            allows_guests=self._config.v2_guest_access,
            tenants=self._tenants,
            with_certificates=self._config.client_tls.client_cert_auth,
        )

    def _json_gateway(self) -> JsonGateway:
        member, limits = self._engine.member, transport_limits(self._config)
        return JsonGateway(
            self.router,
            asyncio.get_running_loop(),
            limits.max_message_bytes,
            calls_max=limits.max_concurrent_streams,
            has_short_errors=lambda: member.membership.etcd_version >= (3, 6),
        )

    def _console(self, doctor: Examinations) -> Handler:
        """Start taking samples for the charts, and return the console's handler."""
        host, config = self._engine.runtime, self._config
        samples = Samples(
            host, self._loop.time, heartbeat_ms=config.heartbeat_ms, election_ms=config.election_ms
        )
        start_sampling(samples, self._engine, self._network.counters, self.router, self._loop)
        router, lookups = Router(), Lookups(host)
        router.serve(rpcs.USAGE, Usage=self._storage.handler)
        HistoryService(host).register(router)
        self._recipes.register(router)
        router.serve(rpcs.CONSOLE, Top=self.top.handler, Doctor=doctor.handle)
        serve_unary(
            router,
            host.tasks,
            rpcs.CONSOLE,
            Children=lookups.children,
            Search=lookups.search,
            CheckYaml=check_yaml,
            Logout=partial(log_out, host),
            Members=OtherMembers(host, self._ask_statuses).show,
            MoveLeader=partial(move_leader, host),
            Samples=samples.show,
            AuditLog=AuditPage(host, None if self._audit is None else self._audit.read).show,
        )
        router = intercepted(router, self._interceptors)
        self.grpc_methods += [m for m in router.methods() if m.path in rpcs.CONSOLE_OVER_GRPC]
        return ConsoleRoutes(
            router,
            asyncio.get_running_loop(),
            transport_limits(config).max_message_bytes,
            OriginPolicy(hosts=config.pages.hosts),
        ).handle

    def _tenant_limits(self) -> TenantLimits | None:
        config = self._config
        bytes_max, keys_max = (
            {os.fsencode(prefix): most for prefix, most in by_prefix.items()}
            for by_prefix in (config.prefix_bytes_limits, config.prefix_keys_limits)
        )
        if not (config.user_rate_limits or bytes_max or keys_max):
            return None
        settings = TenantSettings(config.user_rate_limits, bytes_max, keys_max)
        limits = TenantLimits(settings, self._engine.runtime, self._loop)
        if limits.usage.prefixes:
            self._engine.runtime.filter_proposals(limits.propose)
        self._metrics.add(lambda: tenant_families(limits))
        return limits

    async def _ask_statuses(self) -> list[StatusResponse]:
        survey = await self._engine.context.peer_table.refresh(Section.STATUS, STATUS_TIMEOUT_S)
        return [each.status for each in survey.reports.values() if each.status is not None]

    def _ask_top(self, member_id: int, body: bytes, done: Respond) -> None:
        self._calls.ask(member_id, TOP_PATH, body, REPORT_TIMEOUT_S, done)

    def _report_slow_callers(self, sampler: Sampler) -> None:
        report_slow_callers(sampler.slow, time.monotonic(), self._engine.context.log)
        self._loop.call_later(WINDOW_S, self._report_slow_callers, sampler)

    def _tick(self) -> None:
        self._storage.tick()
        if self._sampler is not None:
            self._sampler.restart()
        self._loop.call_later(1.0, self._tick)
