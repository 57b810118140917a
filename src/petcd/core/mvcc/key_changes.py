"""Lists the past changes of a range, newest first, with their authors.

The changes are found in the index, so a page costs a lookup for each key of the range, however long
the history of other keys is. The list shows what a read at the compact revision or later can see.
A compaction during the search only shortens the page, so no revision is pinned.
"""

from collections.abc import Generator
from typing import Final

from petcd.base import steps
from petcd.base.steps import StepBudget
from petcd.core.mvcc.authors import author_of
from petcd.core.mvcc.errors import FutureRevision
from petcd.core.mvcc.keyspace import KeySpace
from petcd.core.mvcc.revision import SUB_END
from petcd.wire.history import ChangesRequest, ChangesResponse, KeyChange
from petcd.wire.kv import KeyValue
from petcd.wire.ranges import FROM_KEY

PAGE_CHANGES = 1000
"""The most changes of a page. The search sorts three times as many in one step."""
PAGE_BYTES: Final = 1 << 20
"""A page ends with the change that reaches this size."""

type Found = tuple[int, int, bool, bytes]
"""The main and sub revision of a change, whether it is a deletion, and its key."""


def changes_steps(
    space: KeySpace, request: ChangesRequest
) -> Generator[None, None, ChangesResponse]:
    """Return one page of changes, without a header. Raises FutureRevision."""
    if request.revision > space.revision:
        raise FutureRevision(request.revision, space.revision)
    found = yield from _newest_steps(space, request)
    response, budget = ChangesResponse(), StepBudget(steps.STEP_REQUESTS)
    revisions: set[int] = set()
    size_bytes = 0
    for count, (main, sub, is_deletion, key) in enumerate(found):
        if main not in revisions and 0 < request.limit <= len(revisions):
            break
        if count == PAGE_CHANGES or size_bytes >= PAGE_BYTES:
            response.next_revision, response.next_sub_end = main, sub + 1
            break
        change_bytes = 0
        if _is_visible(space, (main, sub, is_deletion, key)):
            change = _read(space, (main, sub, is_deletion, key))
            response.changes.append(change)
            revisions.add(main)
            pairs = [kv for kv in (change.kv, change.prev_kv) if kv is not None]
            change_bytes = sum([len(kv.key) + len(kv.value) for kv in pairs])
            size_bytes += change_bytes
            if request.keys_only:
                for kv in pairs:
                    kv.value = b""
        if budget.spend(3 + change_bytes // (4 * steps.ROW_BYTES)):
            yield
    response.compact_revision = max(space.compact_revision, 0)
    response.compact_time_ms = author_of(space.backend, response.compact_revision)[0]
    return response


def _newest_steps(space: KeySpace, request: ChangesRequest) -> Generator[None, None, list[Found]]:
    """Return the changes of the page and one more, newest first."""
    start = request.key or FROM_KEY
    end = b"" if request.range_end == FROM_KEY else request.range_end or start + b"\0"
    last = request.revision if request.revision > 0 else space.revision
    sub_end = request.sub_end if request.sub_end > 0 else SUB_END
    wanted, budget = PAGE_CHANGES + 1, StepBudget(steps.STEP_KEYS)
    found: list[Found] = []
    while keys := space.index.known_keys(start, end, steps.STEP_KEYS):
        for key in keys:
            records = space.index.changes_before(key, last, sub_end, wanted)
            found += [(main, sub, is_deletion, key) for main, sub, is_deletion in records]
            if len(found) >= 2 * wanted:
                found = sorted(found, reverse=True)[:wanted]
            if budget.spend(1 + len(records)):
                yield
        start = keys[-1] + b"\0"
    return sorted(found, reverse=True)[:wanted]


def _is_visible(space: KeySpace, found: Found) -> bool:
    main, sub, is_deletion, key = found
    compacted = space.compact_revision
    if space.hidden.has(key, main):
        return False
    if main > compacted:
        return True
    return main == compacted if is_deletion else space.index.at(key, compacted) == (main, sub)


def _read(space: KeySpace, found: Found) -> KeyChange:
    main, sub, is_deletion, key = found
    time_ms, user = author_of(space.backend, main)
    change = KeyChange(time_ms=time_ms, user=user or "", is_user_known=user is not None)
    if is_deletion:
        change.kv = KeyValue(key=key, mod_revision=main)
    else:
        change.kv = KeyValue.decode(space.row(main, sub))
    prev = space.index.at(key, main, sub) if main > space.compact_revision else None
    if prev is not None and not space.hidden.has(key, prev[0]):
        change.prev_kv = KeyValue.decode(space.row(*prev))
    return change
