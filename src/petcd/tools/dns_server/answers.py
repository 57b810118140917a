"""Resolves a query to the records that answer it.

| query type | answer |
| --- | --- |
| A, AAAA, TXT | the values at or under the name; aliases among these records are followed |
| SRV, MX | one record for each host, with the addresses in the additional section |
| CNAME, PTR | the target of the queried name itself; names under it are ignored |
| NS | at the zone apex: the hosts registered under `ns.dns.ZONE` |
| SOA | at the zone apex: the zone's SOA record |

If the queried name is an alias for exactly one other name, the answer contains the CNAME chain and
the records of the last name in the chain. If a CNAME points outside the served zones, its target is
not resolved, and the answer ends with that CNAME.

The `rotation` argument of the functions here is the number of positions by which they rotate the
list of records, for round-robin load balancing.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import dns.rrset
from dns.name import Name
from dns.rcode import NOERROR, NXDOMAIN, REFUSED, Rcode
from dns.rdata import Rdata
from dns.rdatatype import AAAA, CNAME, MX, NS, PTR, SOA, SRV, TXT, A, RdataType
from dns.rrset import RRset

from petcd.tools.dns_server.directory import Directory, Labels, labels_of
from petcd.tools.dns_server.records import Record, value_of

NAMES_MAX: Final = 100
"""The maximum number of names visited while following aliases for one query. For comparison,
CoreDNS follows a chain of at most ten aliases."""
APEX: Final = Name([b"apex", b"dns"])
SERVERS: Final = Name([b"ns", b"dns"])
MAILBOX: Final = Name([b"hostmaster"])
"""`APEX`, `SERVERS` and `MAILBOX` are names relative to a zone. `apex.dns.ZONE` holds the addresses
of the zone apex, `ns.dns.ZONE` holds the zone's name servers, and `hostmaster.ZONE` is the mailbox
in the zone's SOA record."""
PROTOCOLS: Final = (b"_tcp", b"_udp")
REFRESH_S, RETRY_S, EXPIRE_S = 7200, 1800, 86400
"""The timers in the SOA record, with the values that CoreDNS uses. They have no effect: only
secondary name servers read them, and this server does not support zone transfers."""


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of resolving a query: the response code, the records for each section of the DNS
    response, and the authoritative answer (AA) flag."""

    rcode: Rcode = NOERROR
    records: Sequence[RRset] = ()
    zone: Sequence[RRset] = ()
    """The zone's SOA record, which is included only if the answer section is empty. Resolvers use
    the SOA record to decide how long to cache the negative response."""
    additional: Sequence[RRset] = ()
    is_authoritative: bool = True


@dataclass(slots=True)
class Values:
    """Collects the DNS records of one name and type into a resource record set (RRset), which drops
    duplicates."""

    ttl_s: int = 2**31 - 1
    values: list[Rdata] = field(default_factory=list)

    def add(self, value: Rdata, ttl_s: int) -> None:
        self.values.append(value)
        self.ttl_s = min(self.ttl_s, ttl_s)

    def named(self, name: Name, rotation: int = 0) -> list[RRset]:
        """Return the values, rotated by `rotation`, as one RRset for `name`. Return [] if there are
        none."""
        values = self.values
        if not values:
            return []
        first = rotation % len(values)
        return [dns.rrset.from_rdata_list(name, self.ttl_s, values[first:] + values[:first])]


class Answers:
    """Resolves queries against a `Directory`.

    `zones` maps each served zone to its negative caching TTL in seconds. `domain` is the DNS domain
    that contains the names of registered services. In that domain, a service such as `web` can also
    be queried by its RFC 2782 name, `_web._tcp`.
    """

    def __init__(self, directory: Directory, zones: Mapping[Name, int], domain: Name) -> None:
        self._directory = directory
        self._zones = {labels_of(zone): (zone, ttl_s) for zone, ttl_s in zones.items()}
        self._domain = labels_of(domain)

    @property
    def changes(self) -> int:
        """The number of updates to the directory so far. A cached response is valid only while this
        number stays the same."""
        return self._directory.changes

    def answer(self, name: Name, kind: RdataType, *, rotation: int, records_max: int) -> Answer:
        """Resolve one query.

        `records_max` is the most records that can fit into the response, so no more SRV or MX
        records than that are built.
        """
        zone = self._zone_of(name)
        if zone is None:
            pointers = self._exactly(name, PTR) if kind == PTR else []
            return Answer(records=pointers) if pointers else Answer(REFUSED, is_authoritative=False)
        additional: list[RRset] = []
        if kind in (A, AAAA, TXT):
            records = self._followed(self._start(name, kind), name, kind, rotation)
        elif kind in (SRV, MX):
            records, additional = self._hosts(name, kind, rotation, records_max)
        elif kind in (CNAME, PTR):
            records = self._exactly(name, kind)
        elif kind == NS and name == zone:
            records, additional = self._name_servers(zone)
        else:
            records = self._soa(zone) if kind == SOA and name == zone else []
        if records:
            return Answer(records=records, additional=additional)
        is_there = name == zone or self._find(name) is not None or self._is_protocol(name)
        return Answer(NOERROR if is_there else NXDOMAIN, zone=self._soa(zone))

    # -- names -------------------------------------------------------------------------------------

    def _zone_of(self, name: Name) -> Name | None:
        labels = labels_of(name)
        for first in range(len(labels)):
            if found := self._zones.get(labels[first:]):
                return found[0]
        return None

    def _soa(self, zone: Name) -> list[RRset]:
        ttl_s = self._zones[labels_of(zone)][1]
        serial = self._directory.revision % 2**32
        names, times = (SERVERS + zone, MAILBOX + zone), (REFRESH_S, RETRY_S, EXPIRE_S, ttl_s)
        return [dns.rrset.from_rdata(zone, ttl_s, value_of(SOA, *names, serial, *times))]

    def _find(self, name: Name) -> list[Record] | None:
        found = self._directory.find(name)
        labels = name.labels
        if found is None and len(labels) > 2 and len(labels[0]) > 1 and labels[0][:1] == b"_":
            is_service = labels[1].lower() in PROTOCOLS
            if is_service and labels_of(name)[-len(self._domain) :] == self._domain:
                return self._directory.find(Name([labels[0][1:], *labels[2:]]))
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
            found = self._directory.find(APEX + name)
            if found is not None:
                return found
        return self._find(name) or []

    # -- records by query type ---------------------------------------------------------------------

    def _followed(
        self, found: list[Record], name: Name, kind: RdataType, rotation: int
    ) -> list[RRset]:
        """Follow the aliases of `name` to the last name in the chain.

        Returns the CNAME records of the chain, and then the last name's records of type `kind`. The
        caller passes the records of `name` in `found`.
        """
        chain: list[RRset] = []
        seen = {labels_of(name)}
        while len(known := _of_kind(found, kind)) == 1 and (host := known[0].host) is not None:
            chain.append(dns.rrset.from_rdata(name, known[0].ttl_s, value_of(CNAME, host)))
            if self._zone_of(host) is None:
                return chain
            if labels_of(host) in seen or len(seen) > NAMES_MAX:
                return []
            seen.add(labels_of(host))
            name, found = host, self._find(host) or []
        values = self._values(found, kind, seen).named(name, rotation)
        # If no records were found, but the name is an alias for a host outside the served zones,
        # answer with a CNAME to that host. If there are several such hosts, choose one, because a
        # name can have only one CNAME.
        if not values:
            outside = [each for each in known if each.host and self._zone_of(each.host) is None]
            if outside:
                chosen = outside[rotation % len(outside)]
                alias = value_of(CNAME, chosen.host)
                values = [dns.rrset.from_rdata(name, chosen.ttl_s, alias)]
        return [*chain, *values] if values else []

    def _values(self, found: list[Record], kind: RdataType, seen: set[Labels]) -> Values:
        """Collect the values of type `kind` from the records in `found`.

        Aliases that point to a name in a served zone are followed recursively. `seen` holds the
        names already visited, which are skipped.
        """
        values, left = Values(), [found]
        while left:
            for record in left.pop():
                if record.value is not None and record.value.rdtype == kind:
                    values.add(record.value, record.ttl_s)
                elif record.host is not None and len(seen) < NAMES_MAX:
                    labels = labels_of(record.host)
                    if labels not in seen and self._zone_of(record.host) is not None:
                        seen.add(labels)
                        left.append(self._find(record.host) or [])
        return values

    def _hosts(
        self, name: Name, kind: RdataType, rotation: int, records_max: int
    ) -> tuple[list[RRset], list[RRset]]:
        """Return the SRV or MX records of `name`, and the addresses of their targets."""
        found = [each for each in self._find(name) or [] if each.has_address or each.host]
        weights: dict[int, int] = {}
        for each in found:
            weights[each.priority] = weights.get(each.priority, 0) + each.weight
        wanted = [each for each in found if (each.port >= 0 if kind == SRV else each.is_mail)]
        values, used = Values(), wanted[:records_max]
        for each in used:
            if kind == SRV:
                weight = max(1, 100 * each.weight // weights[each.priority])
                value = value_of(SRV, each.priority, weight, each.port, each.target)
            else:
                value = value_of(MX, each.priority, each.target)
            values.add(value, each.ttl_s)
        return values.named(name, rotation), self._addresses(used)

    def _addresses(self, records: Iterable[Record]) -> list[RRset]:
        """Return the addresses of the records' targets, for the additional section."""
        known: dict[tuple[Name, RdataType], Values] = {}
        hosts: dict[Name, None] = {}
        for record in records:
            if record.has_address and record.value is not None:
                place = (record.target, record.value.rdtype)
                known.setdefault(place, Values()).add(record.value, record.ttl_s)
            elif self._zone_of(record.target) is not None:
                hosts[record.target] = None
        additional = [each for (name, _), values in known.items() for each in values.named(name)]
        for host in list(hosts)[:NAMES_MAX]:
            chain = self._followed(self._find(host) or [], host, A, 0)
            additional += chain
            chain6 = self._followed(self._find(host) or [], host, AAAA, 0)
            additional += [each for each in chain6 if each not in chain]
        return additional

    def _exactly(self, name: Name, kind: RdataType) -> list[RRset]:
        values = Values()
        for record in self._directory.exactly(name):
            if record.host is not None:
                values.add(value_of(kind, record.host), record.ttl_s)
                if kind == CNAME:
                    break
        return values.named(name)

    def _name_servers(self, zone: Name) -> tuple[list[RRset], list[RRset]]:
        found = self._directory.find(SERVERS + zone) or []
        servers, used = Values(), [each for each in found if each.has_address]
        for each in used:
            servers.add(value_of(NS, each.target), each.ttl_s)
        return servers.named(zone), self._addresses(used)


def _of_kind(records: Iterable[Record], kind: RdataType) -> list[Record]:
    """Return the records that can answer a query of type `kind`.

    For a TXT query, these are the aliases and TXT records. For any other query, they are the
    aliases and the addresses, both IPv4 and IPv6.
    """
    if kind == TXT:
        return [each for each in records if each.value is None or not each.has_address]
    return [each for each in records if each.has_address or each.host is not None]
