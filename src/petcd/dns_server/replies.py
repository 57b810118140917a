"""The bytes of a question -> the bytes of the reply.

| question | reply |
| --- | --- |
| cannot be read, or is not one question | FORMERR |
| is a reply itself, or shorter than a header | none: two servers would answer each other for ever |
| another operation than a query | NOTIMP |
| another class than IN, or a name outside the zones | REFUSED |
| a newer EDNS | BADVERS |
| keys are too old to be trusted | SERVFAIL, so that another server is asked |

What does not fit is cut off, and marked, so that the question comes again over TCP.

Replies are kept until a key changes, each in several orders, which are sent in turn.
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

from petcd.dns_server.answers import Answers

HEADER_BYTES: Final = 12
UDP_BYTES: Final = 512
"""What everybody can receive."""
UDP_BYTES_MAX: Final = 1232
"""What passes every network in one piece."""
TCP_BYTES_MAX: Final = 65535
RECORD_BYTES: Final = 16
"""Of the shortest, an address."""
ORDERS: Final = 12
"""In which two, three, four or six addresses come first equally often."""
KEPT_BYTES_MAX: Final = 8 * 2**20
"""Of questions and replies that are kept; then all are forgotten."""
KEPT_BYTES: Final = 500
"""What Python needs beside them for each."""


class Kept:
    """The replies to a question, by their turn."""

    __slots__ = ("replies", "turn")

    def __init__(self, turn: int) -> None:
        self.turn = turn
        self.replies: dict[int, bytes] = {}


class Replies:
    """`is_stale` says whether the answers are too old; `report` gets mistakes of this program."""

    def __init__(
        self, answers: Answers, is_stale: Callable[[], bool], report: Callable[[str], None]
    ) -> None:
        self._answers = answers
        self._is_stale = is_stale
        self._report = report
        self._kept: dict[tuple[bytes, bool], Kept] = {}
        self._kept_at = self._kept_bytes = 0

    def reply(self, question: bytes, *, is_udp: bool) -> bytes | None:
        """None where there is nothing to say."""
        if len(question) < HEADER_BYTES or question[2] & (QR >> 8):
            return None
        if self._is_stale():
            return self._made(question, 0, is_udp=is_udp)
        if self._kept_at != self._answers.changes or self._kept_bytes > KEPT_BYTES_MAX:
            self._kept.clear()
            self._kept_at, self._kept_bytes = self._answers.changes, 0
        key = question[2:], is_udp
        kept = self._kept.get(key)
        if kept is None:
            kept = self._kept[key] = Kept(randrange(ORDERS))
        kept.turn = (kept.turn + 1) % ORDERS
        reply = kept.replies.get(kept.turn)
        if reply is None:
            reply = kept.replies[kept.turn] = self._made(question, kept.turn, is_udp=is_udp)
            self._kept_bytes += KEPT_BYTES + len(question) + len(reply)
        return question[:2] + reply[2:]

    def _made(self, question: bytes, turn: int, *, is_udp: bool) -> bytes:
        if len(question) > UDP_BYTES_MAX:  # it would take long to read, and nobody asks so much
            return _failed(question, FORMERR)
        try:
            asked = dns.message.from_wire(question)
        except Exception:  # dnspython has more kinds than its own for what people may send
            return _failed(question, FORMERR)
        size = TCP_BYTES_MAX
        if is_udp:
            size = min(max(asked.payload, UDP_BYTES), UDP_BYTES_MAX)
        try:
            reply = self._reply(asked, turn, size // RECORD_BYTES)
            return reply.to_wire(max_size=size, prefer_truncation=True, want_shuffle=False)
        except Exception as error:  # the next question gets an answer, whatever this one has met
            what = " ".join(str(each) for each in asked.question)
            self._report(f"no answer to {what!r}: {type(error).__name__}: {error}")
            return _failed(question, SERVFAIL)

    def _reply(self, asked: Message, turn: int, records_max: int) -> Message:
        reply = dns.message.make_response(asked, our_payload=UDP_BYTES_MAX)
        if asked.edns > 0:
            reply.set_rcode(BADVERS)
        elif asked.opcode() != QUERY:
            reply.set_rcode(NOTIMP)
        elif len(asked.question) != 1:
            reply.set_rcode(FORMERR)
        elif asked.question[0].rdclass not in (IN, ANY):
            reply.set_rcode(REFUSED)
        elif self._is_stale():
            reply.set_rcode(SERVFAIL)
        else:
            question = asked.question[0]
            answer = self._answers.answer(
                question.name, question.rdtype, turn=turn, records_max=records_max
            )
            reply.set_rcode(answer.rcode)
            if answer.is_ours:
                reply.flags |= AA
            reply.answer.extend(answer.records)
            reply.authority.extend(answer.zone)
            reply.additional.extend(answer.beside)
        return reply


def _failed(question: bytes, rcode: Rcode) -> bytes:
    """A header with the id and operation of the question, and nothing else."""
    flags = (QR >> 8 | question[2] & 0x79, rcode)
    return question[:2] + struct.pack("!BB4H", *flags, 0, 0, 0, 0)
