"""Indexes DNS records by name.

    a.web.skydns.local   10.0.0.7  ─┐
    b.web.skydns.local   10.0.0.8  ─┴─  web.skydns.local and skydns.local both resolve to these two

A name resolves to the records of all its subdomains, at any depth. The name's own records are used
only if no subdomain has a record. In a query, `*` matches any label. Names are case-insensitive.
The exception is a nested service of the registry: the name `web` never resolves to `web/admin`.

Each record is also indexed under every parent domain of its name, so that a query needs only a
dictionary lookup.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from dns.name import Name

from petcd.tools.dns_server.records import Record

WILDCARD: Final = b"*"
ANY: Final = b"any"
"""In SkyDNS, the label `any` is a wildcard, like `*`. A queried name that contains `any` is first
looked up literally, and `any` acts as a wildcard only if that name does not exist."""

Labels = tuple[bytes, ...]


def labels_of(name: Name) -> Labels:
    """Return the labels in lower case, leftmost first. The last one is the empty root label."""
    return tuple([label.lower() for label in name.labels])


class Directory:
    """An index of the DNS records that are derived from etcd keys. Each record is indexed under its
    own name and under every parent domain of that name."""

    def __init__(self) -> None:
        self.revision = 0
        """The highest etcd revision that has been passed to `change`."""
        self.changes = 0
        """Counts the updates to the records. When this number changes, the cached DNS responses are
        no longer valid."""
        self._of_key: dict[str, Sequence[Record]] = {}
        self._at: dict[Labels, dict[Record, None]] = {}
        self._below: dict[Labels, dict[Record, None]] = {}

    def change(self, records: Iterable[tuple[str, Sequence[Record]]], revision: int) -> None:
        """Replace the DNS records of the given etcd keys.

        `records` pairs each changed key with its new records, which are empty for a deleted key.
        `revision` is the etcd revision after these changes.
        """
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
        _remove(self._at, name, record)
        for length in range(1, len(name)):
            _remove(self._below, name[length:], record)

    def exactly(self, name: Name) -> list[Record]:
        """Return the records of exactly this name, without those under it."""
        return _in_order(self._at.get(labels_of(name), ()))

    def find(self, name: Name) -> list[Record] | None:
        """Return the records that `name` resolves to, or None if the name does not exist."""
        labels = labels_of(name)
        if WILDCARD in labels:
            return self._matching(labels)
        if labels in self._below or labels in self._at:
            level = len(labels)
            found = [x for x in self._below.get(labels, ()) if level not in x.hidden_levels]
            return grouped(_in_order(found or self._at.get(labels, ())))
        if ANY in labels:
            return self._matching(tuple([WILDCARD if x == ANY else x for x in labels]))
        return None

    def _matching(self, labels: Labels) -> list[Record] | None:
        """Return the records that match the wildcard name `labels`.

        The candidates are all records in the domain to the right of the last `*`: for
        `a.*.example`, all records under `example`. A candidate matches if its name ends with
        `labels`, where `*` stands for any one label.
        """
        last = len(labels) - labels[::-1].index(WILDCARD)
        below = self._below.get(labels[last:])
        if below is None:
            return None
        length = len(labels)
        matching = (
            record for record in below if _matches(labels_of(record.name)[-length:], labels)
        )
        return grouped(_in_order(matching))


def _remove(names: dict[Labels, dict[Record, None]], name: Labels, record: Record) -> None:
    del names[name][record]
    if not names[name]:
        del names[name]


def _in_order(records: Iterable[Record]) -> list[Record]:
    return sorted(records, key=lambda record: record.key)


def _matches(name: Labels, pattern: Labels) -> bool:
    return len(name) == len(pattern) and all(
        wanted in (WILDCARD, label) for label, wanted in zip(name, pattern, strict=True)
    )


def grouped(records: list[Record]) -> list[Record]:
    """Filter the records by their SkyDNS `group` field.

    The group is chosen by the top-level records, which are those whose etcd keys have the fewest
    path segments. If the top-level records name exactly one group, return the records of that group
    and the records without a group. If they name no group or several groups, return all records.
    """
    if not any(record.group for record in records):
        return records
    highest = min(record.key.count("/") for record in records)
    groups = {record.group for record in records if record.key.count("/") == highest} - {""}
    if len(groups) != 1:
        return records
    return [record for record in records if not record.group or record.group in groups]
