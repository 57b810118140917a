"""Orders the records of each response, so that load spreads evenly over all instances.

Most clients use the first record. Of N records, each comes first once in a round of N responses.
Every round has a new random order: with a fixed order, a client that uses only every second
response could miss half of the instances.

SRV and MX records are sorted by priority, so that truncation omits the backups first, and are
rotated within each priority. SRV records with weight 0 count as a later priority: HAProxy sends
them no requests, so a truncated response with only those records would leave it without a server.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import prod
from random import shuffle

from dns.rdatatype import MX, SRV

from petcd.tools.dns_server.answers import Answer, ResourceRecord

Positions = Mapping[int, int]
"""For each priority, the index of the record that comes first."""


def _priority(record: ResourceRecord) -> int:
    """Return the sort key of an SRV or MX record."""
    has_weight_0 = record.kind == SRV and record.data[2:4] == bytes(2)
    return 2 * int.from_bytes(record.data[:2]) + has_weight_0


class Ordering:
    """Chooses the order of one RRset in successive responses."""

    def __init__(self, answer: Answer) -> None:
        self.answer, self.count, records = answer, answer.count, answer.records
        self._has_priorities = bool(records) and records[0].kind in (SRV, MX)
        groups: dict[int, list[ResourceRecord]] = {}
        for each in records:
            priority = _priority(each) if self._has_priorities else 0
            groups.setdefault(priority, []).append(each)
        self.groups = dict(sorted(groups.items()))
        """The records of each priority."""
        self.orders = prod(map(len, groups.values()))
        """The number of different positions."""
        self._rounds: dict[int, list[int]] = {priority: [] for priority in groups}

    def next(self, previous: Positions) -> Positions:
        """Return the positions for the next response.

        `previous` has the positions of the client's last response, if that response was incomplete.
        They advance by one, so that a load balancer replaces one server at a time.
        """
        positions = {}
        for priority, group in self.groups.items():
            if self._has_priorities and priority in previous:
                positions[priority] = (previous[priority] + 1) % len(group)
                continue
            if not self._rounds[priority]:
                self._rounds[priority] += range(len(group))
                shuffle(self._rounds[priority])
            positions[priority] = self._rounds[priority].pop()
        return positions

    def records(self, positions: Positions) -> list[ResourceRecord]:
        """Return the records of a complete response, in the order for `positions`."""
        found: list[ResourceRecord] = []
        for priority, group in self.groups.items():
            found += group[positions[priority] :] + group[: positions[priority]]
        return found[: self.count]
