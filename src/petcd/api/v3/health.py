"""grpc.health.v1.Health: the standard health check used by load balancers and gRPC clients."""

from petcd.api.errors import NOT_FOUND, CallError, status_of
from petcd.api.service_host import Host
from petcd.api.v3.unary import serve_unary
from petcd.transport.http2.call import Call
from petcd.transport.router import Router
from petcd.wire import rpcs
from petcd.wire.codec import DecodeError
from petcd.wire.health import (
    HealthCheckRequest,
    HealthCheckResponse,
    HealthListRequest,
    HealthListResponse,
    ServingStatus,
    StatusesEntry,
)


class HealthService:
    """Handlers of the health service.

    Only the server as a whole, which has the service name "", has a status. Individual gRPC
    services have none.
    """

    def __init__(self, host: Host) -> None:
        self._host = host

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        serve_unary(
            router, self._host.tasks, rpcs.HEALTH, Check=self.check, List=self.list_statuses
        )
        router.serve(rpcs.HEALTH, Watch=self.watch)

    async def check(self, call: Call, request: HealthCheckRequest) -> HealthCheckResponse:
        """Handle Check. Returns SERVING for the name "", and NOT_FOUND for any other service."""
        if request.service:
            raise CallError(NOT_FOUND, "unknown service")
        return HealthCheckResponse(status=ServingStatus.SERVING)

    async def list_statuses(self, call: Call, request: HealthListRequest) -> HealthListResponse:
        """Handle List. Returns the only status, which belongs to the server as a whole."""
        serving = HealthCheckResponse(status=ServingStatus.SERVING)
        return HealthListResponse(statuses=[StatusesEntry(key="", value=serving)])

    def watch(self, call: Call) -> None:
        """Handle the health service's Watch method.

        The stream reports the health status only once, because the status never changes while the
        server is running.
        """

        def on_message(body: bytes) -> None:
            try:
                request = HealthCheckRequest.decode(body)
            except DecodeError as error:
                call.finish(*status_of(error))
                return
            known = not request.service
            status = ServingStatus.SERVING if known else ServingStatus.SERVICE_UNKNOWN
            call.send(HealthCheckResponse(status=status).encode())

        call.on_message = on_message
