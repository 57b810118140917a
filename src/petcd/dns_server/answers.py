"""A question -> the records that answer it.

| asked for | answered with |
| --- | --- |
| A, AAAA, TXT | the values below the name, those of the names that they point to included |
| SRV, MX | a host and a port for each, and the hosts' addresses beside them |
| CNAME, PTR | what the name itself points to |
| NS | what is registered as `ns.dns.ZONE`, for the zone itself |
| SOA | the zone |

A name that points to a single other one is answered with a CNAME and what follows. Names outside of
the zones are not looked up: the CNAME is the answer, and whoever asked goes on from there.

Another `turn` is another order.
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

from petcd.dns_server.directory import Directory, Labels, labels_of
from petcd.dns_server.records import Record, value_of

NAMES_MAX: Final = 100
"""That are followed for a question. CoreDNS follows ten, one behind the other."""
APEX: Final = Name([b"apex", b"dns"])
SERVERS: Final = Name([b"ns", b"dns"])
MAILBOX: Final = Name([b"hostmaster"])
"""What lies at these names below a zone belongs to the zone itself."""
PROTOCOLS: Final = (b"_tcp", b"_udp")
REFRESH_S, RETRY_S, EXPIRE_S = 7200, 1800, 86400
"""For servers that copy a zone, which nobody can; CoreDNS' numbers."""


@dataclass(frozen=True, slots=True)
class Answer:
    """`is_ours`: the name lies in a zone of this server."""

    rcode: Rcode = NOERROR
    records: Sequence[RRset] = ()
    zone: Sequence[RRset] = ()
    """The zone's SOA where there are no records: for how long to believe that."""
    beside: Sequence[RRset] = ()
    is_ours: bool = True


@dataclass(slots=True)
class Values:
    """Records of one name and kind. Doubles go with the answer, which holds each once."""

    ttl_s: int = 2**31 - 1
    values: list[Rdata] = field(default_factory=list)

    def add(self, value: Rdata, ttl_s: int) -> None:
        self.values.append(value)
        self.ttl_s = min(self.ttl_s, ttl_s)

    def named(self, name: Name, turn: int = 0) -> list[RRset]:
        """As an answer has them; nothing when there are none."""
        values = self.values
        if not values:
            return []
        first = turn % len(values)
        return [dns.rrset.from_rdata_list(name, self.ttl_s, values[first:] + values[:first])]


class Answers:
    """`zones` are the names that we answer for, with the seconds for which it may be believed that
    a name is not there. Services are found below `domain`, also as `_web._tcp`."""

    def __init__(self, directory: Directory, zones: Mapping[Name, int], domain: Name) -> None:
        self._directory = directory
        self._zones = {labels_of(zone): (zone, ttl_s) for zone, ttl_s in zones.items()}
        self._domain = labels_of(domain)

    @property
    def changes(self) -> int:
        """While this stays, so do the answers."""
        return self._directory.changes

    def answer(self, name: Name, kind: RdataType, *, turn: int, records_max: int) -> Answer:
        """See the module. `records_max` is more than can be sent."""
        zone = self._zone_of(name)
        if zone is None:
            pointers = self._exactly(name, PTR) if kind == PTR else []
            return Answer(records=pointers) if pointers else Answer(REFUSED, is_ours=False)
        beside: list[RRset] = []
        if kind in (A, AAAA, TXT):
            records = self._followed(self._start(name, kind), name, kind, turn)
        elif kind in (SRV, MX):
            records, beside = self._hosts(name, kind, turn, records_max)
        elif kind in (CNAME, PTR):
            records = self._exactly(name, kind)
        elif kind == NS and name == zone:
            records, beside = self._name_servers(zone)
        else:
            records = self._soa(zone) if kind == SOA and name == zone else []
        if records:
            return Answer(records=records, beside=beside)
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
        """Whether services are below it, as `_tcp.services.petcd.local`: resolvers that go down
        label by label take NXDOMAIN for all that is below."""
        is_below = labels_of(name)[1:][-len(self._domain) :] == self._domain
        is_one = is_below and name.labels[0].lower() in PROTOCOLS
        return is_one and self._find(name.parent()) is not None

    def _start(self, name: Name, kind: RdataType) -> list[Record]:
        """The zone itself has addresses of its own, or those of all names in it."""
        if kind != TXT and labels_of(name) in self._zones:
            found = self._directory.find(APEX + name)
            if found is not None:
                return found
        return self._find(name) or []

    # -- what is asked for -------------------------------------------------------------------------

    def _followed(self, found: list[Record], name: Name, kind: RdataType, turn: int) -> list[RRset]:
        """The values of a name, which has these records, and the way to them."""
        way: list[RRset] = []
        seen = {labels_of(name)}
        while len(known := _of_kind(found, kind)) == 1 and (host := known[0].host) is not None:
            way.append(dns.rrset.from_rdata(name, known[0].ttl_s, value_of(CNAME, host)))
            if self._zone_of(host) is None:
                return way
            if labels_of(host) in seen or len(seen) > NAMES_MAX:
                return []
            seen.add(labels_of(host))
            name, found = host, self._find(host) or []
        values = self._values(found, kind, seen).named(name, turn)
        if not values:  # one of those that others know: a name has one CNAME only
            outside = [each for each in known if each.host and self._zone_of(each.host) is None]
            if outside:
                chosen = outside[turn % len(outside)]
                alias = value_of(CNAME, chosen.host)
                values = [dns.rrset.from_rdata(name, chosen.ttl_s, alias)]
        return [*way, *values] if values else []

    def _values(self, found: list[Record], kind: RdataType, seen: set[Labels]) -> Values:
        """Those of some records, and of all names in our zones that they point to."""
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
        self, name: Name, kind: RdataType, turn: int, records_max: int
    ) -> tuple[list[RRset], list[RRset]]:
        """Where services or mail are taken."""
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
        return values.named(name, turn), self._addresses(used)

    def _addresses(self, records: Iterable[Record]) -> list[RRset]:
        """Of the hosts that these records name."""
        known: dict[tuple[Name, RdataType], Values] = {}
        hosts: dict[Name, None] = {}
        for record in records:
            if record.has_address and record.value is not None:
                place = (record.target, record.value.rdtype)
                known.setdefault(place, Values()).add(record.value, record.ttl_s)
            elif self._zone_of(record.target) is not None:
                hosts[record.target] = None
        beside = [each for (name, _), values in known.items() for each in values.named(name)]
        for host in list(hosts)[:NAMES_MAX]:
            way = self._followed(self._find(host) or [], host, A, 0)
            beside += way
            way6 = self._followed(self._find(host) or [], host, AAAA, 0)
            beside += [each for each in way6 if each not in way]
        return beside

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
    """Those that have to do with it: addresses of both kinds, or texts, and names."""
    if kind == TXT:
        return [each for each in records if each.value is None or not each.has_address]
    return [each for each in records if each.has_address or each.host is not None]
