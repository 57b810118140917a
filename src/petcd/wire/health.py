"""gRPC's standard health service (grpc.health.v1): Check, List and Watch.

Source: gRPC's health.proto.
"""

from petcd.wire.codec import OPTIONAL, REPEATED, STRING, EnumType, Message, field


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


class HealthListRequest(Message):
    """List the serving status of every service that has one."""


class StatusesEntry(Message):
    """An entry of the map ``HealthListResponse.statuses``. ``key`` is the service name."""

    key: str | None = field(1, STRING, OPTIONAL)
    value: HealthCheckResponse | None = field(2, HealthCheckResponse)


class HealthListResponse(Message):
    """The serving statuses by service name. Protobuf encodes a map as a list of entries."""

    statuses: list[StatusesEntry] = field(1, StatusesEntry, REPEATED)
