"""The rows that compare a feature with itself at a tenth of the size.

The peer's time is what linear growth predicts from the smaller size, so a linear feature has a
ratio of at least 1, and a quadratic feature one near 0.1. An operation on one item must not grow
at all. The times include the member and its client.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial, update_wrapper
from itertools import batched, count, islice
from pathlib import Path

import petcd
from bench.features import rendering
from bench.features.lab import (
    Lab,
    Member,
    Row,
    Side,
    Sides,
    command_cost_s,
    flags_for,
    json_value,
    own_cost_s,
    program,
)
from testkit.servers import ServerFailed

FACTOR = 10
TARGET = 0.5
CONCURRENT_WRITES = 100
LOOKUPS = 50


def _row(side: Callable[[Lab, int], Side], size: int, *, is_constant: bool = False) -> Row:
    def prepare(lab: Lab) -> Sides:
        small = side(lab, lab.scaled(size // FACTOR))
        large = side(lab, FACTOR * lab.scaled(size // FACTOR))
        return large, lambda: small() * (1 if is_constant else FACTOR)

    return Row(update_wrapper(prepare, side), TARGET)


def _member(lab: Lab) -> Member:
    return lab.member("petcd", "--unsafe-no-fsync", "--bcrypt-cost=4")


def _with_member(member: Member, side: Side) -> Side:
    """Add the member's CPU time to a side."""

    def both() -> float:
        before_s = member.cpu_s()
        return side() + member.cpu_s() - before_s

    return both


def _calls(member: Member, action: Callable[[], object]) -> Side:
    return _with_member(member, partial(own_cost_s, action))


def _command(member: Member, *words: str | Path) -> Side:
    command = (program("petcd", "petcd"), *words, *flags_for(member))
    return _with_member(member, partial(command_cost_s, *command))


def _expect(what: str, found: int, wanted: int) -> None:
    if found != wanted:
        raise ServerFailed(f"{found} {what} instead of {wanted}")


def _write[T](
    member: Member,
    size: int,
    open_target: Callable[[petcd.AsyncClient[str]], T],
    write: Callable[[T, int], Awaitable[object]],
    *,
    user: str = "",
    password: str = "",
) -> None:
    """Call `write` concurrently with `size` numbers."""

    async def write_all() -> None:
        async with petcd.AsyncClient(member.endpoint, user=user, password=password) as client:
            target = open_target(client)
            for numbers in batched(range(size), CONCURRENT_WRITES, strict=False):
                await asyncio.gather(*[write(target, number) for number in numbers])

    asyncio.run(write_all())


# -- configuration ---------------------------------------------------------------------------------


def _write_yaml(path: Path, size: int, version: int, *, changed: int) -> None:
    """Write `size` settings in groups of ten, of which the first `changed` have the `version`."""
    with open(path, "w") as file:
        for number in range(size):
            if not number % 10:
                file.write(f"group{number}:\n")
            file.write(f"  key{number}: value {version if number < changed else 0}\n")


def _applier(lab: Lab, member: Member, size: int, *, changed: int) -> Side:
    path, versions = lab.folder() / "settings.yaml", count()
    run = _command(member, "config", "apply", "--prefix=/c/", "--yes", path)

    def apply() -> float:
        _write_yaml(path, size, next(versions), changed=changed)
        return run()

    apply()
    return apply


def config_apply(lab: Lab, size: int) -> Side:
    """`config apply` that changes 10,000 keys"""
    return _applier(lab, _member(lab), size, changed=size)


def config_apply_one(lab: Lab, size: int) -> Side:
    """`config apply` that changes one of 10,000 keys"""
    return _applier(lab, _member(lab), size, changed=1)


def config_rollback(lab: Lab, size: int) -> Side:
    """`config rollback` of 10,000 keys"""
    member = _member(lab)
    _applier(lab, member, size, changed=size)()
    return _command(member, "config", "rollback", "--prefix=/c/", "--yes")


def render_by_folder(lab: Lab, size: int) -> Side:
    """`config render` of 25,000 keys by folder"""
    member = rendering.member_with_folders(lab, size)
    return _with_member(member, rendering.once(lab, member, rendering.BY_FOLDER))


def render_after_change(lab: Lab, files: int) -> Side:
    """`config render`, one change among 1,000 files"""
    keys = files * rendering.KEYS_PER_FILE
    member = rendering.member_with_folders(lab, keys)
    return _with_member(member, rendering.after_change(lab, member, rendering.roots_of(keys)))


