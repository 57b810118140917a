"""The client APIs: translate requests into proposals and reads, and their results into responses.

    v3/       the gRPC services, one module each      http     health, version, metrics
    v2/       the v2 API over HTTP                    errors   gRPC status codes and messages
    json_gateway/  the v3 API as JSON                 interceptors/, tenants/  request checks
    console/, usage/  the web console and usage reports

`service_host` defines what the services need from the server process, and `tasks` runs the handlers
that are coroutines. This package holds no replicated state; the member decides the result of each
request.
"""
