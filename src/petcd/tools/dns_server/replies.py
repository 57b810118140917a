"""Parses DNS queries, caches their answers and builds the responses.

| query | response |
| --- | --- |
| is malformed, or does not have exactly one question | FORMERR |
| is itself a response, or is shorter than a header | none, so that two servers cannot loop |
| has an opcode other than QUERY | NOTIMP |
| has a class other than IN or ANY, or a name outside the zones | REFUSED |
| uses an EDNS version above 0 | BADVERS |
| arrives while the records are stale | SERVFAIL, so that the client tries another server |

A response that is too long has as many records as fit, and the TC flag, so that the client can
retry over TCP. A UDP response may be as long as the client's EDNS payload size.

Answers are cached until a key changes. `Ordering` chooses the first record of each response: a few
cached orders would send all clients of a large service to the same few instances. A
response is cached too, for its query and its first record. If the other records are shuffled, or
the response is large, only its header and question are cached.
"""

import struct
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from functools import lru_cache
from typing import Final, NamedTuple

import dns.message
import dns.rdatatype
from dns.flags import AA, QR, RD, TC
from dns.message import Message
from dns.name import Name
from dns.opcode import QUERY
from dns.rcode import BADVERS, FORMERR, NOTIMP, REFUSED, SERVFAIL, Rcode
from dns.rdataclass import ANY, IN
from dns.rdatatype import OPT, RdataType

from petcd.tools.dns_server.answers import Answer, Answers
from petcd.tools.dns_server.encoding import FIELDS, HEADER_BYTES
from petcd.tools.dns_server.ordering import Ordering, Positions
from petcd.tools.dns_server.records import wire_of
from petcd.tools.dns_server.templates import Shape, Templates

QUERY_BYTES_MAX: Final = 1232
"""No real query is longer, and a longer query would be slow to parse."""
UDP_BYTES: Final = 512
"""The UDP payload size that every client can receive."""
UDP_BYTES_MAX: Final = 65507
"""The largest UDP payload of an IPv4 packet."""
TCP_BYTES_MAX = 65535
OPT_RECORD: Final = b"\0" + FIELDS.pack(OPT, QUERY_BYTES_MAX, 0, 0)
CACHE_RECORDS_MAX: Final = 100_000
"""Limits the memory of the cached answers. Exceeding the limit clears the cache."""
CACHE_ENTRY_RECORDS: Final = 5
"""An empty cached answer uses about as much memory as this many records."""
QUERIES_MAX: Final = 8192
"""How many parsed queries are cached. HAProxy may send two queries for each instance."""
CLIENTS_MAX: Final = 10_000
"""How many of the latest recipients of incomplete responses are remembered."""
RESPONSES_BYTES_MAX, ROUND_BYTES_MAX = 16 << 20, 4 << 20
"""The memory limits for all cached responses, and for the responses to one query."""
RESPONSE_ENTRY_BYTES: Final = 300
QUERY_ENTRY_BYTES: Final = 1500
FAILURE: Final = Answer(SERVFAIL, is_authoritative=False)
EMPTY: Final = 0, 0, 0, False

Key = tuple[bytes, RdataType, bool]
"""A name in lower case, a type, and whether the transport is UDP. A client that retries over TCP
discards the UDP response, so each transport has its own `Ordering`."""
Wire = tuple[bytes, bytes, str]
"""A response's header and question, its records, and the warning about omitted records, if any."""


class Query(NamedTuple):
    """A valid query."""

    name: Name
    kind: RdataType
    text: str
    """The name and the type, for messages."""
    question: bytes
    """The encoded question section, which ends with four bytes for the type and the class."""
    flags: int
    """The flags of every response to the query."""
    udp_bytes: int
    opt: bytes
    """The OPT record of the response. It is empty unless the query uses EDNS."""


