"""Orders the records of each response, so that load spreads evenly over all instances.

Most clients use the first record. Of N records, each comes first once in a round of N responses.
Every round has a new random order: with a fixed order, a client that uses only every second
response could miss half of the instances.

The other addresses are shuffled, because a client may skip an address or prefer those of its own
network. SRV and MX records are sorted by priority, so that truncation omits the backups first, and
are rotated within each priority. SRV records with weight 0 count as a later priority: HAProxy sends
them no requests, so a truncated response with only those records would leave it without a server.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import sample, shuffle

from dns.rdatatype import MX, SRV

from petcd.tools.dns_server.answers import ResourceRecord

Positions = Mapping[int, int]
"""For each priority, the index of the record that comes first."""


def _priority(record: ResourceRecord) -> int:
    """Return the sort key of an SRV or MX record."""
    has_weight_0 = record.kind == SRV and record.data[2:4] == bytes(2)
    return 2 * int.from_bytes(record.data[:2]) + has_weight_0


class Ordering:
    """Chooses the order of one RRset in successive responses."""

    def __init__(self, records: Sequence[ResourceRecord]) -> None:
        self.has_priorities = bool(records) and records[0].kind in (SRV, MX)
        groups: dict[int, list[ResourceRecord]] = {}
        for each in records:
            priority = _priority(each) if self.has_priorities else 0
            groups.setdefault(priority, []).append(each)
        self._groups = dict(sorted(groups.items()))
        self._rounds: dict[int, list[int]] = {priority: [] for priority in groups}

    def next(self, previous: Positions) -> Positions:
        """Return the positions for the next response.

        `previous` has the positions of the client's last response, if that response was incomplete.
        They advance by one, so that a load balancer replaces one server at a time.
        """
        positions = {}
        for priority, group in self._groups.items():
            if self.has_priorities and priority in previous:
                positions[priority] = (previous[priority] + 1) % len(group)
                continue
            if not self._rounds[priority]:
                self._rounds[priority] += range(len(group))
                shuffle(self._rounds[priority])
            positions[priority] = self._rounds[priority].pop()
        return positions

    def records(self, positions: Positions, records_max: int) -> list[ResourceRecord]:
        """Return at most `records_max` records in the order for `positions`."""
        found: list[ResourceRecord] = []
        for priority, group in self._groups.items():
            first = positions[priority]
            others = group[first + 1 :] + group[:first]
            if not self.has_priorities and len(others) > 1:
                others = sample(others, min(len(others), records_max))
            found += [group[first], *others]
        return found[:records_max]
