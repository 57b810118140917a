"""The rows that compare petcd with a peer. Each title ends with the process that is measured."""

import os
import random
import select
import subprocess
from collections.abc import Callable
from functools import partial
from itertools import batched, islice

import petcd
from bench.features import rendering
from bench.features.lab import (
    FIRST_REVISION,
    STORE_KEYS,
    TIMEOUT_S,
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

LINES_PER_EVENT = 3


def _both(side: Callable[[str], Side]) -> Sides:
    return side("petcd"), side("etcd")


def _watch_with_etcdctl(member: Member, prefix: str, events: int) -> None:
    """Let etcd's etcdctl receive the first `events` events of the history."""
    words = ("watch", "--prefix", prefix, f"--rev={FIRST_REVISION}", *flags_for(member))
    with subprocess.Popen([program("etcd", "etcdctl"), *words], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        try:
            lines = 0
            while lines < LINES_PER_EVENT * events:
                is_ready = select.select([process.stdout], [], [], TIMEOUT_S)[0]
                if not (data := is_ready and os.read(process.stdout.fileno(), 1 << 20)):
                    raise ServerFailed(f"the watch stopped after {lines} lines")
                lines += data.count(b"\n")
        finally:
            process.kill()


def watch_on_etcd(lab: Lab) -> Sides:
    """A Python watch of 20,000 old events, beside `etcdctl watch`: etcd"""
    member, events = lab.member("etcd"), lab.scaled(20_000)
    member.load((f"/k/{n}", json_value(n)) for n in range(events))

    def watch() -> None:
        with member.client.watch(prefix="/k/", revision=FIRST_REVISION) as stream:
            if not all(stream.next(TIMEOUT_S) for _ in range(events)):
                raise ServerFailed("the watch stopped")

    with_etcdctl = partial(_watch_with_etcdctl, member, "/k/", events)
    return partial(member.cost_s, watch), partial(member.cost_s, with_etcdctl)


def render_by_folder(lab: Lab) -> Sides:
    """`config render` of 5,000 keys by folder, beside one `gets`: command"""
    member = rendering.member_with_folders(lab, lab.scaled(5000))
    once = partial(rendering.once, lab, member)
    return once(rendering.BY_FOLDER), once(rendering.FLAT)


def render_after_change(lab: Lab) -> Sides:
    """`config render`, one change among 200 files, beside one file: command"""
    keys = lab.scaled(5000)
    many, one = (rendering.member_with_folders(lab, keys) for _ in range(2))
    roots = rendering.roots_of(keys)
    return rendering.after_change(lab, many, roots), rendering.after_change(lab, one, ["/c"])


def _namespace_proxy(lab: Lab, kind: str) -> Member:
    return lab.proxy(kind, lab.store(kind), "--namespace=/", "--max-recv-bytes=200000000")


def proxy_watch(lab: Lab) -> Sides:
    """`grpc-proxy --namespace`, a watch of 100,000 old events: proxy"""

    def side(kind: str) -> Side:
        proxy = _namespace_proxy(lab, kind)
        return partial(proxy.cost_s, lambda: _watch_with_etcdctl(proxy, "k/", events))

    events = lab.scaled(STORE_KEYS)
    return _both(side)


def proxy_range(lab: Lab) -> Sides:
    """`grpc-proxy --namespace`, a range of 100,000 keys: proxy"""

    def side(kind: str) -> Side:
        proxy = _namespace_proxy(lab, kind)
        return partial(proxy.cost_s, partial(proxy.client.range, prefix="k/"))

    return _both(side)


def _get(member: Member, form: str) -> Sides:
    words = ("get", "--prefix", "/k/", "-w", form, *flags_for(member))
    return _both(lambda kind: partial(command_cost_s, program(kind, "etcdctl"), *words))


def get_json(lab: Lab) -> Sides:
    """`etcdctl get -w json`, 100,000 keys: command"""
    return _get(lab.store("etcd"), "json")


def get_fields(lab: Lab) -> Sides:
    """`etcdctl get -w fields`, 100,000 JSON values: command"""
    return _get(lab.store("etcd"), "fields")


def get_fields_escaped(lab: Lab) -> Sides:
    """`etcdctl get -w fields`, 100,000 binary or multi-line values: command"""
    member, chance, text = lab.member("etcd"), random.Random(0), "name: Zoë 東京\n\tport: 80\n" * 4
    numbers = range(lab.scaled(STORE_KEYS))
    member.load((f"/k/{n}", chance.randbytes(110) if n % 2 else text) for n in numbers)
    return _get(member, "fields")


def _writes(lab: Lab, write: Callable[[Member, list[str]], None], size: int, count: int) -> Sides:
    """Measure `count` calls of `write`, each with `size` existing keys, and their commit."""
    keys = [f"/t/{number}" for number in range(lab.rounds * count * size)]

    def side(kind: str) -> Side:
        member, batches = lab.member(kind), batched(keys, size, strict=True)
        lab.warm_up(member)
        member.load((key, json_value(number)) for number, key in enumerate(keys))

        def write_all() -> None:
            for batch in islice(batches, count):
                write(member, list(batch))
            lab.await_commit()

        return lambda: member.cost_s(write_all) / count

    sides = _both(side)
    lab.await_commit()
    return sides


def txn_swaps(lab: Lab) -> Sides:
    """A transaction of 128 compares and 128 puts: member"""

    def swap(member: Member, keys: list[str]) -> None:
        when, then = (
            [petcd.Key(x).version == 1 for x in keys],
            [petcd.Put(x, json_value(1)) for x in keys],
        )
        if not member.client.transaction(when=when, then=then):
            raise ServerFailed("a comparison failed")

    return _writes(lab, swap, 128, lab.scaled(100))


def txn_deletes(lab: Lab) -> Sides:
    """A transaction of 5,000 deletes: member"""

    def delete(member: Member, keys: list[str]) -> None:
        member.client.transaction(then=[petcd.Delete(key) for key in keys])

    return _writes(lab, delete, lab.scaled(5000), 4)


def cache_start(lab: Lab) -> Sides:
    """The start of a cache of 100,000 keys, beside a range into a `dict`: client"""
    client = lab.store("petcd").client

    def start() -> None:
        with client.cache(prefix="/k/"):
            pass

    def read() -> object:
        return {pair.key: pair for pair in client.range(prefix="/k/")}

    return partial(own_cost_s, start), partial(own_cost_s, read)


def snapshot_status(lab: Lab) -> Sides:
    """`etcdutl snapshot status`, 100,000 keys: command"""
    path = str(lab.folder() / "snapshot")
    save = ("snapshot", "save", path, *flags_for(lab.store("etcd")))
    command_cost_s(program("etcd", "etcdctl"), *save)
    words = ("snapshot", "status", path)
    return _both(lambda kind: partial(command_cost_s, program(kind, "etcdutl"), *words))


ROWS = {
    "watch-on-etcd": Row(watch_on_etcd, 0.5),
    "render-folders": Row(render_by_folder, 0.5),
    "render-change": Row(render_after_change, 0.5),
    "proxy-watch": Row(proxy_watch, 0.7),
    "proxy-range": Row(proxy_range, 0.7),
    "get-json": Row(get_json, 0.7),
    "get-fields": Row(get_fields, 0.7),
    "get-escaped": Row(get_fields_escaped, 0.7),
    "txn-swaps": Row(txn_swaps, 1.0),
    "txn-deletes": Row(txn_deletes, 0.7),
    "cache-start": Row(cache_start, 1.0),
    "snapshot-status": Row(snapshot_status, 0.8),
}
