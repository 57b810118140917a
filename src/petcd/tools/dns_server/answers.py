"""Resolves a query to the records that answer it.

| query type | answer |
| --- | --- |
| A, AAAA, TXT | the values at or under the name; aliases among these records are followed |
| SRV, MX | one record for each host, with the addresses in the additional section |
| CNAME | the target, if the name is an alias |
| PTR | the target of the queried name itself; names under it are ignored |
| NS | at the zone apex: the hosts registered under `ns.dns.ZONE` |
| SOA | at the zone apex: the zone's SOA record |

If the queried name is an alias for exactly one other name, the answer contains the CNAME chain and
the records of the last name in the chain. If a CNAME points outside the served zones, its target is
not resolved, and the answer ends with that CNAME.

Whether a name is an alias does not depend on the query type, because a name with a CNAME record may
have no other records (RFC 2181, section 10.1). The one exception follows CoreDNS: SRV, MX and PTR
queries for a SkyDNS alias get records of those types, which no other name could provide. So does
a TXT query, if the alias has a text of its own.

An answer has all matching records, in key order. `ordering` and `encoding` choose those that one
response contains.
"""

import struct
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import Final, NamedTuple

from dns.name import Name
from dns.rcode import NOERROR, NXDOMAIN, REFUSED, Rcode
from dns.rdatatype import AAAA, CNAME, MX, NS, PTR, SOA, SRV, TXT, A, RdataType

from petcd.tools.dns_server.directory import Directory, Labels, labels_of
from petcd.tools.dns_server.records import Record, value_of, wire_of

CHAIN_MAX: Final = 100
"""The maximum length of a CNAME chain. CoreDNS follows at most ten aliases."""
SRV_WEIGHT_MAX: Final = 240 * 256
"""HAProxy divides SRV weights by 256. 240 has many divisors, so common ratios stay exact."""
APEX: Final = Name([b"apex", b"dns"])
SERVERS: Final = Name([b"ns", b"dns"])
MAILBOX: Final = Name([b"hostmaster"])
"""`APEX`, `SERVERS` and `MAILBOX` are names relative to a zone. `apex.dns.ZONE` holds the addresses
of the zone apex, `ns.dns.ZONE` holds the zone's name servers, and `hostmaster.ZONE` is the mailbox
in the zone's SOA record."""
PROTOCOLS: Final = (b"_tcp", b"_udp")
REVERSE_DOMAINS: Final = ((b"in-addr", b"arpa", b""), (b"ip6", b"arpa", b""))
REFRESH_S, RETRY_S, EXPIRE_S = 7200, 1800, 86400
"""The timers in the SOA record, with the values that CoreDNS uses. They have no effect: only
secondary name servers read them, and this server does not support zone transfers."""


class ResourceRecord(NamedTuple):
    """A record of a response. Its names are in wire format, without compression."""

    name: bytes
    kind: RdataType
    ttl_s: int
    data: bytes = b""
    target: bytes = b""
    """The name that follows `data` in a CNAME, MX, NS, PTR or SRV record."""