def cache_file(lab: Lab, size: int) -> Side:
    """The start of a cache of 50,000 keys with a file"""
    member, path = _member(lab), lab.folder() / "cache"
    member.load((f"/k/{number}", json_value(number)) for number in range(size))

    def start() -> None:
        with member.client.cache(prefix="/k/", file=path) as cache:
            _expect("keys", len(cache), size)

    start()
    return _calls(member, start)


# -- history ---------------------------------------------------------------------------------------


def _history(lab: Lab, size: int, keys: int, *words: str) -> Side:
    """Measure `petcd history` after `size` puts of an authenticated user to `keys` keys."""
    member = _member(lab)
    member.client.users.add("root", "password")
    member.client.users.grant("root", "root")
    member.client.users.enable()

    def put(client: petcd.AsyncClient[str], number: int) -> Awaitable[object]:
        return client.put(f"/h/{number % keys}", json_value(number))

    _write(member, size, lambda client: client, put, user="root", password="password")
    return _command(member, "history", "--user=root:password", *words)


def key_history(lab: Lab, size: int) -> Side:
    """`history` of one key, 10,000 revisions with their users"""
    return _history(lab, size, 1, "--limit=0", "/h/0")


def prefix_history(lab: Lab, size: int) -> Side:
    """`history --prefix`, 10,000 keys with their users"""
    return _history(lab, size, size, "--limit=0", "--prefix", "/h/")


# -- jobs and topics -------------------------------------------------------------------------------


def _member_with_jobs(lab: Lab, size: int) -> Member:
    def push(queue: petcd.AsyncQueue[str], number: int) -> Awaitable[object]:
        return queue.push(json_value(number), id=f"job{number}")

    _write(member := _member(lab), size, lambda client: client.queue("q"), push)
    return member


def job_ids(lab: Lab, size: int) -> Side:
    """Pushing twice, looking up and cancelling 50 jobs by ID, beside 10,000 jobs"""
    member = _member_with_jobs(lab, size)

    def use_ids() -> None:
        with member.client.queue("q") as queue:
            for name in (f"new{number}" for number in range(LOOKUPS)):
                for _ in range(2):
                    queue.push("value", id=name)
                _expect("steps", (queue.get(name) is not None) + queue.cancel(name), 2)

    return _calls(member, use_ids)


def job_list(lab: Lab, size: int) -> Side:
    """`queue list` of 10,000 jobs"""
    return _command(_member_with_jobs(lab, size), "queue", "list", "q")


def job_revival(lab: Lab, size: int) -> Side:
    """Dead-lettering and reviving 500 jobs"""
    member = _member_with_jobs(lab, size)

    def revive() -> None:
        with member.client.queue("q") as queue:
            for job in islice(queue, size):
                job.dead_letter()
            _expect("revived jobs", queue.revive(), size)

    return _calls(member, revive)


def queue_status(lab: Lab, size: int) -> Side:
    """`queue status` of 500 queues"""

    def push(client: petcd.AsyncClient[str], number: int) -> Awaitable[object]:
        return client.queue(f"q{number}").push("value")

    _write(member := _member(lab), size, lambda client: client, push)
    return _command(member, "queue", "status")


def topic_replay(lab: Lab, size: int) -> Side:
    """The replay of a topic with 50,000 messages"""

    def publish(topic: petcd.AsyncTopic[str], number: int) -> Awaitable[object]:
        return topic.publish(json_value(number))

    member = _member(lab)
    _write(member, size, lambda client: client.topic("t", capacity=size), publish)

    def replay() -> None:
        with member.client.topic("t") as topic:
            _expect("messages", len(list(islice(topic.subscribe(after=0), size))), size)

    return _calls(member, replay)


ROWS = {
    "config-apply": _row(config_apply, 10_000),
    "config-apply-one": _row(config_apply_one, 10_000),
    "config-rollback": _row(config_rollback, 10_000),
    "render-keys": _row(render_by_folder, 25_000),
    "render-files": _row(render_after_change, 1000),
    "cache-file": _row(cache_file, 50_000),
    "key-history": _row(key_history, 10_000),
    "prefix-history": _row(prefix_history, 10_000),
    "job-ids": _row(job_ids, 10_000, is_constant=True),
    "job-list": _row(job_list, 10_000),
    "job-revival": _row(job_revival, 500),
    "queue-status": _row(queue_status, 500),
    "topic-replay": _row(topic_replay, 50_000),
}
