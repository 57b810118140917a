"""Caches encoded answers, and reorders their records for each response.

An even spread needs as many orders as there are records. For a large service, it is too slow to
encode each order, and too much to cache each one. An encoded record can move unless a compression
pointer refers to it, so a template is encoded without pointers to its movable records.
"""

from bisect import bisect_right
from collections.abc import Hashable
from itertools import accumulate, pairwise
from random import random
from typing import Final

from petcd.tools.dns_server.answers import Answer
from petcd.tools.dns_server.encoding import ANSWER, HEADER_BYTES, Sections, encode
from petcd.tools.dns_server.ordering import Ordering, Positions

BYTES_MAX = 32 << 20
"""Limits the memory of the templates. Exceeding the limit clears them."""
SHUFFLE_USES_MIN: Final = 8
"""The fewest responses between two shuffles."""
SHUFFLED_PER_USE: Final = 2
"""The most records to shuffle per response."""
FEW_ORDERS, BLOCK_RECORDS = 128, 32
"""They determine the block lengths; see `Templates`."""
# The memory of the Python objects for a cached template with its key, and for one movable record.
_ENTRY_BYTES: Final = 1000
_RECORD_BYTES: Final = 200
_UNLIMITED: Final = 1 << 62


Shape = tuple[int, int, int, bool]
"""The record counts of a response's three sections, and whether its SRV targets are compressed."""
Body = tuple[bytes, Shape]
"""The sections between a response's question and its OPT record, and their shape."""


