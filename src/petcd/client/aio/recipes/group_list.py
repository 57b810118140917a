"""Lists and deletes the consumer groups of a topic.

A group exists while it has the key `TOPIC/groups/GROUP/position`. There is no other list that could
disagree with these keys. The creation of a group also rewrites `TOPIC/writers/groups`, so that a
publisher can delete messages on the condition that it knows all groups. A role without that key
can still create a group, which can then miss the deletion of messages that is under way.

`petcd.client.blocking.recipes.group_list` is generated from this file.
"""

import re
from typing import Any, NamedTuple

from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.aio.recipes.message_log import MessageLog
from petcd.client.codecs import to_bytes
from petcd.client.requests import txn
from petcd.client.transactions import Comparison, Delete, Get, Key, Txn

PAGE_KEYS = 200
GROUPS, POSITION = "/groups/", "/position"
_JOB = re.compile(r"(.*/(?:jobs|claims|dead|last-errors))/(?:later/\d{13}/)?\d{3}/[^/]+", re.S)
"""Matches the keys of which a group can have any number. A listing skips their directories."""


class Groups(NamedTuple):
    """The groups of a topic."""

    positions: dict[str, int]
    """Each group has copied the messages up to its position."""
    is_complete: Comparison
    """Holds until another group is created."""


class GroupList:
    """The groups of one topic. A deadline of None means the client's timeout."""

    def __init__(self, context: RecipeContext[Any], log: MessageLog) -> None:
        self._context = context
        self._log = log
        self.prefix = f"{log.name}{GROUPS}"

    async def read(self, until: float | None) -> Groups:
        """Read the groups' positions. Raises ClientError."""
        log, positions, began = self._log, dict[str, int](), 0
        start, end = self.prefix, self.prefix[:-1] + "0"
        while start:
            page = await log.page(Get(start=start, end=end, keys_only=True, limit=PAGE_KEYS), until)
            began = began or page.revision
            for key in [pair.key for pair in page if pair.key.endswith(POSITION)]:
                stored = await log.page(Get(key), until)
                if stored and stored[0].raw_value.isdigit():
                    positions[key[len(self.prefix) : -len(POSITION)]] = int(stored[0].raw_value)
            start = _after(page[-1].key) if page.more else ""
        return Groups(positions, Key(log.new_groups).revision < began + 1)

    async def count_jobs(self, name: str, until: float) -> int:
        """Count the messages that a group has copied and not finished, including dead ones."""
        keys = QueueKeys(self.prefix + name)
        counting = [Get(prefix=prefix, count_only=True) for prefix in (keys.jobs, keys.dead)]
        return sum([(await self._log.page(wanted, until)).count for wanted in counting])

    async def delete(self, name: str, until: float) -> bool:
        """Delete a group with its jobs, and return whether it existed. Raises ClientError."""
        names = (await self.read(until)).positions
        if name not in names:
            return False
        # The group "eu/billing" has its keys within the prefix of the group "eu".
        nested = [f"{self.prefix}{other}/" for other in names if other.startswith(f"{name}/")]
        start, deleting = f"{self.prefix}{name}/", list[Delete]()
        for prefix in sorted(nested, key=to_bytes):
            if to_bytes(prefix) > to_bytes(start):
                deleting.append(Delete(start=start, end=prefix))
                start = prefix[:-1] + "0"
        deleting.append(Delete(start=start, end=f"{self.prefix}{name}0"))
        await self._context.send(txn.transaction(self._context.raw, Txn([], deleting)), until)
        return True


def _after(key: str) -> str:
    """Return where the listing continues after `key`."""
    job = _JOB.fullmatch(key)
    return job[1] + "0" if job else key + "\0"
