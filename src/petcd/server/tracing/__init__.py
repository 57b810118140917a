"""`--enable-distributed-tracing`: records a span per client call and sends it to a collector.

    calls      wraps each sampled call, so that finishing the call ends its span
    provider   configures OpenTelemetry's tracer from the flags: IDs, sampling, batching
    variables  reads the standard OTEL_* variables
    collector  exports the batches with OTLP over gRPC

`provider` and `collector` import OpenTelemetry, so they are loaded only if tracing is enabled.
"""

import sys
from importlib import import_module

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import TracingConfig
from petcd.server.observability.log import LogLines
from petcd.server.tracing.calls import Tracer


def start_tracing(config: TracingConfig, log: LogLines) -> Tracer:
    """Create the tracer. Raises ConfigError without OpenTelemetry, or for a bad variable."""
    try:
        provider = import_module("petcd.server.tracing.provider")
        tracing: Tracer = provider.OpenTelemetry(config, log)
    except ValueError as error:
        raise ConfigError(f"an OTEL_* variable is invalid: {error}") from None
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"--enable-distributed-tracing needs {error.name}, which is not installed; run: "
            f"pip --python {sys.executable} install opentelemetry-sdk",
            is_permanent=True,
        ) from None
    return tracing
