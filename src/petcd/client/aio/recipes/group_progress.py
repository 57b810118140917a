"""How far a consumer group has copied its topic.

    GROUP/position            the position of the last message copied to the queue
    GROUP/writers/progress    "POSITION PASSED SKIPPED": the numbers of messages that were published
                              up to POSITION, and that the group missed

Every change rewrites `position`, and compares its revision. Releases before 0.6.0 advance only
`position`, so PASSED is valid only if the two positions are equal. PASSED is `?` if the consumer's
role does not cover the topic's counter.

`petcd.client.blocking.recipes.group_progress` is generated from this file.
"""

import re
from contextlib import suppress
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.message_log import MessageLog, Published, Start
from petcd.client.requests import txn
from petcd.client.results import KeyValue, TransactionResult
from petcd.client.transactions import Get, Key, Put, Txn

_PROGRESS = re.compile(rb"(\d+) (-?\d+|\?) (\d+)")


class Progress(NamedTuple):
    """The contents of a group's keys."""

    position: int
    passed: int | None = None
    skipped: int = 0
    revision: int = 0
    """The revision of the position key, or 0 if the group does not exist yet."""
    has_moved: bool = False
    """Whether the position has been updated. Creating the group copies no messages."""
    announced: int = 0
    """The revision of `writers/progress`. It is above `revision` while a consumer is copying."""


def _decode(stored: KeyValue[bytes], counted: KeyValue[bytes] | None) -> Progress:
    position, announced = max(int(stored.raw_value), 0), counted.revision if counted else 0
    progress = Progress(position, None, 0, stored.revision, stored.version > 1, announced)
    if found := counted and _PROGRESS.fullmatch(counted.raw_value):
        passed = int(found[2]) if int(found[1]) == position and found[2] != b"?" else None
        progress = progress._replace(passed=passed, skipped=int(found[3]))
    return progress


class GroupProgress:
    """Reads and writes the progress of the group `name`, which starts after position `after`."""

    def __init__(
        self, context: RecipeContext[Any], log: MessageLog, name: str, after: int | None
    ) -> None:
        self.position_key = f"{name}/position"
        self.reader = f"the consumer group {name!r}"
        self._context = context
        self._log = log
        self._progress_key = f"{name}/writers/progress"
        self._reads = [Get(self.position_key), Get(self._progress_key)]
        self._start = Start(context, self.position_key, after)

    async def join(self, until: float) -> tuple[Progress, Published]:
        """Read the group's progress and the topic's counter, and create the group if it is new."""
        exists, counter = [Key(self.position_key).version > 0], Get(self._log.counter)
        retained = Get(prefix=self._log.prefix, count_only=True)
        try:
            read = await self._send(
                Txn(exists, [*self._reads, counter], [retained, counter]), until
            )
            counted = read.responses.pop()
            published = counted.version if counted else 0
        except e.PermissionDenied:
            read, published = await self._send(Txn(exists, self._reads), until), None
        if read.succeeded:
            progress = _decode(*read.responses)
        else:
            progress = await self._initial(until)
            if not progress.position and published is not None:
                progress = progress._replace(passed=published - read.responses[0].count)
            progress = await self.create(progress, until)
        return progress, Published(published, read.revision)

    async def create(self, new: Progress, until: float) -> Progress:
        """Create the group, unless another consumer is faster. Return the group's progress."""
        if new.passed is None:
            new = new._replace(passed=await self._log.passed(new.position, self.reader, until))
        creating = self.changing(new, new)
        then = [*creating.then, Put(self._log.new_groups, b"")]
        try:
            result = await self._send(Txn(creating.when, then, self._reads), until)
        except e.PermissionDenied:  # A role that only creates groups needs only their position.
            await self._send(Txn(creating.when, creating.then[:1]), until)
            return await self.position(0, until)
        if result.succeeded:
            return new._replace(revision=result.revision, announced=result.revision)
        return _decode(*result.responses)

    def changing(self, old: Progress, new: Progress) -> Txn:
        """Return the transaction that stores `new`, if the group's progress is still `old`."""
        then = [Put(self.position_key, b"%d" % new.position), self._put(new)]
        return Txn([Key(self.position_key).revision == old.revision], then)

    async def announce(self, old: Progress, until: float) -> int:
        """Announce a copy. Return the new revision, or 0 if another consumer was faster."""
        when = [
            Key(self.position_key).revision == old.revision,
            Key(self._progress_key).revision == old.announced,
        ]
        result = await self._send(Txn(when, [self._put(old)]), until)
        return result.revision if result.succeeded else 0

    def _put(self, progress: Progress) -> Put:
        passed = "?" if progress.passed is None else progress.passed
        return Put(self._progress_key, f"{progress.position} {passed} {progress.skipped}")

    async def position(
        self, revision: int, until: float, counted: KeyValue[bytes] | None = None
    ) -> Progress:
        """Read the group's position. The result has counts only if `counted` is given."""
        stored = await self._log.page(Get(self.position_key, revision=revision), until)
        return _decode(stored[0], counted) if stored else await self._initial(until)

    async def unread(self, revision: int) -> tuple[Progress, int, int]:
        """Return the progress, and the numbers of retained and deleted messages after it."""
        counted = None
        with suppress(e.PermissionDenied):
            page = await self._log.page(Get(self._progress_key, revision=revision), None)
            counted = next(iter(page), None)
        progress = await self.position(revision, self._context.deadline(None), counted)
        retained = await self._log.count_after(progress.position, revision, None)
        if progress.passed is None or not (published := await self._log.published(revision, None)):
            return progress, retained, 0
        return progress, retained, max(published - progress.passed - retained, 0)

    async def _initial(self, until: float) -> Progress:
        """Return the progress of a group that does not exist yet."""
        after = await self._start.position(until)
        if after and after > await self._context.revision(self.position_key, until):
            after = 0  # The position is from before a reset of the cluster.
        return Progress(after)

    async def _send(self, wanted: Txn, until: float) -> TransactionResult[bytes]:
        return await self._context.send(txn.transaction(self._context.raw, wanted), until)
