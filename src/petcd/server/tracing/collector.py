"""Exports spans to a collector with OTLP over gRPC, using petcd's own gRPC client.

OpenTelemetry's exporter would add grpcio and protobuf as dependencies, whose versions conflict with
those of applications that embed petcd. The few messages needed are encoded here instead.

Source: opentelemetry-proto, collector/trace/v1 and trace/v1.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult

from petcd.client.blocking.channel import Channel
from petcd.client.blocking.io import Io
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientError
from petcd.client.settings import client_tls
from petcd.server.observability.conditions import end_condition
from petcd.server.observability.log import LogLines
from petcd.server.tracing.variables import Variables
from petcd.wire.varint import uvarint

EXPORT: Final = b"/opentelemetry.proto.collector.trace.v1.TraceService/Export"
SHUTDOWN_TIMEOUT_S: Final = 1.0
_VARINT, _FIXED64, _LENGTH = 0, 1, 2


class Collector(SpanExporter):
    """The span exporter. Only OpenTelemetry's export thread calls it.

    `is_ending` is set when the member shuts down. From then on, if the previous export failed, the
    remaining batches are dropped so that an unreachable collector does not delay the shutdown.
    """

    def __init__(self, address: str, variables: Variables, log: LogLines) -> None:
        self._endpoints = [parse_endpoint(f"{'https' if variables.tls else 'http'}://{address}")]
        self._channel: Channel | None = None
        self._variables = variables
        self._address = address
        self._log = log
        self._has_failed = False
        self.is_ending = False

    def export(self, spans: Sequence[ReadableSpan]) -> SpanExportResult:
        """Send a batch. A failed batch is dropped; consecutive failures are logged once."""
        if self.is_ending and self._has_failed:
            return SpanExportResult.FAILURE
        try:
            if self._channel is None:  # An unusable TLS file must not stop the member's start.
                io = Io(tls=client_tls(self._endpoints, self._variables.tls))
                self._channel = Channel(endpoints=self._endpoints, io=io)
            timeout_s = SHUTDOWN_TIMEOUT_S if self.is_ending else self._variables.timeout_s
            self._channel.unary(EXPORT, encode_spans(spans), timeout_s, self._variables.headers)
        except ClientError as error:
            if not self._has_failed:
                self._log.warn("failed to export traces", address=self._address, error=str(error))
            self._has_failed = True
            return SpanExportResult.FAILURE
        if self._has_failed:
            end_condition(self._log, "failed to export traces")
        self._has_failed = False
        return SpanExportResult.SUCCESS

    def shutdown(self) -> None:
        """Close the connection."""
        if self._channel is not None:
            self._channel.close()


def encode_spans(spans: Sequence[ReadableSpan]) -> bytes:
    """Encode `spans` as an OTLP ExportTraceServiceRequest.

    All spans must have the same OpenTelemetry resource and instrumentation scope.
    """
    scope = spans[0].instrumentation_scope
    assert scope is not None
    named = _field(1, scope.name.encode()) + _field(2, (scope.version or "").encode())
    in_scope = _field(1, named) + b"".join([_field(2, _span(span)) for span in spans])
    resource = _field(1, _attributes(1, spans[0].resource.attributes))
    return _field(1, resource + _field(2, in_scope))


def _span(span: ReadableSpan) -> bytes:
    context = span.get_span_context()
    assert context is not None
    parts = [
        _field(1, context.trace_id.to_bytes(16, "big")),
        _field(2, context.span_id.to_bytes(8, "big")),
        _field(3, context.trace_state.to_header().encode()),
        _field(4, span.parent.span_id.to_bytes(8, "big") if span.parent is not None else b""),
        _field(5, span.name.encode()),
        _number(6, span.kind.value + 1),  # OTLP's span kinds start at 1, the SDK's at 0
        _time(7, span.start_time or 0),
        _time(8, span.end_time or 0),
        _attributes(9, span.attributes or {}),
        _field(
            15,
            _field(2, (span.status.description or "").encode())
            + _number(3, span.status.status_code.value),
        ),
    ]
    return b"".join(parts)


def _attributes(number: int, attributes: Mapping[str, object]) -> bytes:
    encoded = b""
    for name, value in attributes.items():
        said = (
            _number(3, value)
            if isinstance(value, int)
            else _field(1, str(value).encode(errors="replace"))
        )
        encoded += _field(number, _field(1, name.encode()) + _field(2, said))
    return encoded


def _field(number: int, data: bytes) -> bytes:
    return uvarint(number << 3 | _LENGTH) + uvarint(len(data)) + data if data else b""


def _number(number: int, value: int) -> bytes:
    return uvarint(number << 3 | _VARINT) + uvarint(value)


def _time(number: int, nanoseconds: int) -> bytes:
    return uvarint(number << 3 | _FIXED64) + nanoseconds.to_bytes(8, "little")
