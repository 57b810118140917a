"""gRPC's standard health service (grpc.health.v1): Check and Watch.

Source: gRPC's health.proto.
"""

from __future__ import annotations

from petcd.wire.codec import STRING, EnumType, Message, field


class ServingStatus(EnumType):
    """HealthCheckResponse.ServingStatus."""

    UNKNOWN = 0
    SERVING = 1
    NOT_SERVING = 2
    SERVICE_UNKNOWN = 3


class HealthCheckRequest(Message):
    """Check the health of ``service``. An empty name means the whole server."""

    service: str = field(1, STRING)


class HealthCheckResponse(Message):
    """The serving status of the requested service."""

    status: int = field(1, ServingStatus)
