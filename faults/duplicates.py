"""Detects writes that were applied more than once.

The linearizability checker also rejects such a history, but only after a long search, and it stops
at the first revision that it cannot explain. This check is fast and names every duplicate.
"""

from collections import Counter, defaultdict

from sim.check.case import puts_of
from sim.check.history import History, Violation

AT_MOST_ONCE = "a write was applied more than once"


def duplicate_writes(history: History) -> list[Violation]:
    """Report each key-value pair that watchers saw at more revisions than clients had put it."""
    puts = [put for operation in history.operations for put in puts_of(operation.request)]
    sent = Counter((put.key, put.value) for put in puts)
    # A put with `ignore_value` legitimately repeats the key's current value.
    repeatable = {put.key for put in puts if put.ignore_value}
    applied: dict[tuple[bytes, bytes], set[int]] = defaultdict(set)
    for watcher in history.watchers:
        for event in (event for message in watcher.messages for event in message.events):
            if event.kind == "put" and event.kv.key not in repeatable:
                applied[event.kv.key, event.kv.value].add(event.kv.mod_revision)
    return [
        Violation(AT_MOST_ONCE, f"{key!r} = {value!r} at revisions {sorted(revisions)}")
        for (key, value), revisions in applied.items()
        if len(revisions) > max(sent[key, value], 1)
    ]
