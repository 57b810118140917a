"""Finds locks, queues and services by their keys, and reads who holds a lock. For the web console.

A search reads key names, and skips most of a long queue. It reads the values of only those
keys that the name does not decide.

`petcd.client.blocking.recipes.survey` is generated from this file.
"""

import json
import re
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import replace
from itertools import groupby
from typing import Any, NamedTuple

from petcd.client import errors as e
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.group_list import GROUPS, POSITION
from petcd.client.aio.recipes.lock_queue import READERS, SEQUENCE_DIGITS, WRITERS
from petcd.client.aio.recipes.lookup import READ_JOBS_MAX, pages
from petcd.client.aio.recipes.message_log import MessageLog
from petcd.client.aio.recipes.queue_names import JOB
from petcd.client.aio.recipes.registry import decode_service
from petcd.client.codecs import to_bytes
from petcd.client.requests import kv
from petcd.client.results import KeyValue, Page
from petcd.client.transactions import Get
from petcd.wire.lock_queue import waiter_key
from petcd.wire.ranges import FROM_KEY

LOCK, READ_WRITE_LOCK, QUEUE, SERVICE = "lock", "read-write lock", "queue", "service"
PREFIX = "services/"
"""The default prefix of a registry. A namespace may precede it."""
READS_MAX = 40
"""A search returns after the page on which it has sent this many requests."""
VALUES_PER_READ = 100
_LEASED = re.compile(r"/(-?[1-9a-f][0-9a-f]{0,15})\Z")
_MARKERS = "/writers"
"""The directory of the marker keys (see `writer`), whose values are numbers."""
_NO_LOCK = re.compile(r"/(waiters|writers/expiry/\d+)\Z")
"""The other directories whose keys end with their lease: those of `idle_worker`, `double_barrier`
and `copier`."""

Recipe = tuple[str, str]
"""A kind and a name."""


class LockState(NamedTuple):
    """The oldest `keys` of a lock's `total` keys. The first `holders` of all keys hold the lock."""

    keys: list[KeyValue[bytes]]
    total: int
    holders: int


class GroupName(NamedTuple):
    """The two parts of the name of a consumer group's queue."""

    topic: str
    group: str


async def find(context: RecipeContext[Any], start: bytes, end: bytes) -> tuple[list[Recipe], bytes]:
    """Return the recipes in the first part of a range, and the start of the rest or b""."""
    found, reads, start = set[Recipe | None](), 0, start or FROM_KEY
    bound = None if end == FROM_KEY else end or start + b"\0"
    while start and reads < READS_MAX:
        page = await _page(
            context, Get(start=start, end=bound, keys_only=True, limit=READ_JOBS_MAX)
        )
        reads += 1
        for needs_values, run in groupby(page, _needs_value):
            pairs = list(run)
            if not needs_values:
                found.update(map(_recipe_of, pairs))
                continue
            wanted = Get(start=pairs[0].key, end=pairs[-1].key + "\0", limit=VALUES_PER_READ)
            async for values in pages(context, wanted):
                found.update(map(_recipe_of, values))
                reads += 1
        start = _after(page[-1]) if page.more else b""
        if bound is not None and start >= bound:
            start = b""
    return sorted(filter(None, found)), start


def _after(last: KeyValue[bytes]) -> bytes:
    """Return where a search continues. One job is enough to find a queue."""
    job = JOB.fullmatch(last.key)
    return to_bytes(f"{job[1]}/{job[2]}0") if job else last.raw_key + b"\0"


def _needs_value(pair: KeyValue[bytes]) -> bool:
    key = pair.key
    if PREFIX in key or (GROUPS in key and key.endswith(POSITION)):
        return True
    if not (leased := _LEASED.search(key)):
        return False
    if pair.lease:
        return key[: leased.start()].endswith(_MARKERS)
    # etcd 3.7 returns a key's lease only with its value. The IDs that a cluster chooses are long.
    return len(leased[1]) >= SEQUENCE_DIGITS


