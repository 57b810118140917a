"""Converts keys to DNS records.

| key | value | name |
| --- | --- | --- |
| `services/web/10.0.0.7:80` | `{"Addr": "10.0.0.7:80"}` | `10-0-0-7.web.services.petcd.local` |
| `/skydns/local/skydns/web/a` | `{"host": "10.0.0.7", "port": 80}` | `a.web.skydns.local` |

A query for `web.services.petcd.local` returns all records under that name; `directory` does the
lookup. An instance with an IP address is stored one level lower, under its port: `80.10-0-0-7.web`.
"""

import ipaddress
import json
import re
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final

import dns.exception
import dns.name
import dns.rdata
import dns.reversename
from dns.name import Name
from dns.rdata import Rdata
from dns.rdataclass import IN
from dns.rdatatype import AAAA, TXT, A, RdataType

from petcd.base.go_text.numbers import is_digits
from petcd.base.go_text.strings import fold_name
from petcd.client.blocking.recipes.balancer import weight_of
from petcd.client.blocking.recipes.registry import services_of
from petcd.client.endpoint import AddressError, parse_endpoint, split_host_port
from petcd.client.results import KeyValue

PORTS: Final = {"http": 80, "https": 443}
PRIORITY: Final = 10
WEIGHT: Final = 100
TTL_S: Final = 300
TTL_WITH_LEASE_S: Final = 30
"""The maximum DNS TTL for the record of a SkyDNS key that has a lease. It is short because the
lease can expire at any time."""
LABEL_BYTES_MAX: Final = 63
STRING_BYTES_MAX: Final = 255
"""The limit for one string of a TXT record. Longer text is split into several strings."""
TEXT_BYTES_MAX: Final = 60_000
"""The limit for all strings of a TXT record together, so that they fit into a response."""
HOST_LABEL: Final = re.compile(rb"[A-Za-z0-9_-]+")
NUMERIC_HOST: Final = re.compile(r"[0-9]+(\.[0-9]+)+\.?|[0-9]{1,10}")
"""A mistyped IPv4 address, or only a port. A longer number can be the ID of a container."""

CLASS_OF: Final[Callable[..., Any]] = dns.rdata.get_rdata_class


