"""The console's methods on locks, queues and services, for a member and for `petcd console`.

The client library owns the layout of the keys, and does the work as the caller (`caller_channel`).
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from typing import Any, Final

from petcd.api.console.caller_channel import caller_context
from petcd.api.console.walks import bounded
from petcd.api.errors import status_of
from petcd.client import errors as e
from petcd.client.aio.recipes import survey
from petcd.client.aio.recipes.context import RecipeContext
from petcd.client.aio.recipes.inventory import Inventory
from petcd.client.aio.recipes.job_keys import QueueKeys
from petcd.client.aio.recipes.queue import Queue
from petcd.client.aio.recipes.topic import Topic
from petcd.client.codecs import to_bytes, to_text
from petcd.client.job_reports import JobInfo
from petcd.client.results import KeyValue
from petcd.transport.grpc_status import INTERNAL
from petcd.transport.router import Router
from petcd.wire import console, rpcs
from petcd.wire.codec import DecodeError, Message

PARTICIPANTS_MAX: Final = 200
JOBS_MAX: Final = 1000
LISTED_BYTES_MAX: Final = 16 << 20
"""A listing ends early once it has read this much. The page repeats it every few seconds."""
EXCERPT_BYTES: Final = 200
ERROR_BYTES: Final = 2000
WRITER_TTL_S: Final = 60
"""The TTL of the lease that makes a change of a job idempotent. It outlasts the request."""

Context = RecipeContext[bytes]
Handler = Callable[[Context, Any], Awaitable[Message]]


class Recipes:
    """Runs one task for each call. The library's requests go to the methods of `store`."""

    def __init__(self, store: Router) -> None:
        self._store = store
        self._tasks: set[asyncio.Task[None]] = set()

    def register(self, router: Router) -> None:
        """Add the methods to the router."""
        handlers: dict[str, Handler] = {
            "FindRecipes": _find,
            "ShowRecipe": _show,
            "Jobs": _jobs,
            "ChangeJob": _change,
        }
        for name, handler in handlers.items():
            router.serve(rpcs.CONSOLE, **{name: partial(self._handle, rpcs.CONSOLE[name], handler)})

    def stop(self) -> None:
        """Cancel the running calls."""
        for task in self._tasks:
            task.cancel()

    def _handle(self, rpc: rpcs.Rpc, handler: Handler, call: Any, body: bytes) -> None:
        try:
            request = rpc.request.decode(body)
        except DecodeError as error:
            call.fail(*status_of(error))
            return
        task = asyncio.get_running_loop().create_task(self._respond(handler, call, request))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        if rpc.effect is rpcs.READ:  # A change continues, so that it also releases its lease.
            call.on_cancel = task.cancel

    async def _respond(self, handler: Handler, call: Any, request: Message) -> None:
        try:
            call.reply((await handler(caller_context(self._store, call), request)).encode())
        except e.ClientError as error:
            call.fail(error.code, error.message)
        except Exception:
            call.fail(INTERNAL, "internal error")
            raise


async def _find(context: Context, request: console.FindRecipesRequest) -> Message:
    found, next_key = await survey.find(context, request.key, request.range_end)
    recipes = [console.Recipe(kind=kind, name=to_bytes(name)) for kind, name in found]
    return console.FindRecipesResponse(recipes=recipes, next_key=next_key)


async def _show(context: Context, recipe: console.Recipe) -> Message:
    name = to_text(recipe.name)
    if recipe.kind == survey.QUEUE:
        return await _queue_state(context, name)
    if recipe.kind == survey.SERVICE:
        return await _service_state(context, name)
    if recipe.kind not in (survey.LOCK, survey.READ_WRITE_LOCK):
        raise e.invalid(f"{recipe.kind!r:.60} is not a kind of recipe")
    read = survey.lock if recipe.kind == survey.LOCK else survey.read_write_lock
    lock = await read(context, name, PARTICIPANTS_MAX)
    waiters = [_participant(pair, pair.key[len(name) + 1 :], pair.raw_value) for pair in lock.keys]
    for waiter, pair in zip(waiters, lock.keys, strict=True):
        waiter.is_foreign = survey.lock_of(pair) != (recipe.kind, name)
    return console.RecipeState(participants=waiters, total=lock.total, holders=lock.holders)


