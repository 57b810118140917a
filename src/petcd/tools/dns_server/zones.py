"""Parses the zones that the server is authoritative for: domain names and CIDR networks.

As in CoreDNS, a network denotes its reverse zone: 10.0.0.0/24 is 0.0.10.in-addr.arpa. Each label of
a reverse name covers 8 bits of an IPv4 address or 4 bits of an IPv6 address. A network whose prefix
length is not a multiple of that number needs several zones: 10.0.0.0/23 is 0.0.10.in-addr.arpa and
1.0.10.in-addr.arpa.
"""

import ipaddress

from dns.name import Name

from petcd.tools.dns_server.records import BadRecord, name_of


def zones_of(text: str) -> list[Name]:
    """Return the zones for a domain name or a network. Raises BadRecord."""
    is_classless_name = text.lower().rstrip(".").endswith(".in-addr.arpa")  # RFC 2317
    if "/" not in text or is_classless_name:
        return [domain_of(text)]
    try:
        network = ipaddress.ip_network(text, strict=False)
    except ValueError:
        raise BadRecord(
            f"{text!r} is neither a domain name nor a network such as 10.0.0.0/24"
        ) from None
    label_bits = 8 if network.version == 4 else 4
    host_labels = (network.max_prefixlen - network.prefixlen) // label_bits
    subnets = network.subnets(new_prefix=network.max_prefixlen - host_labels * label_bits)
    pointers = [name_of(each.network_address.reverse_pointer) for each in subnets]
    return [Name(pointer.labels[host_labels:]) for pointer in pointers]


def domain_of(text: str) -> Name:
    """Parse a domain name. Raises BadRecord if `text` is not a valid name, for example if it is an
    IP address or a URL, or includes a port."""
    labels = text.rstrip(".").split(".")
    if ":" in text or " " in text or "/" in labels[-1] or labels[-1].isdecimal():
        raise BadRecord(f"{text!r} is not a domain name such as example.org")
    return name_of(text)
