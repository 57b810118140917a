"""Encodes the sections of a response, with as many records as fit.

dnspython omits a whole RRset if one of its records does not fit. HAProxy never retries over TCP,
and uses the SRV records of a truncated response, so this module truncates between records.

RFC 2782 forbids compressing the target of an SRV record, and some resolvers reject such a record.
Targets are therefore compressed only if the response would otherwise be truncated. Over UDP, that
response has the TC flag even if every record now fits, so those resolvers still retry over TCP.
"""

import struct
from collections.abc import Container, Iterable, Sequence
from typing import Final

from dns.rdataclass import IN
from dns.rdatatype import SRV

from petcd.tools.dns_server.answers import Answer, ResourceRecord

HEADER_BYTES: Final = 12
FIELDS: Final = struct.Struct("!HHIH")
"""The type, class, TTL and data length of a record."""
POINTER: Final = 0xC000
POINTER_OFFSET_MAX: Final = 0x3FFF
NO_OFFSET: Final = POINTER_OFFSET_MAX + 1
ANSWER, AUTHORITY, ADDITIONAL = range(3)


class Sections:
    """Everything after the header of a response that has at most `size` bytes.

    No compression pointer refers to the records in `movable`, so they can change places.
    """

    def __init__(
        self,
        question: bytes,
        size: int,
        movable: Container[ResourceRecord],
        *,
        compresses_srv: bool = False,
    ) -> None:
        self.wire = bytearray(question)
        self.counts = [0, 0, 0]
        self.answer_offsets = [len(question)]
        """The offsets in `wire` at which the answer section starts and each of its records ends."""
        self.resolved_targets = 0
        """How many targets have all of their addresses in the additional section."""
        self.compresses_srv = compresses_srv
        self._size = size - HEADER_BYTES
        self._saved_bytes = 0
        self._movable = movable
        self._is_full = False
        self._pointers: dict[bytes, bytes] = {}
        self._compress(question[:-4], HEADER_BYTES)

    def add(self, section: int, records: Iterable[ResourceRecord]) -> bool:
        """Append records until one does not fit. Return whether all of them fit."""
        return all(self._add(section, record) for record in records)

    def add_leaving_space(self, records: Iterable[ResourceRecord]) -> None:
        """Append answers until only about half of the space that compression saved is free."""
        for record in records:
            if len(self.wire) + self._saved_bytes // 2 > self._size:
                return
            self._add(ANSWER, record)

    def add_addresses(self, records: Sequence[ResourceRecord]) -> bool:
        """Append all of the records to the additional section, or none if they do not fit."""
        length, count = len(self.wire), self.counts[ADDITIONAL]
        if self.add(ADDITIONAL, records):
            self.resolved_targets += 1
            return True
        del self.wire[length:]
        self.counts[ADDITIONAL] = count
        return False

    def _add(self, section: int, record: ResourceRecord) -> bool:
        # Nothing may follow a record that did not fit, because `_pointers` refers to its names.
        if self._is_full:
            return False
        name, kind, ttl_s, data, target = record
        offset = NO_OFFSET if record in self._movable else HEADER_BYTES + len(self.wire)
        name = self._compress(name, offset)
        if target:
            short = self._compress(target, offset + len(name) + FIELDS.size + len(data))
            data += short if kind != SRV or self.compresses_srv else target
            self._saved_bytes += len(target) - len(short)
        encoded = name + FIELDS.pack(kind, IN, ttl_s, len(data)) + data
        self._is_full = len(self.wire) + len(encoded) > self._size
        if not self._is_full:
            self.wire += encoded
            self.counts[section] += 1
            if section == ANSWER:
                self.answer_offsets.append(len(self.wire))
        return not self._is_full

    def _compress(self, name: bytes, offset: int) -> bytes:
        """Compress a name that will be written at `offset` (RFC 1035, section 4.1.4)."""
        lower, at = name.lower(), 0
        while name[at]:
            if pointer := self._pointers.get(lower[at:]):
                return name[:at] + pointer
            if offset + at <= POINTER_OFFSET_MAX:
                self._pointers[lower[at:]] = (POINTER | offset + at).to_bytes(2)
            at += name[at] + 1
        return name


def encode(
    question: bytes,
    answer: Answer,
    records: Sequence[ResourceRecord],
    size: int,
    movable: Container[ResourceRecord],
) -> Sections:
    """Encode `answer`, with `records` as its answer section, for a response of `size` bytes."""
    sections = Sections(question, size, movable)
    if not sections.add(ANSWER, records) and records[0].kind == SRV:
        sections = Sections(question, size, movable, compresses_srv=True)
        if not sections.add(ANSWER, records):
            # This part of the instances may have none in common with the client's previous
            # response. Without addresses, HAProxy would have no server until it has resolved one.
            sections = Sections(question, size, movable, compresses_srv=True)
            sections.add_leaving_space(records)
    sections.add(AUTHORITY, answer.zone)
    for target in dict.fromkeys(each.target for each in records[: sections.counts[ANSWER]]):
        if not sections.add_addresses(answer.addresses(target)):
            break
    return sections
