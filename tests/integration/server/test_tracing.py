"""Traces of calls: what a collector on this machine gets, and what it costs when they are off."""

import asyncio
import socket
import subprocess
import sys
from typing import Any

import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from petcd.client.aio.connection import connect
from petcd.client.endpoint import parse_endpoint
from petcd.client.errors import ClientError
from petcd.server import tracing
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import TracingConfig
from petcd.server.tracing.calls import traced
from petcd.server.tracing.variables import read_variables
from petcd.transport.dialing import Dialer
from petcd.transport.grpc_status import CANCELLED, DEADLINE_EXCEEDED, INTERNAL, INVALID_ARGUMENT
from petcd.transport.listener import Listener
from petcd.transport.router import BIDI, UNARY, Method, Router
from petcd.transport.tls.contexts import ServerTls, TlsSettings
from tests.support.raft.peer_endpoints import Lines
from tests.support.tls.certificates import Authority

pytestmark = pytest.mark.wheel_only

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
FROM_CLIENT = (b"traceparent", f"00-{TRACE}-{PARENT}-01".encode())
EXPORT = b"/opentelemetry.proto.collector.trace.v1.TraceService/Export"


def service() -> Router:
    """Calls that end in each way."""
    router = Router()
    router.add(Method(b"/kv.KV/Put", UNARY, lambda call, body: call.reply(body)))
    router.add(Method(b"/kv.KV/Bad", UNARY, lambda call, body: call.fail(INVALID_ARGUMENT, "no")))
    router.add(Method(b"/kv.KV/Sick", UNARY, lambda call, body: call.fail(INTERNAL, "ill")))
    router.add(Method(b"/kv.KV/Silent", UNARY, lambda call, body: None))

    def echo(call: Any) -> None:
        call.on_message = call.send
        call.on_half_close = call.finish

    router.add(Method(b"/kv.KV/Watch", BIDI, echo))
    return router


async def calls_and_spans(samples_per_million: int) -> list[Any]:
    """What a collector got of a client's calls, five without and one with a trace of its own."""
    batches: list[bytes] = []
    collecting = Router()

    def collect(call: Any, body: bytes) -> None:
        batches.append(body)
        call.reply(b"")

    collecting.add(Method(EXPORT, UNARY, collect))
    collector = Listener(collecting)
    host, port = await collector.start("127.0.0.1", 0)
    config = TracingConfig(f"{host}:{port}", "etcd", "m1", samples_per_million)
    tracer = tracing.start_tracing(config, Lines())
    router = Router()
    for method in service().methods():
        router.add(traced(tracer, method))
    server = Listener(router)
    address = "http://{}:{}".format(*await server.start("127.0.0.1", 0))
    client = await connect(parse_endpoint(address), b"test", 10, Dialer())
    assert await client.unary(b"/kv.KV/Put", b"body") == b"body"
    for path in (b"/kv.KV/Bad", b"/kv.KV/Sick"):
        with pytest.raises(ClientError):
            await client.unary(path, b"")
    stream = client.stream(b"/kv.KV/Watch")
    stream.send(b"event")
    assert await stream.receive(10) == b"event"
    stream.cancel()
    with pytest.raises(ClientError):
        await client.unary(b"/kv.KV/Silent", b"", metadata=[(b"grpc-timeout", b"5m")])
    assert await client.unary(b"/kv.KV/Put", b"", metadata=[FROM_CLIENT]) == b""
    client.close()
    await server.close()
    await asyncio.to_thread(tracer.stop)
    await collector.close()
    return [ExportTraceServiceRequest.FromString(batch).resource_spans[0] for batch in batches]


def test_a_collector_gets_a_span_of_each_call() -> None:
    (batch,) = asyncio.run(calls_and_spans(1_000_000))
    resource = {each.key: each.value.string_value for each in batch.resource.attributes}
    assert resource == {"service.name": "etcd", "service.instance.id": "m1"}
    found = []
    for span in batch.scope_spans[0].spans:
        attributes = {each.key: each.value for each in span.attributes}
        assert attributes["rpc.system"].string_value == "grpc"
        assert attributes["rpc.service"].string_value == "kv.KV"
        assert span.kind == span.SPAN_KIND_SERVER
        assert 0 < span.start_time_unix_nano <= span.end_time_unix_nano
        code = attributes["rpc.grpc.status_code"].int_value
        found.append((span.name, code, span.status.message))
    assert sorted(found) == [
        ("kv.KV/Bad", INVALID_ARGUMENT, ""),
        ("kv.KV/Put", 0, ""),
        ("kv.KV/Put", 0, ""),
        ("kv.KV/Sick", INTERNAL, "ill"),
        ("kv.KV/Silent", DEADLINE_EXCEEDED, "context deadline exceeded"),
        ("kv.KV/Watch", CANCELLED, ""),
    ]