class Shuffled:
    """The template of records that have no target, such as addresses.

    The records after the first one are shuffled, because a client may skip an address or prefer
    those of its own network. Between two shuffles, the responses are rotations of one order.
    """

    def __init__(self, question: bytes, answer: Answer) -> None:
        sections = Sections(question, _UNLIMITED, movable=set(answer.records))
        sections.add(ANSWER, [*answer.chain, *answer.records])
        wire, offsets = bytes(sections.wire), sections.answer_offsets
        self._chain_offsets = offsets[: len(answer.chain) + 1]
        self._chain = wire[offsets[0] : self._chain_offsets[-1]]
        self._full_size = HEADER_BYTES + len(wire)
        self._records = [wire[start:end] for start, end in pairwise(offsets[len(answer.chain) :])]
        self._uses_left = 0
        self.memory_bytes = _ENTRY_BYTES + 3 * len(wire) + _RECORD_BYTES * len(self._records)

    def body(self, positions: Positions, size: int) -> Body:
        """Return the records that fit into a response of `size` bytes, starting at `positions`."""
        if not self._uses_left:
            self._shuffle()
        self._uses_left -= 1
        first = self._places[self._records[positions[0]]]
        chain, offsets = self._chain_offsets, self._offsets
        if size >= self._full_size:
            end = first + len(self._records)
        elif (space := size - HEADER_BYTES - chain[-1]) >= 0:
            end = bisect_right(offsets, offsets[first] + space, first) - 1
        else:
            aliases = bisect_right(chain, size - HEADER_BYTES) - 1
            return self._chain[: chain[aliases] - chain[0]], (aliases, 0, 0, False)
        wire = self._chain + self._twice[offsets[first] : offsets[end]]
        return wire, (len(chain) - 1 + end - first, 0, 0, False)

    def _shuffle(self) -> None:
        records = sorted(self._records, key=lambda _: random())  # `random.shuffle` is slower.
        self._places = {record: place for place, record in enumerate(records)}
        self._twice = b"".join(records) * 2  # Every rotation is one slice of it.
        self._offsets = [0, *accumulate(map(len, records * 2))]
        self._uses_left = max(SHUFFLE_USES_MIN, len(records) // SHUFFLED_PER_USE)


class Rotated:
    """A template of records with targets, in which the first `block` of each priority rotate.

    It serves the positions that `starts` has, and the `block - 1` positions after each of them.
    """

    def __init__(
        self, question: bytes, ordering: Ordering, size: int, starts: Positions, block: int
    ) -> None:
        answer = ordering.answer
        records = [*answer.chain, *ordering.records(starts)]
        spans, first = {}, len(answer.chain)
        for index, group in enumerate(ordering.groups.values()):
            if (length := min(block, len(group) - starts[index])) > 1:
                spans[index] = first, first + length
            first += len(group)
        movable = {each for first, end in spans.values() for each in records[first:end]}
        sections = encode(question, answer, records, size, movable)
        self.has_all_answers = sections.counts[ANSWER] == len(records)
        first_targets = {each.target for each in records[:block]}
        self.has_first_addresses = sections.resolved_targets >= len(first_targets)
        wire = bytes(sections.wire[len(question) :])
        offsets = [each - len(question) for each in sections.answer_offsets]
        answers, authority, additional = sections.counts
        self._body = wire, (answers, authority, additional, sections.compresses_srv)
        self._starts = starts
        self._offsets = {each: offsets[first : end + 1] for each, (first, end) in spans.items()}
        self.memory_bytes = _ENTRY_BYTES + len(wire) + _RECORD_BYTES * (len(movable) + len(starts))

    def body(self, positions: Positions) -> Body:
        """Return the sections, with each priority starting at its position."""
        if not self._offsets:
            return self._body
        wire = memoryview(self._body[0])
        parts, copied = [], 0
        for index, offsets in self._offsets.items():
            start, end = offsets[0], offsets[-1]
            first = offsets[positions[index] - self._starts[index]]
            parts += [wire[copied:start], wire[first:end], wire[start:first]]
            copied = end
        return b"".join([*parts, wire[copied:]]), self._body[1]


class Templates:
    """Caches templates. They do not depend on the case of the question's name.

    Movable targets compress less, so each order has its own `Rotated` template over UDP, or if
    there are at most `FEW_ORDERS`. Otherwise, one template moves all records. If it lacks an answer
    or the address of a record that can come first, the block shrinks to `BLOCK_RECORDS` or less.
    """

    def __init__(self) -> None:
        self._shuffled: dict[Hashable, Shuffled] = {}
        self._rotated: dict[Hashable, Rotated] = {}
        self._blocks: dict[tuple[Ordering, int], int] = {}
        self._bytes = 0

    def clear(self) -> None:
        """Forget every answer."""
        self._shuffled.clear()
        self._rotated.clear()
        self._blocks.clear()
        self._bytes = 0

    def body(
        self, question: bytes, ordering: Ordering, positions: Positions, size: int, *, is_udp: bool
    ) -> Body:
        """Return the sections for `positions`, for a response of at most `size` bytes."""
        answer = ordering.answer
        if ordering.is_shuffled:
            if not (shuffled := self._shuffled.get(ordering)):
                shuffled = Shuffled(question, answer)
                self._keep(self._shuffled, ordering, shuffled, 1)
            return shuffled.body(positions, size)
        moves_records = not is_udp and ordering.orders > FEW_ORDERS
        block = self._blocks.get((ordering, size), ordering.count) if moves_records else 1
        while True:
            starts = positions if block == 1 else _block_starts(positions, block)
            key = ordering, size, block, starts
            if known := self._rotated.get(key):
                return known.body(positions)
            new = Rotated(question, ordering, size, starts, block)
            if block == 1 or (new.has_all_answers and new.has_first_addresses):
                self._keep(self._rotated, key, new, len(answer.records) // block)
                return new.body(positions)
            shorter = block // 2 if new.has_all_answers else 1
            block = BLOCK_RECORDS if block > BLOCK_RECORDS else shorter
            self._blocks[ordering, size] = block

    def _keep[Template: (Shuffled, Rotated)](
        self, cache: dict[Hashable, Template], key: Hashable, template: Template, per_round: int
    ) -> None:
        """Cache a template, unless the cache would be cleared before the next round uses it."""
        if max(per_round, 1) * template.memory_bytes <= BYTES_MAX:
            if self._bytes + template.memory_bytes > BYTES_MAX:
                self.clear()
            cache[key] = template
            self._bytes += template.memory_bytes


def _block_starts(positions: Positions, block: int) -> Positions:
    return tuple(first - first % block for first in positions)
