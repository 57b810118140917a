"""The transport limits that a member and a v2 proxy apply to their clients."""

from petcd.api.json_gateway.calls import json_bytes_max
from petcd.server.config.settings import ServerConfig
from petcd.transport.options import TransportLimits


def transport_limits(config: ServerConfig) -> TransportLimits:
    """Return the transport limits of the client port."""
    message_bytes_max = config.message_bytes_max
    return TransportLimits(
        max_concurrent_streams=config.max_concurrent_streams,
        max_message_bytes=message_bytes_max,
        max_http_body_bytes=max(
            TransportLimits().max_http_body_bytes, json_bytes_max(message_bytes_max)
        ),
        keepalive_min_time_s=config.keepalive_min_time_s,
        keepalive_interval_s=config.keepalive_interval_s,
        keepalive_timeout_s=config.keepalive_timeout_s,
    )
