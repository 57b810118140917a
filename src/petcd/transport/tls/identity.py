"""Who a verified certificate belongs to, and which hosts it is valid for.

Host names match as in Go's `Certificate.VerifyHostname`:

* Only subject alternative names count, never the common name.
* An IP address matches only an IP address entry, and is compared by value.
* Case and one trailing dot in the host are ignored.
* `*` matches exactly one label, and only as the whole leftmost label. Unlike in OpenSSL, `*.etcd`
  is a valid pattern.
* A host or pattern that is not a well-formed name must match literally.
"""

import ipaddress
import re
from typing import NamedTuple

IpAddress = ipaddress.IPv4Address | ipaddress.IPv6Address

_LABEL = "[a-z0-9_][a-z0-9_-]*"
_HOST = re.compile(rf"{_LABEL}(\.{_LABEL})*\.?")
_PATTERN = re.compile(rf"(\*\.)?{_LABEL}(\.{_LABEL})*")


class Identity(NamedTuple):
    """The names in a certificate."""

    common_name: str = ""
    """The common name (CN) in the subject, or empty. If the subject has several, the last one is
    used, as in Go."""
    dns_names: tuple[str, ...] = ()
    ip_addresses: tuple[IpAddress, ...] = ()

    def is_valid_for(self, host: str) -> bool:
        """Whether the certificate is valid for a host name or IP address."""
        address = _parse_address(host)
        if address is not None:
            return address in map(unmapped, self.ip_addresses)
        return host.isascii() and any(_matches(name, host.lower()) for name in self.dns_names)


def _matches(name: str, host: str) -> bool:
    pattern = name.lower()
    if not (_HOST.fullmatch(host) and _PATTERN.fullmatch(pattern)):
        return pattern == host and host not in ("", ".")
    host = host.removesuffix(".")
    if pattern.startswith("*."):
        return pattern[2:] == host.partition(".")[2]
    return pattern == host


def _parse_address(host: str) -> IpAddress | None:
    bare = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    try:
        return unmapped(ipaddress.ip_address(bare.partition("%")[0]))
    except ValueError:
        return None


def unmapped(address: IpAddress) -> IpAddress:
    """Convert an IPv4-mapped IPv6 address to IPv4, so that `::ffff:10.0.0.1` equals `10.0.0.1`."""
    return (address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None) or address
