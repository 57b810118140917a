"""Evidence from the v2 API about revisions that no acknowledged write created, for `linear`.

    event for k at 12 with prevNode from 7      7 put k with that value and created index, and
                                                watchers of 12 know the previous value
    response at index 9 with the node from 7    7 put k likewise; 8 and 9 did not change k
    watch from 5: events at 8 and 12            5 to 7 and 9 to 11 were refreshes or other keys

An event's action and value are certain. Like `silence`, the other evidence rules out a candidate
only while other candidates remain. `linear` has the details.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from itertools import pairwise
from math import inf
from typing import Any

from sim.check.history import Operation
from sim.check.spans import Spans
from sim.check.v2_records import V2Node, V2Response, V2Set, V2Watch

EVERYTHING = b"/"
GONE = ("delete", "compareAndDelete", "expire")


class V2Evidence:
    """The `events` that watches received and the `nodes` in responses, by revision and key.

    `resting` has the IDs of the watches that have caught up.
    """

    def __init__(
        self,
        watches: Iterable[V2Watch] = (),
        operations: Iterable[Operation] = (),
        resting: Collection[int] = (),
    ) -> None:
        self.events: dict[int, dict[bytes, V2Response]] = defaultdict(dict)
        self.nodes: dict[int, dict[bytes, V2Node]] = defaultdict(dict)
        self._silent = Spans()
        self._alone = Spans()
        for watch in watches:
            self._listen(watch, watch.id in resting)
        for op in operations:
            if type(op.response) is V2Response:
                self._show(op.response, op.revision)

    def _listen(self, watch: V2Watch, is_resting: bool) -> None:
        for event in watch.events:
            self.events[event.node.modified][event.node.key] = event
            self._show(event, event.node.modified)
        if not watch.began_at or watch.is_cleared:
            return
        ends: list[float] = [(watch.wait_index or watch.began_at + 1) - 1]
        ends += [event.node.modified for event in watch.events]
        if is_resting:
            ends.append(inf)
        for after, before in pairwise(ends):
            self._silent.add(watch.key, after, before)

    def _show(self, response: V2Response, revision: int) -> None:
        action, node, prev = response
        if action == "get":
            self._alone.add(node.key, node.modified, revision + 1)
        elif prev is not None:
            self.nodes[prev.modified][prev.key] = prev
            self._alone.add(prev.key, prev.modified, revision)
        if action not in GONE:
            self.nodes[node.modified][node.key] = node

    def contradicts(self, revision: int, done: Sequence[V2Response]) -> bool:
        """Whether watches received other events than `done`, from `v2_model.events_of`."""
        told = self.events.get(revision)
        if told is None:
            return False
        found = {event.node.key: (event.action, event.node.value) for event in done}
        return any(
            found.get(key) != (event.action, event.node.value) for key, event in told.items()
        )

    def denies(self, revision: int, request: Any, done: Sequence[V2Response]) -> bool:
        """Whether the evidence speaks against this effect of a request of unknown outcome."""
        is_refresh = type(request) is V2Set and request.refresh
        return self.disputes(revision, done) or any(
            self._alone.cover(event.node.key, revision)
            or (not is_refresh and self._is_silent(event.node.key, revision))
            for event in done
        )

    def disputes(self, revision: int, done: Sequence[V2Response]) -> bool:
        """Whether any received event or returned node differs."""
        told, shown = self.events.get(revision), self.nodes.get(revision)
        if told is None and shown is None:
            return False
        found = {event.node.key: event for event in done}
        return any(found.get(key) != event for key, event in (told or {}).items()) or any(
            key not in found or found[key].node != node for key, node in (shown or {}).items()
        )

    def _is_silent(self, key: bytes, revision: int) -> bool:
        return self._silent.cover(key, revision) or self._silent.cover(EVERYTHING, revision)