def _participant(pair: KeyValue[bytes], name: str, detail: bytes) -> console.Participant:
    return console.Participant(
        key=pair.raw_key,
        name=name.encode(errors="backslashreplace"),
        detail=detail[:EXCERPT_BYTES],
        lease=pair.lease,
        create_revision=pair.create_revision,
    )


async def _service_state(context: Context, name: str) -> Message:
    state = console.RecipeState()
    async for pair, address, metadata in survey.instances(context, name):
        state.total += 1
        if state.total <= PARTICIPANTS_MAX:
            state.participants.append(_participant(pair, address, metadata))
    return state


async def _queue_state(context: Context, name: str) -> Message:
    queue = await _open_queue(context, name)
    counts = await queue.counts()
    return console.RecipeState(
        waiting=counts.waiting,
        delayed=counts.delayed,
        running=counts.running,
        dead=counts.dead,
        skipped=counts.skipped,
        is_group=type(queue) is not Queue,
    )


async def _open_queue(context: Context, name: str) -> Queue[bytes]:
    """Return a queue or a consumer group. Its limits do not matter, because it gets no new job."""
    if not (found := await survey.group_named(context, name)):
        return Queue(context, name, ttl=WRITER_TTL_S, attempts=1, max_jobs=1, max_age=inf)
    topic = Topic(
        context, found.topic, ttl=WRITER_TTL_S, capacity=None, max_messages=None, max_age=inf
    )
    return topic.group(found.group, after=0)


async def _jobs(context: Context, request: console.JobsRequest) -> Message:
    keys, response = QueueKeys(to_text(request.queue)), console.JobsResponse()
    queue = await _open_queue(context, keys.name)
    if request.id:
        job = await queue.get(to_text(request.id))
        return console.JobsResponse(jobs=[] if job is None else [_job(keys, job)])
    read_bytes = 0
    async for job in Inventory(context, keys).jobs(dead=True) if request.dead else queue.jobs():
        if (job.state == "dead") != request.dead:
            break
        if len(response.jobs) == bounded(request.limit, JOBS_MAX) or read_bytes > LISTED_BYTES_MAX:
            response.more = True
            break
        read_bytes += len(job.pair.raw_value)
        response.jobs.append(_job(keys, job))
    return response


def _job(keys: QueueKeys, job: JobInfo[bytes]) -> console.Job:
    worker = job.worker
    return console.Job(
        id=to_bytes(job.id),
        key=job.pair.raw_key,
        revision=job.pair.revision,
        state=job.state,
        priority=min(job.priority, 1 << 32),  # A foreign key can have any number.
        attempts=job.attempts,
        value=job.pair.raw_value[:EXCERPT_BYTES],
        last_error=to_bytes(job.last_error or "")[:ERROR_BYTES],
        worker=to_bytes(f"{worker.host}:{worker.pid}") if worker else b"",
        started_ms=round((worker.started_at or 0) * 1000) if worker else 0,
        is_unread=not job.pair.key.startswith((keys.jobs, keys.dead)),
    )


async def _change(context: Context, request: console.ChangeJobRequest) -> Message:
    queue, id = await _open_queue(context, to_text(request.queue)), to_text(request.id)
    # A finished job's ID can be used again, so the revision identifies the job.
    job = await queue.get(id)
    if job is None or job.pair.revision != request.revision:
        return console.ChangeJobResponse()
    inventory = Inventory(context, QueueKeys(to_text(request.queue)))
    try:
        with queue.writer.borrow() as writer:
            is_changed = await inventory.change(writer, job, revives=request.revive)
    finally:
        await queue.writer.owner.close()
    return console.ChangeJobResponse(succeeded=is_changed)