class Responses:
    """The cached responses to one query, without their IDs."""

    def __init__(self, query: Query, key: Key, ordering: Ordering) -> None:
        self.query, self.key, self.ordering, self.is_udp = query, key, ordering, key[2]
        self.size = query.udp_bytes if self.is_udp else TCP_BYTES_MAX
        self.space = self.size - len(query.opt)
        self.wires: dict[Positions, Wire] = {}
        self.starts: dict[Shape, tuple[bytes, str]] = {}
        """The header and question, and the warning, of the responses with each shape."""


class Replies:
    """Turns encoded queries into encoded responses.

    `is_stale` returns True if the records are too old to serve. `report` receives a message for
    each internal error and each incomplete response.
    """

    def __init__(
        self, answers: Answers, is_stale: Callable[[], bool], report: Callable[[str], None]
    ) -> None:
        self._answers = answers
        self._directory = answers.directory
        self._is_stale = is_stale
        self._report = report
        self._cache: dict[Key, Ordering] = {}
        self._cached_at = self._cached_records = 0
        self._templates = Templates()
        self._positions: OrderedDict[tuple[Key, Hashable], tuple[Sequence[int], Positions]] = (
            OrderedDict()
        )
        self._responses: dict[tuple[bytes, bool], Responses] = {}
        self._responses_bytes = 0

    def reply(self, question: bytes, *, is_udp: bool, client: Hashable = None) -> bytes | None:
        """Return the response to a query from the socket address `client`, or None if no response
        should be sent."""
        cached = self._responses.get((question[2:], is_udp))
        if cached is None or self._cached_at != self._directory.changes or self._is_stale():
            found = self._look_up(question, is_udp=is_udp)
            if not isinstance(found, Responses):
                return found
            cached = found
        if self._positions and (previous := self._positions.pop((cached.key, client), None)):
            positions = cached.ordering.after(*previous)
        else:
            positions = next(cached.ordering.positions)
        try:
            start, records, warning = cached.wires.get(positions) or self._build(cached, positions)
        except Exception as error:  # one failed query must not stop the server
            return question[:2] + self._failure(cached.query, error)
        if warning:
            self._report(warning)
            if cached.ordering.has_priorities:
                self._positions[cached.key, client] = cached.ordering.priorities, positions
                if len(self._positions) > CLIENTS_MAX:
                    self._positions.popitem(last=False)
        return b"".join((question[:2], start, records, cached.query.opt))

    def _look_up(self, question: bytes, *, is_udp: bool) -> Responses | bytes | None:
        """Add a query to the cache, or return the response that rejects it, if any."""
        if len(question) < HEADER_BYTES or question[2] & (QR >> 8):
            return None
        if len(question) > QUERY_BYTES_MAX:
            return _failed(question, FORMERR)
        query = _parse(bytes(2) + question[2:])
        if isinstance(query, bytes):
            return question[:2] + query[2:]
        if self._is_stale():
            return question[:2] + _server_failure(query)
        key = query.question[:-4].lower(), query.kind, is_udp
        try:
            cached = Responses(query, key, self._resolve(key, query))
        except Exception as error:  # one failed query must not stop the server
            return question[:2] + self._failure(query, error)
        self._responses[question[2:], is_udp] = cached
        self._account(QUERY_ENTRY_BYTES + len(question))
        return cached

    def _failure(self, query: Query, error: Exception) -> bytes:
        self._report(f"failed to answer {query.text}: {type(error).__name__}: {error}")
        return _server_failure(query)

    def _build(self, cached: Responses, positions: Positions) -> Wire:
        """Return the response for `positions`, and cache it if all orders would fit."""
        ordering = cached.ordering
        records, shape = self._templates.body(
            cached.query.question, ordering, positions, cached.space, is_udp=cached.is_udp
        )
        start, warning = cached.starts.get(shape) or self._start(cached, shape)
        entry_bytes = len(records) + RESPONSE_ENTRY_BYTES
        if not ordering.is_shuffled and ordering.orders * entry_bytes <= ROUND_BYTES_MAX:
            cached.wires[positions] = start, records, warning
            self._account(entry_bytes)
        return start, records, warning

    def _start(self, cached: Responses, shape: Shape) -> tuple[bytes, str]:
        """Add an entry to `cached.starts`, and return the entry."""
        query, answer, warning = cached.query, cached.ordering.answer, ""
        answers, authority, _, compresses_srv = shape
        sent = answers + authority
        total = len(answer.chain) + cached.ordering.count + len(answer.zone)
        if sent < total:
            warning = (
                f"truncated {query.text} to {cached.size} bytes: sent {sent} of {total} records"
            )
            warning += "; the client needs TCP or a larger EDNS size" if cached.is_udp else ""
        is_truncated = sent < total or (cached.is_udp and compresses_srv)
        start = _header(query, answer, shape, is_truncated=is_truncated) + query.question
        cached.starts[shape] = start, warning
        self._account(len(start) + len(warning) + RESPONSE_ENTRY_BYTES)
        return start, warning

    def _account(self, added_bytes: int) -> None:
        self._responses_bytes += added_bytes
        if self._responses_bytes > RESPONSES_BYTES_MAX:
            self._responses, self._responses_bytes = {}, 0

    def _resolve(self, key: Key, query: Query) -> Ordering:
        is_full = self._cached_records > CACHE_RECORDS_MAX and key not in self._cache
        if is_full or self._cached_at != self._directory.changes:
            self._cache.clear()
            self._templates.clear()
            self._responses, self._responses_bytes = {}, 0
            self._cached_at, self._cached_records = self._directory.changes, 0
        if key not in self._cache:
            answer = self._answers.answer(query.name, query.kind)
            self._cache[key] = Ordering(answer)
            # A long TXT record counts as several records.
            sizes = [1 + len(each.data) // 256 for each in (*answer.chain, *answer.records)]
            self._cached_records += CACHE_ENTRY_RECORDS + sum(sizes)
        return self._cache[key]


@lru_cache(QUERIES_MAX)
def _parse(wire: bytes) -> Query | bytes:
    """Return the parsed query, or the response that rejects it."""
    try:
        query = dns.message.from_wire(wire)
        if (rcode := _rejection(query)) is not None:
            reply = dns.message.make_response(query, our_payload=QUERY_BYTES_MAX)
            reply.set_rcode(rcode)
            return reply.to_wire(max_size=UDP_BYTES, prefer_truncation=True)
    except Exception:  # on malformed input, dnspython also raises built-in exceptions
        return _failed(wire, FORMERR)
    asked = query.question[0]
    return Query(
        name=asked.name,
        kind=asked.rdtype,
        text=f"{asked.name.canonicalize()} {dns.rdatatype.to_text(asked.rdtype)}",
        question=wire_of(asked.name) + struct.pack("!HH", asked.rdtype, asked.rdclass),
        flags=int(QR | query.flags & RD),
        udp_bytes=min(max(query.payload, UDP_BYTES), UDP_BYTES_MAX),
        opt=OPT_RECORD if query.edns == 0 else b"",
    )


def _rejection(query: Message) -> Rcode | None:
    if query.edns > 0:
        return BADVERS
    if query.opcode() != QUERY:
        return NOTIMP
    if len(query.question) != 1:
        return FORMERR
    return None if query.question[0].rdclass in (IN, ANY) else REFUSED


def _header(query: Query, answer: Answer, shape: Shape, *, is_truncated: bool) -> bytes:
    """Build the header of a response, without its ID."""
    flags = query.flags | answer.rcode | AA * answer.is_authoritative | TC * is_truncated
    answers, authority, additional, _ = shape
    return struct.pack("!5H", flags, 1, answers, authority, additional + bool(query.opt))


def _server_failure(query: Query) -> bytes:
    """Build a SERVFAIL response, without its ID."""
    return _header(query, FAILURE, EMPTY, is_truncated=False) + query.question + query.opt


def _failed(question: bytes, rcode: Rcode) -> bytes:
    """Build a header-only error response with the query's ID and opcode."""
    flags = (QR >> 8 | question[2] & 0x79, rcode)
    return question[:2] + struct.pack("!BB4H", *flags, 0, 0, 0, 0)
