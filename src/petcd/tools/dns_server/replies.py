"""Parses DNS queries, and encodes and caches the responses.

| query | response |
| --- | --- |
| is malformed, or does not have exactly one question | FORMERR |
| is itself a response, or is shorter than a header | none, so that two servers cannot loop |
| has an opcode other than QUERY | NOTIMP |
| has a class other than IN or ANY, or a name outside the zones | REFUSED |
| uses an EDNS version above 0 | BADVERS |
| arrives while the records are stale | SERVFAIL, so that the client tries another server |

A response that is too long is truncated and has the TC flag, so that the client retries over TCP.

Responses are cached until a key changes, in several record orders that are served round-robin.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from random import randrange
from typing import Final

import dns.message
from dns.flags import AA, QR
from dns.message import Message
from dns.opcode import QUERY
from dns.rcode import BADVERS, FORMERR, NOTIMP, REFUSED, SERVFAIL, Rcode
from dns.rdataclass import ANY, IN

from petcd.tools.dns_server.answers import Answers

HEADER_BYTES: Final = 12
UDP_BYTES: Final = 512
"""The UDP payload size that every client can receive."""
UDP_BYTES_MAX: Final = 1232
"""The largest UDP payload that avoids IP fragmentation on nearly all networks."""
TCP_BYTES_MAX: Final = 65535
RECORD_BYTES: Final = 16
"""The encoded size of an A record, which is the shortest record that a response can contain."""
ORDERS: Final = 12
"""How many copies of each response are cached, each with its records rotated by a different number
of positions. 12 is divisible by 2, 3, 4 and 6, so if a name has 2, 3, 4 or 6 addresses, each
address comes first equally often."""
CACHE_BYTES_MAX: Final = 8 * 2**20
"""The cache size limit, for queries and responses together. Exceeding it clears the cache."""
CACHE_ENTRY_BYTES: Final = 500
"""The estimated memory that the Python objects of one cache entry use, in addition to the bytes of
the query and the response."""


class CachedResponses:
    """The cached responses to one query. They contain the same DNS records, each rotated by a
    different number of positions, for round-robin load balancing."""

    __slots__ = ("replies", "rotation")

    def __init__(self, rotation: int) -> None:
        self.rotation = rotation
        self.replies: dict[int, bytes] = {}


class Replies:
    """Turns encoded queries into encoded responses.

    `is_stale` returns True if the records are too old to serve. `report` receives internal errors.
    """

    def __init__(
        self, answers: Answers, is_stale: Callable[[], bool], report: Callable[[str], None]
    ) -> None:
        self._answers = answers
        self._is_stale = is_stale
        self._report = report
        self._cache_by_query: dict[tuple[bytes, bool], CachedResponses] = {}
        self._cached_at = self._cache_bytes = 0

    def reply(self, question: bytes, *, is_udp: bool) -> bytes | None:
        """Return the response to a query, or None if no response should be sent."""
        if len(question) < HEADER_BYTES or question[2] & (QR >> 8):
            return None
        if self._is_stale():
            return self._build(question, 0, is_udp=is_udp)
        if self._cached_at != self._answers.changes or self._cache_bytes > CACHE_BYTES_MAX:
            self._cache_by_query.clear()
            self._cached_at, self._cache_bytes = self._answers.changes, 0
        key = question[2:], is_udp
        cached = self._cache_by_query.get(key)
        if cached is None:
            cached = self._cache_by_query[key] = CachedResponses(randrange(ORDERS))
        cached.rotation = (cached.rotation + 1) % ORDERS
        reply = cached.replies.get(cached.rotation)
        if reply is None:
            reply = cached.replies[cached.rotation] = self._build(
                question, cached.rotation, is_udp=is_udp
            )
            self._cache_bytes += CACHE_ENTRY_BYTES + len(question) + len(reply)
        return question[:2] + reply[2:]

    def _build(self, question: bytes, rotation: int, *, is_udp: bool) -> bytes:
        # Reject oversized queries: they are slow to parse, and no real query is this long.
        if len(question) > UDP_BYTES_MAX:
            return _failed(question, FORMERR)
        try:
            query = dns.message.from_wire(question)
        except Exception:  # on malformed input, dnspython also raises built-in exceptions
            return _failed(question, FORMERR)
        size = TCP_BYTES_MAX
        if is_udp:
            size = min(max(query.payload, UDP_BYTES), UDP_BYTES_MAX)
        try:
            reply = self._reply(query, rotation, size // RECORD_BYTES)
            return reply.to_wire(max_size=size, prefer_truncation=True, want_shuffle=False)
        except Exception as error:  # one failed query must not stop the server
            what = " ".join(str(each) for each in query.question)
            self._report(f"failed to answer {what!r}: {type(error).__name__}: {error}")
            return _failed(question, SERVFAIL)

    def _reply(self, query: Message, rotation: int, records_max: int) -> Message:
        reply = dns.message.make_response(query, our_payload=UDP_BYTES_MAX)
        if query.edns > 0:
            reply.set_rcode(BADVERS)
        elif query.opcode() != QUERY:
            reply.set_rcode(NOTIMP)
        elif len(query.question) != 1:
            reply.set_rcode(FORMERR)
        elif query.question[0].rdclass not in (IN, ANY):
            reply.set_rcode(REFUSED)
        elif self._is_stale():
            reply.set_rcode(SERVFAIL)
        else:
            question = query.question[0]
            answer = self._answers.answer(
                question.name, question.rdtype, rotation=rotation, records_max=records_max
            )
            reply.set_rcode(answer.rcode)
            if answer.is_authoritative:
                reply.flags |= AA
            reply.answer.extend(answer.records)
            reply.authority.extend(answer.zone)
            reply.additional.extend(answer.additional)
        return reply


def _failed(question: bytes, rcode: Rcode) -> bytes:
    """Build a header-only error response with the query's ID and opcode."""
    flags = (QR >> 8 | question[2] & 0x79, rcode)
    return question[:2] + struct.pack("!BB4H", *flags, 0, 0, 0, 0)
