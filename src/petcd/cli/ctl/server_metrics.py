"""Reads a member's HTTP endpoints, such as `/metrics`."""

from __future__ import annotations

from http.client import HTTPConnection, HTTPException

from petcd.client.endpoint import AddressError, Endpoint, split_host_port

TYPE_CHECKING = False  # importing typing would slow down every start of etcdctl
if TYPE_CHECKING:
    from petcd.client.tls import ClientTls

RESIDENT_MEMORY = "process_resident_memory_bytes"
TIMEOUT_S = 10.0


class MetricFault(Exception):
    """The metric could not be fetched or parsed. The message gives the reason."""


def resident_memory(endpoint: Endpoint, tls: ClientTls | None) -> float:
    """Return the resident memory of a member's process, in bytes. Raises MetricFault."""
    return metric(fetch(endpoint, tls, "/metrics"), RESIDENT_MEMORY)


def fetch(endpoint: Endpoint, tls: ClientTls | None, path: str) -> str:
    """Return the body of the member's response to `GET path`. Raises MetricFault."""
    try:
        host, port = split_host_port(endpoint.address)
        connection = HTTPConnection(host, int(port), timeout=TIMEOUT_S)
        try:
            if tls is not None:
                connection.connect()
                connection.sock = tls.wrap(connection.sock, endpoint)
                connection.sock.do_handshake()
            connection.request("GET", path)
            return connection.getresponse().read().decode("utf-8", "replace")
        finally:
            connection.close()
    except (OSError, HTTPException, AddressError, ValueError) as error:
        raise MetricFault(f"fetch error: {error}") from None


def metric(text: str, name: str) -> float:
    """Return the value of an unlabeled metric in Prometheus text format. Raises MetricFault."""
    for line in text.splitlines():
        found, _, value = line.partition(" ")
        if found == name:
            try:
                return float(value)
            except ValueError as error:
                raise MetricFault(f"parse error: {error}") from None
    raise MetricFault(f"could not find: {name}")