def _recipe_of(pair: KeyValue[bytes]) -> Recipe | None:
    key = pair.key
    if job := JOB.fullmatch(key):
        return QUEUE, job[1]
    if GROUPS in key and key.endswith(POSITION) and pair.raw_value.isdigit():
        return QUEUE, key.removesuffix(POSITION)
    if PREFIX in key and (service := decode_service("", pair)) and PREFIX in service.name:
        return SERVICE, service.name
    return lock_of(pair)


def lock_of(pair: KeyValue[bytes]) -> Recipe | None:
    """Return the lock for which a key waits, or None if the key is no waiter."""
    name = pair.key.rpartition("/")[0]
    if not pair.lease or pair.raw_key != waiter_key(to_bytes(name), pair.lease):
        return None
    if _NO_LOCK.search(name) or (name.endswith(_MARKERS) and pair.raw_value.isdigit()):
        return None
    if name.endswith((READERS, WRITERS)):
        return READ_WRITE_LOCK, name.rpartition("/")[0]
    return LOCK, name


async def lock(context: RecipeContext[Any], name: str, limit: int) -> LockState:
    """Read a lock's queue. Every key with the lock's prefix blocks the younger keys."""
    page = await _page(context, Get(prefix=f"{name}/", sort="create_revision", limit=limit))
    return LockState(list(page), page.count, min(page.count, 1))


async def read_write_lock(context: RecipeContext[Any], name: str, limit: int) -> LockState:
    """Read a read-write lock. The readers before the first writer hold it, or else that writer."""
    wanted = Get(prefix=f"{name}{WRITERS}/", sort="create_revision", limit=limit)
    writers = await _page(context, wanted)
    wanted = replace(wanted, prefix=f"{name}{READERS}/", revision=writers.revision)
    readers = await _page(context, wanted)
    holders = readers.count
    if writers:
        before = writers[0].create_revision
        wanted = replace(wanted, limit=0, keys_only=True, max_create_revision=before)
        holders = len(await _page(context, wanted)) or 1
    keys = sorted([*writers, *readers], key=lambda pair: pair.create_revision)
    return LockState(keys[:limit], writers.count + readers.count, holders)


async def instances(
    context: RecipeContext[Any], name: str
) -> AsyncIterator[tuple[KeyValue[bytes], str, bytes]]:
    """Yield the key, the address and the JSON metadata of each instance under the prefix `name`."""
    async for page in pages(context, Get(start=f"{name}/", end=f"{name}0", limit=VALUES_PER_READ)):
        for pair in page:
            if (service := decode_service("", pair)) and service.name == name:
                text = json.dumps(service.metadata, ensure_ascii=False, separators=(",", ":"))
                metadata = text.encode(errors="backslashreplace") if service.metadata else b""
                yield pair, service.address, metadata


async def group_named(context: RecipeContext[Any], name: str) -> GroupName | None:
    """Return the consumer group whose queue has `name`, or None for another queue.

    If the name can be split in several ways, the topic is the longest one that has had messages.
    """
    cuts = [at for at in range(1, len(name)) if name.startswith(GROUPS, at)]
    position = await _page(context, Get(name + POSITION)) if cuts else None
    if not position or not position[0].raw_value.isdigit():
        return None
    while len(cuts) > 1 and not await _has_had_messages(MessageLog(context, name[: cuts[-1]])):
        cuts.pop()
    return GroupName(name[: cuts[-1]], name[cuts[-1] + len(GROUPS) :])


async def _has_had_messages(log: MessageLog) -> bool:
    for prefix in (log.prefix, log.counter):
        with suppress(e.PermissionDenied):
            if (await log.page(Get(prefix=prefix, count_only=True), None)).count:
                return True
    return False


async def _page(context: RecipeContext[Any], wanted: Get) -> Page[bytes]:
    return await context.send(kv.page(context.raw, wanted))