class BadRecord(ValueError):
    """A key, value or name cannot be converted to a DNS record. The message gives the reason."""


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class Record:
    """A DNS record derived from a key.

    It has either a `value` (an address or text) or a `host` (an alias for another name). `target`
    is the host name used in SRV and MX records.
    """

    key: str
    name: Name
    value: Rdata | None = None
    host: Name | None = None
    target: Name
    port: int = 0
    priority: int = PRIORITY
    weight: float = WEIGHT
    ttl_s: int = TTL_S
    group: str = ""
    is_mail: bool = False
    is_registered: bool = False
    """Whether the key belongs to the service registry instead of the SkyDNS layout."""
    hidden_levels: range = range(0)
    """The label counts of the parent domains that do not resolve to this record. For the service
    `web/admin`, this is the count of the name `web.ZONE`, which belongs to another service."""
    warnings: Sequence[str] = ()
    """Describes the parts of the key's value that are not served."""
    data: bytes = field(init=False)
    name_wire: bytes = field(init=False)
    target_wire: bytes = field(init=False)
    """`value`, `name` and `target` in wire format. They are encoded once, because a query for a
    whole zone reads every record after each change of a key."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "data", b"" if self.value is None else self.value.to_digestable())
        object.__setattr__(self, "name_wire", wire_of(self.name))
        object.__setattr__(self, "target_wire", wire_of(self.target))

    @property
    def has_address(self) -> bool:
        """Whether the value is an A or AAAA record."""
        return self.value is not None and self.value.rdtype in (A, AAAA)


def wire_of(name: Name) -> bytes:
    """Return an absolute name in wire format."""
    return name.to_wire() or b""


def name_of(text: str) -> Name:
    """Parse a fully qualified name, with or without the trailing dot. Raises BadRecord."""
    try:
        return dns.name.from_text(text)
    except (dns.exception.DNSException, ValueError) as error:
        raise BadRecord(
            f"{text!r} is not a valid DNS name: {' '.join(str(error).split())}"
        ) from None


def value_of(kind: RdataType, *fields: object) -> Rdata:
    """Build the record data of type `kind` from its fields."""
    value: Rdata = CLASS_OF(IN, kind)(IN, kind, *fields)
    return value


def address_of(text: str) -> Rdata | None:
    """Return the A or AAAA data for an IP address, or None if `text` is not an address."""
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    if isinstance(address, ipaddress.IPv6Address):
        if address.scope_id is not None:
            return None
        if address.ipv4_mapped is None:
            return value_of(AAAA, str(address))
        address = address.ipv4_mapped
    return value_of(A, str(address))


def text_of(*strings: str) -> Rdata:
    """Return the TXT data for the strings. Raises BadRecord if they are too long."""
    raw = [string.encode("utf-8", "surrogatepass") for string in strings]
    if sum(len(string) + 1 for string in raw) > TEXT_BYTES_MAX:
        raise BadRecord(f"the text is longer than {TEXT_BYTES_MAX} bytes")
    size = STRING_BYTES_MAX
    return value_of(TXT, [s[at : at + size] for s in raw for at in range(0, len(s) or 1, size)])


# -- services of the registry ----------------------------------------------------------------------


def of_service(prefix: str, domain: Name, ttl_s: int, pair: KeyValue[Any]) -> list[Record]:
    """Convert the key-value pair of a registered service to DNS records. Raises BadRecord.

    A service with an IP address gets an A or AAAA record and a PTR record. A service with a host
    name gets an alias for that name. A service with metadata also gets a TXT record, unless the
    metadata exceeds `TEXT_BYTES_MAX`.
    """
    found = services_of(prefix, "", [pair])
    if not found:
        raise BadRecord("the key or value is not in the format that `petcd register` writes")
    service = found[0]
    host, port = _host_and_port(service.address)
    address = address_of(host)
    if address is None:
        _check_host_name(host)
    place = host.replace(":", "-").replace(".", "-").strip("-")[:LABEL_BYTES_MAX] or "0"
    if "." in service.name:
        raise BadRecord(
            f"{service.name!r} contains a dot, so it would be a subdomain of another service"
        )
    path = ".".join([place, *reversed(service.name.split("/"))])
    own = name = name_of(f"{path}.{domain}")
    if address is not None:
        with suppress(BadRecord):  # A name close to the length limit has no space for the port.
            own = name_of(f"{port}.{path}.{domain}")
    make = partial(
        Record,
        key=pair.key,
        name=own,
        port=port,
        ttl_s=ttl_s,
        group=service.name,  # so that `*.web` does not mix the services `web` and `web/admin`
        hidden_levels=range(len(domain) + 1, len(name) - 1),
    )
    texts, warnings = [], []
    if service.metadata:
        shown = [f"{key}={_shown(value)}" for key, value in service.metadata.items()]
        try:
            texts.append(make(value=text_of(*shown), target=name))
        except BadRecord as error:
            warnings.append(f"has no TXT record: {error}")
    weight = weight_of(service)
    if weight is None:
        warnings.append("counts as weight 0: its weight is not a non-negative number")
    instance = partial(make, weight=WEIGHT * (weight or 0), is_registered=True, warnings=warnings)
    if address is None:
        to = name_of(host)
        return [instance(host=to, target=to), *texts]
    back = dns.reversename.from_address(address.to_text())
    pointer = Record(key=pair.key, name=back, host=name, target=name, ttl_s=ttl_s)
    return [instance(value=address, target=name), pointer, *texts]


def _host_and_port(address: str) -> tuple[str, int]:
    """Parse `HOST:PORT`, a host or a URL. The port is 0 if unknown. Raises BadRecord."""
    endpoint = parse_endpoint(address)
    if endpoint.network != "tcp" or not endpoint.address:
        raise BadRecord(f"{address!r} is not a TCP address")
    if address_of(endpoint.address.strip("[]")):
        host, port = endpoint.address.strip("[]"), ""
    else:
        try:
            host, port = split_host_port(endpoint.address)
        except AddressError:
            host, port = endpoint.address, ""
    if not host:
        raise BadRecord(f"{address!r} has no host")
    if not port:
        return host, PORTS.get(address.partition("://")[0], 0)
    if not (is_digits(port) and int(port) <= 65535):
        raise BadRecord(f"{port!r} in {address!r} is not a port")
    return host, int(port)


def _check_host_name(host: str) -> None:
    """Raise BadRecord unless `host` can be a host name. Non-ASCII names are checked as punycode."""
    labels = name_of(host).labels[:-1]
    if not labels or NUMERIC_HOST.fullmatch(host) or not all(map(HOST_LABEL.fullmatch, labels)):
        raise BadRecord(
            f"{host!r} is neither an IP address nor a host name; "
            "register HOST:PORT, or an http or https URL"
        )


def _shown(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, separators=(",", ":"))


# -- SkyDNS' layout --------------------------------------------------------------------------------


def of_skydns(prefix: str, pair: KeyValue[Any]) -> list[Record]:
    """Convert a key in the SkyDNS layout to the records of its host and its text. Raises BadRecord.

    Their name is the key's path in reverse: `PREFIX/local/skydns/web` becomes
    web.skydns.local.
    """
    path = [part for part in pair.key.removeprefix(prefix).split("/") if part]
    if not path:
        raise BadRecord("the key has no name after the prefix")
    labels = ".".join(reversed(path)).split(".")
    name = name_of(".".join([_shortened(label) for label in labels]))
    fields = _fields(pair.raw_value)
    host, text = _string(fields, "host"), _string(fields, "text")
    ttl_s = _number(fields, "ttl", 2**31 - 1) or TTL_S
    value = address_of(host)
    to = name_of(host) if host and value is None else None
    stripped = _number(fields, "targetstrip", 127)
    record = Record(
        key=pair.key,
        name=name,
        value=value,
        host=to,
        target=_without(to or name, stripped),
        port=_number(fields, "port", 65535, least=-1),
        priority=_number(fields, "priority", 65535) or PRIORITY,
        weight=_number(fields, "weight", 65535) or WEIGHT,
        ttl_s=min(ttl_s, TTL_WITH_LEASE_S) if pair.lease else ttl_s,
        group=_string(fields, "group"),
        is_mail=fields.get("mail") is True,
    )
    if not text:
        return [record]
    text_record = replace(record, value=text_of(text), host=None)
    return [record, text_record] if host else [text_record]


def _shortened(label: str) -> str:
    """Shorten a key segment that is too long for a DNS label, such as a 64-digit container ID.

    A checksum of the whole segment keeps the names of different keys distinct.
    """
    if len(label) <= LABEL_BYTES_MAX:
        return label
    suffix = f"-{zlib.crc32(label.encode('utf-8', 'surrogatepass')):08x}"
    return label[: LABEL_BYTES_MAX - len(suffix)] + suffix


def _fields(value: bytes) -> dict[str, Any]:
    """Parse a JSON object and lowercase its field names, because Go programs such as CoreDNS match
    JSON field names case-insensitively."""
    try:
        fields = json.loads(value)
    except ValueError, RecursionError:
        fields = None
    if not isinstance(fields, dict):
        raise BadRecord('the value is not a JSON object such as {"host": "10.0.0.7", "port": 80}')
    return {fold_name(name): field for name, field in fields.items()}


def _string(fields: dict[str, Any], name: str) -> str:
    value = fields.get(name)
    if value is None:
        return ""
    if not isinstance(value, str):
        raise BadRecord(f"{name} is not a string")
    return value


def _number(fields: dict[str, Any], name: str, most: int, least: int = 0) -> int:
    value = fields.get(name)
    if value is None:
        return 0
    if not isinstance(value, int) or isinstance(value, bool) or not least <= value <= most:
        raise BadRecord(f"{name} is not a number from {least} to {most}")
    return value


def _without(name: Name, labels: int) -> Name:
    """Remove the first `labels` labels from `name`, as SkyDNS's `targetstrip` field requests.
    Return `name` unchanged if no label would remain."""
    return Name(name.labels[labels:]) if labels < len(name.labels) - 1 else name
