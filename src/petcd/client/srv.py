"""Discovers members and endpoints through DNS SRV records.

| Record | Provides |
| --- | --- |
| `_etcd-server-ssl._tcp.DOMAIN`, `_etcd-server._tcp.DOMAIN` | peer URLs, https and http |
| `_etcd-client-ssl._tcp.DOMAIN`, `_etcd-client._tcp.DOMAIN` | client URLs, https and http |

An optional service name is appended to the first label, as in `_etcd-server-ssl-NAME`. Lookups are
blocking calls. They use the system's resolver unless a name server is given. A short domain name is
completed from the search list in resolv.conf. Source: RFC 2782 and etcd's record names.
"""

import random
from collections.abc import Callable, Sequence
from typing import NamedTuple

from petcd.client.endpoint import Endpoint, parse_endpoint

LOOKUP_TIMEOUT_S = 10.0
"""Time limit for one lookup, including all name servers and retries."""

SERVERS = "etcd-server"
CLIENTS = "etcd-client"


class Target(NamedTuple):
    """One SRV record. `host` has no trailing dot."""

    host: str
    port: int
    priority: int
    weight: int


class LookupFailed(Exception):
    """The lookup failed or returned no records. The message has the format of Go's DNS errors."""


Lookup = Callable[[str, str], list[Target]]
"""A function that takes `(service, domain)` and returns the SRV records of `_service._tcp.domain`.
It raises LookupFailed."""


def service_of(service: str, name: str, scheme: str) -> str:
    """Build the service label of an SRV record, such as `etcd-server-ssl-NAME`.

    The label is `service`, followed by `-ssl` if `scheme` is https, and by `-NAME` if `name` is not
    empty.
    """
    if scheme == "https":
        service += "-ssl"
    return f"{service}-{name}" if name else service


def resolver(address: tuple[str, int] | None = None, timeout_s: float = LOOKUP_TIMEOUT_S) -> Lookup:
    """Return a `Lookup` that uses the system's name servers, or the name server at `address`."""
    import dns.exception  # Imported lazily: slow to import and rarely needed.
    import dns.rdatatype
    import dns.resolver

    def lookup(service: str, domain: str) -> list[Target]:
        asked = f"_{service}._tcp.{domain}"
        try:
            through = dns.resolver.Resolver(configure=address is None)
            if address is not None:
                through.nameservers = [address[0]]
                through.port = address[1]
            answer = through.resolve(asked, dns.rdatatype.SRV, lifetime=timeout_s, search=True)
        except dns.resolver.NXDOMAIN, dns.resolver.NoAnswer:
            raise LookupFailed(f"lookup {asked}: no such host") from None
        except dns.exception.DNSException as error:
            raise LookupFailed(f"lookup {asked}: {' '.join(str(error).split())}") from None
        targets = [
            Target(str(record.target).rstrip("."), record.port, record.priority, record.weight)
            for record in answer
        ]
        return in_order(targets, random.random)

    return lookup


def in_order(targets: Sequence[Target], draw: Callable[[], float]) -> list[Target]:
    """Sort targets by priority, lowest number first (RFC 2782).

    Targets of equal priority are shuffled, and a target with a higher weight is more likely to come
    first. `draw` returns a random number between 0 and 1.
    """
    weighted = [
        (each.priority, -(draw() ** (1 / each.weight)) if each.weight else draw(), each)
        for each in targets
    ]
    return [each for _, _, each in sorted(weighted, key=lambda entry: entry[:2])]


def client_endpoints(lookup: Lookup, domain: str, name: str) -> list[tuple[str, Target]]:
    """Return a domain's (client URL, SRV record) pairs, with the https URLs first.

    `name` is the optional service name, as in `_etcd-client-NAME`. If both the https lookup and the
    http lookup fail, raises LookupFailed with both error messages.
    """
    found: list[tuple[str, Target]] = []
    faults: list[str] = []
    for scheme in ("https", "http"):
        try:
            targets = lookup(service_of(CLIENTS, name, scheme), domain)
        except LookupFailed as error:
            faults.append(str(error))
            continue
        found += [(f"{scheme}://{join_host_port(each.host, each.port)}", each) for each in targets]
    if len(faults) == 2:
        raise LookupFailed(f"dns lookup errors: {faults[0]} and {faults[1]}")
    return found


def discover_endpoints(
    domain: str, name: str, insecure: bool, warn: Callable[[str], None]
) -> list[str]:
    """Return a domain's client URLs for etcdctl. Raises LookupFailed.

    Unless `insecure` is set, http URLs are skipped and reported through `warn`.
    """
    urls = [url for url, _ in client_endpoints(resolver(), domain, name)]
    if insecure:
        return urls
    for url in urls:
        if url.startswith("http://"):
            warn(f'ignoring discovered insecure endpoint "{url}"')
    return [url for url in urls if not url.startswith("http://")]


def endpoints_of_domain(domain: str, *, only_tls: bool, timeout_s: float) -> list[Endpoint]:
    """Return a domain's TLS endpoints or, if it has none, its plaintext endpoints.

    Raises OSError if the lookup fails, or if `only_tls` is set and there are no TLS endpoints.
    """
    # There are two lookups (https and http), so each gets half of the timeout.
    lookup = resolver(timeout_s=timeout_s / 2)
    try:
        found = [parse_endpoint(url) for url, _ in client_endpoints(lookup, domain, "")]
    except LookupFailed as error:
        raise OSError(str(error)) from None
    safe = [endpoint for endpoint in found if endpoint.tls]
    if only_tls and not safe:
        raise OSError(f"the SRV records of {domain} list no TLS endpoint")
    return safe or found


def join_host_port(host: str, port: int) -> str:
    """Return `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