def test_by_default_only_clients_that_are_traced_have_spans() -> None:
    (batch,) = asyncio.run(calls_and_spans(0))
    (span,) = batch.scope_spans[0].spans
    assert (span.trace_id.hex(), span.parent_span_id.hex()) == (TRACE, PARENT)


def test_a_missing_package_is_reported_with_the_install_command(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delitem(sys.modules, "petcd.server.tracing.provider", raising=False)
    monkeypatch.setitem(sys.modules, "opentelemetry", None)
    with pytest.raises(ConfigError, match=f"pip --python {sys.executable} install"):
        tracing.start_tracing(TracingConfig("127.0.0.1:1", "etcd", "", 0), Lines())


def test_nothing_is_loaded_when_traces_are_off() -> None:
    code = "import sys, petcd.cli.etcd_member; sys.exit('opentelemetry' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@pytest.mark.parametrize("variable", ["UNUSED", "CERTIFICATE", "CLIENT_KEY"])
def test_a_missing_collector_or_tls_file_is_only_reported(monkeypatch, tmp_path, variable) -> None:
    monkeypatch.setenv(f"OTEL_EXPORTER_OTLP_{variable}", str(tmp_path / "missing.pem"))
    monkeypatch.setattr("petcd.server.tracing.collector.SHUTDOWN_TIMEOUT_S", 0.01)
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))
        address, log = f"127.0.0.1:{nobody.getsockname()[1]}", Lines()
        tracer = tracing.start_tracing(TracingConfig(address, "etcd", "", 1_000_000), log)
        span = tracer.begin("kv.KV", "Put", {})
        assert span is not None
        span.end(0, "")
        tracer.stop()
    assert log.has("failed to export traces")


@pytest.mark.parametrize("has_tls", [False, True])
def test_the_standard_variables_apply(monkeypatch, tmp_path, has_tls) -> None:
    authority, received, log, router = Authority(tmp_path), [], Lines(), Router()
    pair = authority.sign("collector")
    variables = {
        "RESOURCE_ATTRIBUTES": "zone=eu%2C1, service.name=other",
        "EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20a=,s3cret,x=s3cret%0Ab",
        "EXPORTER_OTLP_CERTIFICATE": authority.ca * has_tls,
        "SERVICE_NAME": "other",
        "BSP_MAX_QUEUE_SIZE": "100",
    }
    for name, text in variables.items():
        monkeypatch.setenv(f"OTEL_{name}", text)

    def collect(call: Any, body: bytes) -> None:
        received.append((call.metadata(), ExportTraceServiceRequest.FromString(body)))
        call.reply(b"")

    async def export() -> None:
        router.add(Method(EXPORT, UNARY, collect))
        collector = Listener(router)
        files = TlsSettings(cert_file=pair.cert, key_file=pair.key)
        tls = ServerTls(files, print) if has_tls else None
        address = "{}:{}".format(*await collector.start("127.0.0.1", 0, tls))
        tracer = tracing.start_tracing(TracingConfig(address, "etcd", "", 1_000_000), log)
        tracer.begin("kv.KV", "Put", {}).end(0, "")
        await asyncio.to_thread(tracer.stop)
        await collector.close()

    asyncio.run(export())
    ((metadata, request),) = received
    assert metadata[b"authorization"] == b"Bearer a=" and b"x" not in metadata
    attributes = request.resource_spans[0].resource.attributes
    found = {each.key: each.value.string_value for each in attributes}
    assert found == {"zone": "eu,1", "service.name": "etcd"}
    assert log.has("ignoring OTEL_SERVICE_NAME: use --distributed-tracing-service-name")
    assert "s3cret" not in str(vars(log))


def test_the_variables_for_traces_override_the_general_variables() -> None:
    general = {"OTEL_EXPORTER_OTLP_HEADERS": "a=1", "OTEL_EXPORTER_OTLP_TIMEOUT": "1500"}
    found = read_variables({**general, "OTEL_EXPORTER_OTLP_TRACES_HEADERS": "b=2"})
    assert (found.headers, found.timeout_s, found.notes) == (((b"b", b"2"),), 1.5, [])