Addresses = Callable[[bytes], Sequence[ResourceRecord]]


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of resolving a query: the response code, the records for each section of the DNS
    response, and the authoritative answer (AA) flag."""

    rcode: Rcode = NOERROR
    chain: Sequence[ResourceRecord] = ()
    """The CNAME records that lead to the name of `records`."""
    records: Sequence[ResourceRecord] = ()
    """One RRset. Several CNAME records are alternatives, because a name can have only one."""
    zone: Sequence[ResourceRecord] = ()
    """The zone's SOA record, which is included only if the answer section is empty. Resolvers use
    the SOA record to decide how long to cache the negative response."""
    addresses: Addresses = lambda target: ()
    """Returns the additional records for the target of one of `records`."""
    is_authoritative: bool = True

    @property
    def count(self) -> int:
        """How many of `records` a complete response has."""
        return 1 if self.records and self.records[0].kind == CNAME else len(self.records)


@dataclass(slots=True)
class Values:
    """Collects a resource record set (RRset), which has one TTL and no duplicates."""

    kind: RdataType
    ttl_s: int = 2**31 - 1
    values: dict[tuple[bytes, bytes], bytes] = field(default_factory=dict)

    def add(self, ttl_s: int, data: bytes = b"", target: bytes = b"") -> None:
        self.values.setdefault((data, target.lower()), target)
        self.ttl_s = min(self.ttl_s, ttl_s)

    def named(self, name: bytes) -> list[ResourceRecord]:
        """Return the values as records of `name`."""
        return [
            ResourceRecord(name, self.kind, self.ttl_s, data, target)
            for (data, _), target in self.values.items()
        ]


class Answers:
    """Resolves queries against a `Directory`.

    `zones` maps each served zone to its negative caching TTL in seconds. `domain` is the DNS domain
    that contains the names of registered services. In that domain, a service such as `web` can also
    be queried by its RFC 2782 name, `_web._tcp`.
    """

    def __init__(self, directory: Directory, zones: Mapping[Name, int], domain: Name) -> None:
        self.directory = directory
        self._zones = {labels_of(zone): (zone, ttl_s) for zone, ttl_s in zones.items()}
        self._domain = labels_of(domain)

    def answer(self, name: Name, kind: RdataType) -> Answer:
        """Resolve one query. The answer is valid until `directory.changes` increases."""
        zone = self._zone_of(name)
        if zone is None:
            pointers = self._exactly(name, PTR) if kind == PTR else []
            return Answer(records=pointers) if pointers else Answer(REFUSED, is_authoritative=False)
        if kind in (A, AAAA, TXT):
            answer = self._followed(self._start(name, kind), name, kind)
        elif kind == CNAME or (name != zone and self._is_registered_alias(name)):
            answer = Answer(records=_cnames(name, self._aliases(name, self._find(name) or [])))
        elif kind in (SRV, MX):
            answer = self._hosts(name, kind)
        elif kind == PTR:
            answer = Answer(records=self._exactly(name, kind))
        elif kind == NS and name == zone:
            answer = self._name_servers(zone)
        else:
            answer = Answer(records=self._soa(zone) if kind == SOA and name == zone else [])
        if answer.records:
            return answer
        is_there = name == zone or self._find(name) is not None or self._is_protocol(name)
        return Answer(NOERROR if is_there else NXDOMAIN, zone=self._soa(zone))

    # -- names -------------------------------------------------------------------------------------

    def _zone_of(self, name: Name) -> Name | None:
        labels = labels_of(name)
        for first in range(len(labels)):
            if found := self._zones.get(labels[first:]):
                return found[0]
        return None

    def _soa(self, zone: Name) -> list[ResourceRecord]:
        ttl_s = self._zones[labels_of(zone)][1]
        serial = self.directory.revision % 2**32
        names, times = (SERVERS + zone, MAILBOX + zone), (REFRESH_S, RETRY_S, EXPIRE_S, ttl_s)
        data = value_of(SOA, *names, serial, *times).to_digestable()
        return [ResourceRecord(wire_of(zone), SOA, ttl_s, data)]

    def _find(self, name: Name) -> list[Record] | None:
        found = self.directory.find(name)
        labels = name.labels
        if found is None and len(labels) > 2 and len(labels[0]) > 1 and labels[0][:1] == b"_":
            is_service = labels[1].lower() in PROTOCOLS
            if is_service and labels_of(name)[-len(self._domain) :] == self._domain:
                return self.directory.find(Name([labels[0][1:], *labels[2:]]))
        return found

    def _is_protocol(self, name: Name) -> bool:
        """Return whether `name` is an empty non-terminal such as `_tcp.services.petcd.local`.

        Such a name must not get NXDOMAIN: a resolver that queries label by label (QNAME
        minimization) would conclude that nothing under it exists.
        """
        is_below = labels_of(name)[1:][-len(self._domain) :] == self._domain
        is_one = is_below and name.labels[0].lower() in PROTOCOLS
        return is_one and self._find(name.parent()) is not None

    def _start(self, name: Name, kind: RdataType) -> list[Record]:
        """Return the initial records for resolving an A, AAAA or TXT query for `name`, before any
        alias is followed.

        These are normally the records that the directory holds for `name`. For an A or AAAA query
        at a zone apex, they are the records of `apex.dns.ZONE` instead, if that name exists.
        """
        if kind != TXT and labels_of(name) in self._zones:
            found = self.directory.find(APEX + name)
            if found is not None:
                return found
        return self._find(name) or []

    def _aliases(self, name: Name, found: list[Record]) -> list[Record]:
        """Return the records in `found` that make `name` an alias, or [] if it is not an alias.

        A name that has an address is not an alias. Neither is a name that exists for other records:
        a zone apex, a reverse name, or an RFC 2782 name such as `_web._tcp`. Of several hosts,
        those in the served zones are replaced with their addresses.
        """
        labels = labels_of(name)
        if labels in self._zones or labels[-3:] in REVERSE_DOMAINS or labels[1] in PROTOCOLS:
            return []
        if any(each.has_address for each in found):
            return []
        hosts = [each for each in found if each.host is not None]
        if len(hosts) == 1:
            return hosts
        if any(self._values(hosts, kind, {labels}).values for kind in (A, AAAA)):
            return []
        return [each for each in hosts if each.host and self._zone_of(each.host) is None]

    def _is_registered_alias(self, name: Name) -> bool:
        if labels_of(name)[-len(self._domain) :] != self._domain:
            return False
        return any(each.is_registered for each in self._aliases(name, self._find(name) or []))

    # -- records by query type ---------------------------------------------------------------------

    def _followed(self, found: list[Record], name: Name, kind: RdataType) -> Answer:
        """Follow the aliases of `name` to the last name in the chain, and return that name's
        records of type `kind`. The caller passes the records of `name` in `found`."""
        chain: list[ResourceRecord] = []
        seen = {labels_of(name)}
        while aliases := self._aliases(name, found):
            texts = [each for each in found if each.value is not None]  # An alias has no address.
            if kind == TXT and texts and not aliases[0].is_registered:
                found = texts
                break
            host = aliases[0].host
            if host is None or self._zone_of(host) is None:  # The client's resolver follows it.
                return Answer(chain=chain, records=_cnames(name, aliases))
            if labels_of(host) in seen or len(seen) > CHAIN_MAX:
                return Answer()
            chain += _cnames(name, aliases)
            seen.add(labels_of(host))
            name, found = host, self._find(host) or []
        records = self._values(found, kind, seen).named(wire_of(name))
        return Answer(chain=chain, records=records) if records else Answer()

    def _values(self, found: list[Record], kind: RdataType, seen: set[Labels]) -> Values:
        """Collect the values of type `kind` from the records in `found`.

        Aliases that point to a name in a served zone are followed recursively. `seen` holds the
        names already visited, which are skipped.
        """
        values, left = Values(kind), [found]
        while left:
            for record in left.pop():
                if record.value is not None and record.value.rdtype == kind:
                    values.add(record.ttl_s, record.data)
                elif record.host is not None:
                    labels = labels_of(record.host)
                    if labels not in seen and self._zone_of(record.host) is not None:
                        seen.add(labels)
                        left.append(self._find(record.host) or [])
        return values

    def _hosts(self, name: Name, kind: RdataType) -> Answer:
        """Return the SRV or MX records of `name`, and the addresses of their targets."""
        found = [each for each in self._find(name) or [] if each.has_address or each.host]
        weights = _weights(found)
        wanted = [each for each in found if (each.port >= 0 if kind == SRV else each.is_mail)]
        values, targets = Values(kind), _targets(wanted)
        for each, target in targets.items():
            data = struct.pack("!H", each.priority)
            if kind == SRV:
                data += struct.pack("!HH", weights[each], each.port)
            values.add(each.ttl_s, data, target)
        return Answer(records=values.named(wire_of(name)), addresses=self._addresses(targets))

    def _addresses(self, targets: Mapping[Record, bytes]) -> Addresses:
        """Return a function that resolves a target when a response first has space for it."""
        records: dict[bytes, list[Record]] = {}
        for record, target in targets.items():
            records.setdefault(target.lower(), []).append(record)

        @cache
        def addresses(target: bytes) -> list[ResourceRecord]:
            own = records[target.lower()]
            if known := [each for each in own if each.has_address]:
                values = [self._values(known, kind, set()) for kind in (A, AAAA)]
                return [record for each in values for record in each.named(target)]
            found: list[ResourceRecord] = []
            if self._zone_of(host := own[0].target) is not None:
                for kind in (A, AAAA):
                    answer = self._followed(self._find(host) or [], host, kind)
                    found += [*answer.chain, *answer.records[: answer.count]]
            return list(dict.fromkeys(found))

        return addresses

    def _exactly(self, name: Name, kind: RdataType) -> list[ResourceRecord]:
        values = Values(kind)
        for record in self.directory.exactly(name):
            if record.host is not None:
                values.add(record.ttl_s, target=wire_of(record.host))
        return values.named(wire_of(name))

    def _name_servers(self, zone: Name) -> Answer:
        found = self.directory.find(SERVERS + zone) or []
        servers, targets = Values(NS), _targets([each for each in found if each.has_address])
        for each, target in targets.items():
            servers.add(each.ttl_s, target=target)
        return Answer(records=servers.named(wire_of(zone)), addresses=self._addresses(targets))


def _targets(records: Iterable[Record]) -> dict[Record, bytes]:
    """Return the target name of each record.

    Registered instances that share an IP address get names that include their ports, because
    HAProxy gives the address of a name to only one server.
    """
    targets = {each: each.target_wire for each in records}
    users = Counter(targets.values())
    for each, target in targets.items():
        if users[target] > 1 and each.is_registered and each.has_address:
            targets[each] = each.name_wire
    return targets


def _weights(records: Iterable[Record]) -> dict[Record, int]:
    """Return the SRV weight of each record.

    As in CoreDNS, this is a percentage of the total weight of the record's priority. Percentages
    cannot express a share below 1%, and HAProxy treats all of them as equal. Unequal weights are
    therefore scaled to `SRV_WEIGHT_MAX` if a share is that small, and for registered services.
    """
    groups: dict[int, list[Record]] = {}
    for each in records:
        groups.setdefault(each.priority, []).append(each)
    found: dict[Record, int] = {}
    for group in groups.values():
        weights = [each.weight for each in group]
        least, most, total = min(weights), max(weights), sum(weights)
        if least == most:
            found |= dict.fromkeys(group, max(1, 100 // len(group)))
        elif any(each.is_registered for each in group) or 100 * least < total:
            for each in group:
                scaled = round(SRV_WEIGHT_MAX * each.weight / most)
                found[each] = max(1, scaled) if each.weight else 0
        else:
            found |= {each: int(100 * each.weight // total) for each in group}
    return found


def _cnames(name: Name, aliases: Iterable[Record]) -> list[ResourceRecord]:
    """Return the CNAME records of `name`, of which a response contains one."""
    values = Values(CNAME)
    for each in aliases:
        if each.host is not None:
            values.add(each.ttl_s, target=wire_of(each.host))
    return values.named(wire_of(name))
