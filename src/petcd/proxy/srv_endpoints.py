"""Discovers a gateway's endpoints from DNS SRV records and validates them.

DNS records can be forged. Unless validation is disabled, only https endpoints that present a
certificate that is valid for the discovery domain are accepted. The functions block during lookups
and handshakes.
"""

import socket

from petcd.base.go_text.numbers import is_digits
from petcd.client.endpoint import AddressError, split_host_port
from petcd.client.srv import Lookup, Target, client_endpoints
from petcd.proxy.log import Log
from petcd.proxy.remotes import Remote
from petcd.transport.tls.contexts import TlsError, TlsSettings, client_context

HANDSHAKE_TIMEOUT_S = 5.0


def discover_remotes(
    lookup: Lookup, domain: str, name: str, ca_file: str, insecure: bool, log: Log
) -> list[Remote]:
    """Return the endpoints in a domain's SRV records. Raises LookupFailed."""
    found = client_endpoints(lookup, domain, name)
    urls = [url for url, _ in found]
    log.info("discovered cluster from SRV", srv_server=domain, endpoints=urls)
    if not insecure:
        log.info("validating discovered SRV endpoints", srv_server=domain, endpoints=urls)
        found = [(url, each) for url, each in found if _is_valid(url, each, domain, ca_file, log)]
        log.info(
            "using validated discovered SRV endpoints",
            srv_server=domain,
            endpoints=[url for url, _ in found],
        )
    return [Remote(each.host, each.port, each.priority, each.weight) for _, each in found]


def _is_valid(url: str, target: Target, domain: str, ca_file: str, log: Log) -> bool:
    fault = "is insecure"
    if url.startswith("https://"):
        try:
            context = client_context(TlsSettings(trusted_ca_file=ca_file))
            address = (target.host, target.port)
            with (
                socket.create_connection(address, HANDSHAKE_TIMEOUT_S) as plain,
                context.wrap_socket(plain, server_hostname=domain),
            ):
                return True
        except (OSError, TlsError) as error:
            fault = str(error)
    log.warn("failed to validate discovered endpoint", endpoint=url, error=fault)
    return False


def remote_of(endpoint: str) -> Remote:
    """Parse an endpoint with or without a URL scheme. Raises ValueError."""
    address = endpoint.partition("://")[2].partition("/")[0] or endpoint
    try:
        host, port = split_host_port(address)
    except AddressError as error:
        raise ValueError(str(error)) from None
    if not is_digits(port) or int(port) > 65535:
        raise ValueError(f"address {address}: bad port")
    return Remote(host, int(port))
