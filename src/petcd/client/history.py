"""Detects that a cluster's history was replaced, as it is by a restore from a snapshot.

A restored cluster uses revisions again for other changes. A watch that simply resumed would skip
those changes, and its consumer would keep the changes that the cluster has lost. The history counts
as replaced in any of these cases:

1. The cluster ID differs.
2. A linearizable read returns a lower revision than the client has seen.
3. A read at a past revision contradicts a witness. The witnesses are the watch's last events, or
   before its first event, a summary of the watched keys at its start.
4. The watch receives an event for a revision that had none (see `watch_session`).

None of them occurs within one history, in which the past never changes. The reads are linearizable,
so a lagging member or a restart raises no false alarm. They need only the watch's own permission,
and work on etcd.

Cases 3 and 4 matter only if a restore keeps the cluster ID, and the cluster passes the old revision
before the client reconnects. They cannot detect that restore if the cluster has also compacted the
witnesses' revisions, or has repeated the witnessed writes at the same revisions.
"""

from collections import deque
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress

from petcd.client.errors import ClientError, Compacted
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, EventType, RangeRequest, RangeResponse, SortOrder, SortTarget

EVENTS_KEPT = 3
"""How many events serve as witnesses. Each costs one or two reads after a reconnection."""
SORTED_KEYS_MAX = 10_000
"""The summary of a larger range is only its number of keys, because etcd loads every value of a
range to find the newest key."""

type Reads[T] = Generator[RangeRequest, RangeResponse, T]
"""Yields requests. The caller sends it each response, or throws each permanent ClientError."""
type Contents = tuple[int, list[tuple[int, bytes]]]
"""The count of a range response, and the modification revision and value of each key."""
type Witness = tuple[RangeRequest, Contents]


class History:
    """What one watch has seen of its cluster's history. It outlives the watch's streams.

    `revision` is a revision that the cluster is known to have reached. A caller that reads its keys
    again after every broken stream needs no summary, and passes `summarizes=False`.
    """

    def __init__(self, revision: int = 0, *, summarizes: bool = True) -> None:
        self.cluster_id = 0
        self.revision = revision
        self.quiet_from = 0
        """The revision after the watch's last event, or its first revision. 0 before the start."""
        self._needs_summary = summarizes
        self._summary: list[Witness] = []
        self._events: deque[Event] = deque(maxlen=EVENTS_KEPT)

    def record(self, revision: int, events: Sequence[Event]) -> None:
        """Record that the cluster has reached `revision`, and has delivered `events`."""
        self.revision = max(self.revision, revision)
        self._events += events[-EVENTS_KEPT:]

    def check(self, created: ResponseHeader, keys: RangeRequest) -> Reads[bool]:
        """Return whether the member that has just created a watch continues this history.

        `created` is the header of the member's response. `keys` selects the watched keys at the
        revision before the watch's next event.
        """
        if 0 != self.cluster_id != created.cluster_id != 0:  # A proxy may omit the ID.
            return False
        witnesses = list(_witnesses_of(self._events)) or self._summary
        if witnesses or created.revision < self.revision:
            # etcd's leasing proxy would serve a single key from its cache, with an old revision.
            current = yield RangeRequest(key=keys.key, range_end=keys.key + b"\0", count_only=True)
            if current.header is not None and current.header.revision < self.revision:
                return False
        for request, contents in witnesses:
            with suppress(Compacted):
                if _contents((yield request)) != contents:
                    return False
        self.cluster_id = self.cluster_id or created.cluster_id
        self.revision = max(self.revision, keys.revision)
        if self._needs_summary and keys.revision > 1:  # Every history is empty at revision 1.
            with suppress(ClientError):  # The watch reports a compaction or a denial itself.
                self._summary = yield from _summarize(keys)
        self._needs_summary = False
        return True


def _summarize(keys: RangeRequest) -> Reads[list[Witness]]:
    """Read the number of `keys` and the newest of them."""
    if not keys.range_end:
        return [(keys, _contents((yield keys)))]
    key, end, revision = keys.key, keys.range_end, keys.revision
    counting = RangeRequest(key=key, range_end=end, revision=revision, count_only=True)
    counted = yield counting
    if not 0 < counted.count <= SORTED_KEYS_MAX:
        return [(counting, _contents(counted))]
    sorting = RangeRequest(key=key, range_end=end, revision=revision, limit=1, keys_only=True)
    sorting.sort_target, sorting.sort_order = SortTarget.MOD, SortOrder.DESCEND
    newest = yield sorting
    # Members can differ in which key of a transaction they sort first, so read the value by name.
    reading = RangeRequest(key=newest.kvs[0].key, revision=revision)
    return [(sorting, _contents(newest)), (reading, _contents((yield reading)))]


def _witnesses_of(events: Sequence[Event]) -> Iterator[Witness]:
    # A read shows only the last write of a key in each revision.
    last = {(each.kv.key, each.kv.mod_revision): (each, each.kv) for each in events if each.kv}
    for (key, revision), (event, pair) in last.items():
        if event.type == EventType.DELETE:
            yield RangeRequest(key=key, revision=revision - 1, count_only=True), (1, [])
            yield RangeRequest(key=key, revision=revision, count_only=True), (0, [])
        else:
            yield RangeRequest(key=key, revision=revision), (1, [(revision, pair.value)])


def _contents(response: RangeResponse) -> Contents:
    return response.count, [(pair.mod_revision, pair.value) for pair in response.kvs]
