"""Orders the records of each response, so that load spreads evenly over all instances.

Most clients use the first record. Of N records, each comes first once in a round of N responses.
Every round has a new random order: with a fixed order, a client that uses only every second
response could miss half of the instances. A key change starts a new round.

SRV and MX records are sorted by priority, so that truncation omits the backups first, and are
rotated within each priority. SRV records with weight 0 count as a later priority: HAProxy sends
them no requests, so a truncated response with only those records would leave it without a server.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import repeat
from math import prod
from random import random

from dns.rdatatype import MX, SRV

from petcd.tools.dns_server.answers import Answer, ResourceRecord

Positions = tuple[int, ...]
"""For each priority in ascending order, the index of the record that comes first."""


def _priority(record: ResourceRecord) -> int:
    """Return the sort key of an SRV or MX record."""
    has_weight_0 = record.kind == SRV and record.data[2:4] == bytes(2)
    return 2 * int.from_bytes(record.data[:2]) + has_weight_0


def _rounds(length: int) -> Iterator[int]:
    """Yield the numbers below `length` forever, in a new random order each time.

    This is the Fisher-Yates shuffle, one step at a time. `random.shuffle` is slower.
    """
    numbers = list(range(length))
    while True:
        for last in range(length - 1, -1, -1):
            chosen = int(random() * (last + 1))
            numbers[chosen], numbers[last] = numbers[last], numbers[chosen]
            yield numbers[last]


class Ordering:
    """Chooses the order of one RRset in successive responses."""

    def __init__(self, answer: Answer) -> None:
        self.answer, self.count, records = answer, answer.count, answer.records
        self.has_priorities = bool(records) and records[0].kind in (SRV, MX)
        self.is_shuffled = self.count > 2 and not records[0].target
        """Whether the order after the first record varies too; see `templates.Shuffled`."""
        groups: dict[int, list[ResourceRecord]] = {}
        for each in records:
            priority = _priority(each) if self.has_priorities else 0
            groups.setdefault(priority, []).append(each)
        self.groups = dict(sorted(groups.items()))
        """The records of each priority."""
        self.priorities = tuple(self.groups)
        self.orders = prod(map(len, groups.values()))
        """The number of different positions."""
        sizes = {priority: len(group) for priority, group in self.groups.items()}
        self._rounds = {x: _rounds(size) if size > 1 else repeat(0) for x, size in sizes.items()}
        self.positions: Iterator[Positions] = (
            zip(*self._rounds.values(), strict=True) if groups else repeat(())
        )
        """Yields the positions for successive responses."""

    def after(self, priorities: Sequence[int], positions: Positions) -> Positions:
        """Return the positions for a client whose last SRV or MX response was incomplete.

        The arguments describe that response, whose answer may have changed since. The positions
        advance by one, so that a load balancer replaces one server at a time.
        """
        following = []
        for priority, group in self.groups.items():
            index = bisect_left(priorities, priority)
            if index < len(priorities) and priorities[index] == priority:
                following.append((positions[index] + 1) % len(group))
            else:
                following.append(next(self._rounds[priority]))
        return tuple(following)

    def records(self, positions: Positions) -> list[ResourceRecord]:
        """Return the records of a complete response, in the order for `positions`."""
        found: list[ResourceRecord] = []
        for first, group in zip(positions, self.groups.values(), strict=True):
            found += group[first:] + group[:first]
        return found[: self.count]
