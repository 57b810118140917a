"""Records by name.

    a.web.skydns.local   10.0.0.7  ─┐
    b.web.skydns.local   10.0.0.8  ─┴─  web.skydns.local has both, and so has skydns.local

A name has what lies below it, at any depth, and its own record only where nothing does. `*` stands
for any label. Large and small letters are the same.

Each record is listed under all names above it, so that a question costs no search.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

from dns.name import Name

from petcd.dns_server.records import Record

RECORDS_MAX: Final = 4000
"""That a question looks at, of all kinds: as many addresses fit into a reply."""
WILDCARD: Final = b"*"
ANY: Final = b"any"
"""SkyDNS' other word for it, unless there is such a name."""

Labels = tuple[bytes, ...]


def labels_of(name: Name) -> Labels:
    """In small letters, the first one first; the root is the empty label at the end."""
    return tuple([label.lower() for label in name.labels])


class Directory:
    """See the module."""

    def __init__(self) -> None:
        self.revision = 0
        """The newest change that has been seen."""
        self.changes = 0
        """How often answers may have become others."""
        self._of_key: dict[str, Sequence[Record]] = {}
        self._at: dict[Labels, dict[Record, None]] = {}
        self._below: dict[Labels, dict[Record, None]] = {}

    def change(self, records: Iterable[tuple[str, Sequence[Record]]], revision: int) -> None:
        """Keys have other records now; none, where they are gone."""
        for key, new in records:
            for record in self._of_key.pop(key, ()):
                self._drop(record)
            for record in new:
                self._add(record)
            if new:
                self._of_key[key] = new
        self.revision = max(self.revision, revision)
        self.changes += 1

    def _add(self, record: Record) -> None:
        name = labels_of(record.name)
        self._at.setdefault(name, {})[record] = None
        for length in range(1, len(name)):
            self._below.setdefault(name[length:], {})[record] = None

    def _drop(self, record: Record) -> None:
        name = labels_of(record.name)
        _take_out(self._at, name, record)
        for length in range(1, len(name)):
            _take_out(self._below, name[length:], record)

    def exactly(self, name: Name) -> list[Record]:
        """The records of this name alone."""
        return _in_order(self._at.get(labels_of(name), ()))

    def find(self, name: Name) -> list[Record] | None:
        """The records of a name; None where there is no such name."""
        labels = labels_of(name)
        if WILDCARD in labels:
            return self._matching(labels)
        found = self._below.get(labels) or self._at.get(labels)
        if found is not None:
            return grouped(_in_order(found))
        if ANY in labels:
            return self._matching(tuple([WILDCARD if x == ANY else x for x in labels]))
        return None

    def _matching(self, labels: Labels) -> list[Record] | None:
        """Those that a name with `*` stands for: all below the labels behind the last one, whose
        names end as this one."""
        last = len(labels) - labels[::-1].index(WILDCARD)
        below = self._below.get(labels[last:])
        if below is None:
            return None
        length = len(labels)
        matching = (
            record for record in below if _matches(labels_of(record.name)[-length:], labels)
        )
        return grouped(_in_order(matching))


def _take_out(names: dict[Labels, dict[Record, None]], name: Labels, record: Record) -> None:
    del names[name][record]
    if not names[name]:
        del names[name]


def _in_order(records: Iterable[Record]) -> list[Record]:
    return sorted(islice(records, RECORDS_MAX), key=lambda record: record.key)


def _matches(name: Labels, pattern: Labels) -> bool:
    return len(name) == len(pattern) and all(
        wanted in (WILDCARD, label) for label, wanted in zip(name, pattern, strict=True)
    )


def grouped(records: list[Record]) -> list[Record]:
    """Those that belong together: the group of the records that lie highest, and all without a
    group. Where the highest are in several groups all are returned."""
    if not any(record.group for record in records):
        return records
    highest = min(record.key.count("/") for record in records)
    groups = {record.group for record in records if record.key.count("/") == highest} - {""}
    if len(groups) != 1:
        return records
    return [record for record in records if not record.group or record.group in groups]
