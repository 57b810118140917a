"""Configures OpenTelemetry's tracer with etcd's settings.

A call with a `traceparent` header follows the client's sampling decision. Other calls are sampled
at the configured rate per million, which is 0 by default. A background thread exports the batches,
and `stop` flushes the remaining spans.
"""

import os
from collections.abc import Mapping

from opentelemetry import trace
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.sampling import ParentBased, TraceIdRatioBased
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from petcd.server.config.settings import TracingConfig
from petcd.server.observability.log import LogLines
from petcd.server.tracing.calls import Span
from petcd.server.tracing.collector import Collector
from petcd.server.tracing.variables import read_variables
from petcd.version import PETCD_VERSION

MILLION = 1_000_000
_DEFAULT_BATCHING = (2048, 5000, 512, 30_000)  # queue size, delay in ms, batch size, timeout in ms


class OpenTelemetry:
    """The `calls.Tracer` implementation that uses the OpenTelemetry SDK."""

    def __init__(self, config: TracingConfig, log: LogLines) -> None:
        variables = read_variables(os.environ)
        for note in variables.notes:
            log.warn(note, condition="a setting needs attention")
        names = {**variables.attributes, "service.name": config.service_name}
        if config.instance_id:
            names["service.instance.id"] = config.instance_id
        self._provider = TracerProvider(
            resource=Resource(names),
            sampler=ParentBased(TraceIdRatioBased(config.samples_per_million / MILLION)),
            shutdown_on_exit=False,
        )
        self._collector = Collector(config.address, variables, log)
        try:
            batches = BatchSpanProcessor(self._collector)
        except ValueError as error:  # For example, the queue is smaller than the default batch.
            log.warn(
                f"ignoring the OTEL_BSP_* variables: {error}", condition="a setting needs attention"
            )
            batches = BatchSpanProcessor(self._collector, *_DEFAULT_BATCHING)
        self._provider.add_span_processor(batches)
        self._tracer = self._provider.get_tracer("petcd", PETCD_VERSION)
        self._propagator = TraceContextTextMapPropagator()

    def begin(self, service: str, method: str, metadata: Mapping[bytes, bytes]) -> Span | None:
        """Start a span for a call. Returns None if the call is not sampled."""
        context = None
        if b"traceparent" in metadata:
            names = ("traceparent", "tracestate")
            sent = {name: metadata.get(name.encode(), b"").decode("latin-1") for name in names}
            context = self._propagator.extract(sent)
        span = self._tracer.start_span(
            f"{service}/{method}",
            context=context,
            kind=trace.SpanKind.SERVER,
            attributes={"rpc.system": "grpc", "rpc.service": service, "rpc.method": method},
        )
        return _Recorded(span) if span.is_recording() else None

    def stop(self) -> None:
        """Flush the remaining spans. Takes a few seconds if the collector does not respond."""
        self._collector.is_ending = True
        self._provider.shutdown()


class _Recorded:
    """Adapts an OpenTelemetry span to `calls.Span`."""

    __slots__ = ("_span",)

    def __init__(self, span: trace.Span) -> None:
        self._span = span

    def end(self, code: int, fault: str) -> None:
        self._span.set_attribute("rpc.grpc.status_code", code)
        if fault:
            self._span.set_status(trace.Status(trace.StatusCode.ERROR, fault))
        self._span.end()
