"""Reads the standard `OTEL_*` variables that etcd's exporter honors.

OpenTelemetry's SDK itself reads the variables for batches and span limits. Headers usually carry
credentials, so no message quotes a value. Source: OpenTelemetry's specification of the variables.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple
from urllib.parse import unquote

from petcd.client.methods import Metadata
from petcd.client.settings import Tls

TIMEOUT_S: Final = 5.0
_HEADER: Final = re.compile(r"(?!grpc-|(?:te|content-type)=)[a-z0-9_.-]+=[ -~]*")
# As in etcd, the flags always override these variables.
_OVERRIDDEN: Final = {
    "OTEL_EXPORTER_OTLP_ENDPOINT": "--distributed-tracing-address",
    "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "--distributed-tracing-address",
    "OTEL_SERVICE_NAME": "--distributed-tracing-service-name",
    "OTEL_TRACES_SAMPLER": "--distributed-tracing-sampling-rate",
}


class Variables(NamedTuple):
    """The settings in the variables, and the warnings to log. `tls` is None for plaintext."""

    attributes: dict[str, str]
    headers: Metadata
    timeout_s: float
    tls: Tls | None
    notes: list[str]


def read_variables(environment: Mapping[str, str]) -> Variables:
    """Read the variables. A malformed item is skipped with a warning."""
    found = {name: text.strip() for name, text in environment.items() if text.strip()}
    notes = [f"ignoring {name}: use {flag}" for name, flag in _OVERRIDDEN.items() if name in found]

    def exporter(suffix: str) -> tuple[str, str]:
        name = f"OTEL_EXPORTER_OTLP_TRACES_{suffix}"
        name = name if name in found else f"OTEL_EXPORTER_OTLP_{suffix}"
        return name, found.get(name, "")

    def pairs(name: str, text: str) -> dict[str, str]:
        items = [item.partition("=") for item in text.split(",") if item.strip()]
        if not all(key.strip() and equals for key, equals, _ in items):
            notes.append(f"ignoring an item of {name}: use NAME=VALUE pairs, separated by commas")
        return {k.strip(): unquote(v).strip() for k, equals, v in items if k.strip() and equals}

    headers = []
    for key, value in pairs(*exporter("HEADERS")).items():
        if _HEADER.fullmatch(f"{key.lower()}={value}"):
            headers.append((key.lower().encode(), value.encode()))
        else:
            notes.append(f"ignoring an item of {exporter('HEADERS')[0]}: gRPC does not allow it")
    name, timeout_ms = exporter("TIMEOUT")
    is_valid = re.fullmatch("[1-9][0-9]{0,8}", timeout_ms)
    if timeout_ms and not is_valid:
        notes.append(f"ignoring {name}: use a positive number of milliseconds")
    for suffix, supported in (("COMPRESSION", "none"), ("PROTOCOL", "grpc")):
        name, text = exporter(suffix)
        if text not in ("", supported):
            notes.append(f"ignoring {name}: spans are sent over gRPC without compression")
    ca, cert, key = (exporter(x)[1] for x in ("CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"))
    return Variables(
        pairs("OTEL_RESOURCE_ATTRIBUTES", found.get("OTEL_RESOURCE_ATTRIBUTES", "")),
        tuple(headers),
        int(timeout_ms) / 1000 if is_valid else TIMEOUT_S,
        Tls(ca=ca, cert=cert, key=key) if ca or cert or key else None,
        notes,
    )
