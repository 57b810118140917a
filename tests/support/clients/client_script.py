"""Calls every public method of `petcd.AsyncClient` and records the results.

The version for `petcd.Client` is generated from this script, like the blocking client itself. The
script records nothing that differs between two fresh servers.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import petcd
from petcd import Delete, Get, Key, Put, Txn

Note = Callable[[object], None]
PEER = "http://127.0.0.1:1"


async def script(endpoint: str, folder: Path) -> list[str]:
    """Run all steps and return the recorded lines."""
    seen: list[str] = []

    def note(what: object) -> None:
        seen.append(str(what).replace(endpoint, "ENDPOINT"))

    async with petcd.AsyncClient(endpoint, timeout=20) as client:
        note(client)
        for part in (
            *(single_keys, ranges, transactions, history),
            *(leases, conveniences, watches, namespaces, codecs, members),
        ):
            note(f"-- {part.__name__}")
            await part(client, note)
        note("-- maintenance")
        await maintenance(client, note, folder)
        note("-- users")
        await users(client, note)
        await client.close()
    note(await failure(lambda: client.get("a")))
    return seen


async def failure(call) -> str:
    """Return the error of a request that is expected to fail, with member IDs removed."""
    try:
        return f"no error, but {await call()}"
    except petcd.errors.ClientError as error:
        return re.sub("[0-9a-f]{10,}", "ID", f"{type(error).__name__} {error.code}: {error}")


async def single_keys(client: petcd.AsyncClient, note: Note) -> None:
    note(await client.get("a"))
    note(await client.put("a", "1"))
    note(await client.put(b"a", b"2", previous=True))
    note(await client.get("a"))
    note(await client.get("a", revision=2, serializable=True))
    note(await client.create("a", "3"))
    note(await client.create("b", "ü\udcff"))
    note((await client.get("b")).raw_value)
    note(await client.replace("a", "4", revision=2))
    note(await client.replace("a", "4", revision=3))
    note(await client.delete("a", previous=True))
    note(await client.delete("a"))
    note(await client.delete(prefix=""))
    with suppress(petcd.errors.Unimplemented):  # by etcd
        changes = await client.history("a")
        assert [change.value for change in changes] == [None, "4", "2", "1"], changes


async def ranges(client: petcd.AsyncClient, note: Note) -> None:
    for number in range(120):
        await client.put(f"r/{number:03d}", str(number % 7))
    note(await client.range(prefix="r/", limit=2))
    note(await client.range(start="r/010", end="r/013", descending=True))
    note(await client.range(end="r/007", sort="value", descending=True, limit=3))
    note(await client.range(prefix="r/", sort="revision", descending=True, limit=2, keys_only=True))
    note(await client.range(prefix="", count_only=True, serializable=True))
    first = (await client.range(start="r/100", limit=1))[0].revision
    note(await client.range(prefix="r/", min_revision=first, max_revision=first + 1))
    note(await client.range(prefix="r/", max_create_revision=first - 99))
    note(await client.range(prefix="r/", min_create_revision=first + 19))
    note([kv.key async for kv in client.scan(prefix="r/")])
    note([kv.value async for kv in client.scan(start="r/1", keys_only=True, serializable=True)])
    await client.put("r", "")
    note(await client.children())
    note(await client.children("r/", limit=2))
    note(await client.children("r/", separator="1", limit=2, cursor=b"r/002"))
    note(await client.delete(start="r/", end="r/1"))
    note(await client.range(end="r/101"))


async def transactions(client: petcd.AsyncClient, note: Note) -> None:
    await client.put("stock", "3")
    sell = {
        "when": [Key("stock").value == "3", Key("sold").version == 0],
        "then": [Put("stock", "2"), Put("sold", "1", previous=True), Get("stock"), Get("none")],
        "otherwise": [Get("stock"), Get(prefix="s", keys_only=True)],
    }
    note(await client.transaction(**sell))
    note(await client.transaction(**sell))
    inner = Txn([Key(prefix="s").version >= 1], [Delete(prefix="s", previous=True)])
    note(await client.transaction(then=[inner, Get("stock")]))
    note(await client.transaction([Key("none").value != "x"], [], [Get("none")]))
    note(await client.transaction([Key("a").revision < 1, Key("a").lease == 0]))
    note(await failure(lambda: client.transaction(then=[Put("a", "1"), Put("a", "2")])))
    note(await failure(lambda: client.transaction(then=[Put("a", lease=0)])))


async def history(client: petcd.AsyncClient, note: Note) -> None:
    revision = (await client.put("h", "1")).revision
    await client.put("h", "2")
    await client.compact(revision + 1, physical=True)
    note(await failure(lambda: client.get("h", revision=revision)))
    note(await failure(lambda: client.compact(revision)))
    note(await failure(lambda: client.get("h", revision=revision + 1000)))
    note(await client.get("h", revision=revision + 1))
    note(await failure(lambda: client.put("h", lease=12345)))


async def watches(client: petcd.AsyncClient, note: Note) -> None:
    first = await client.put("w/a", "1")
    async with client.watch(prefix="w/", previous=True) as events:
        await client.put("w/a", "2")
        await client.transaction(then=[Delete("w/a"), Put("w/b", "3")])
        note([await anext(events) for _ in range(3)])
        note(events.revision - first.revision)
    async with client.watch("w/a", revision=first.revision, only="delete") as events:
        event = await anext(events)
        note((event.kind, event.key, event.value, event.revision - first.revision))
    async with client.watch(start="w/", end="w0") as events:
        events.cancel()
        note([event async for event in events])
    await client.compact(first.revision + 2)
    note(await failure(lambda: anext(client.watch("w/b", revision=first.revision))))
    async with client.watch(prefix="w/", revision=1, compacted="relist") as events:
        note([((event := await anext(events)).kind, event.key, event.value) for _ in range(2)])


async def leases(client: petcd.AsyncClient, note: Note) -> None:
    lost = []
    async with client.lease(60, on_lost=lost.append) as lease:
        await client.put("l/a", "1", lease=lease)
        note((await client.get("l/a")).lease == lease.id)
        note((lease.lost, 50 < lease.remaining() <= 60, lease.ttl))
        await lease.renew()
        status = await client.leases.status(lease, keys=True)
        note((status.ttl, status.remaining_s > 50, status.keys))
        note(await client.leases.list() == [lease.id])
    note((lease.lost, lost, await client.get("l/a"), await client.leases.status(lease)))
    lease = await client.lease(30, renew=False)
    await lease.stop()
    await client.leases.revoke(lease.id)
    note(await failure(lambda: lease.renew()))
    await lease.revoke()
    note(lease.lost)


async def conveniences(client: petcd.AsyncClient, note: Note) -> None:
    client.add_listener(note)
    client.remove_listener(note)
    note((await client.ping(), client.state))
    async with petcd.AsyncClient.from_env() as unused:
        note(unused.state)
    async with client.watch("t") as watch:
        note(await watch.next(timeout=0))
        await client.put("t", "1", ttl=29.5)
        event = await watch.next(timeout=20)
        note((await client.leases.status(event.kv.lease)).ttl)
    await client.leases.revoke(event.kv.lease)
    note(bool(await client.transaction([Key("t").version == 1])))


async def namespaces(client: petcd.AsyncClient, note: Note) -> None:
    async with petcd.AsyncClient(client.endpoints[0], namespace="app/") as app:
        await app.put("a", "1")
        note(await app.range(prefix=""))
        note(await app.transaction([Key("a").value == "1"], [Delete(start="a"), Get("a")]))
        await app.put("b", "1")
    note(await client.range(prefix="app"))
    note(await client.delete(prefix="app/"))


async def codecs(client: petcd.AsyncClient, note: Note) -> None:
    async with petcd.AsyncClient(client.endpoints, codec=petcd.JSON) as json:
        await json.put("j", {"b": [1, None], "a": "ü"})
        note((await json.get("j")).value)
        note((await json.transaction([Key("j").value == {"a": "ü", "b": [1, None]}])).succeeded)
        await client.put("j", "{")
        kv = await json.get("j")
        try:
            note(kv.value)
        except petcd.errors.BadValue as error:
            note(error)
    async with petcd.AsyncClient(client.endpoints, codec=petcd.BYTES) as raw:
        note((await raw.get("j")).value)


async def members(client: petcd.AsyncClient, note: Note) -> None:
    """Exercise the membership API, working around two quirks of etcd.

    etcd loses a membership change that immediately follows another, so the script puts a key
    between them. etcd may also allow the promotion of a learner that was only just added.
    """
    [first] = await client.members.list()
    note((first.name, first.is_learner, len(first.peer_urls), len(first.client_urls)))
    added = await client.members.add(PEER, learner=True)
    note((added.name, added.is_learner, added.peer_urls, added.client_urls))
    await client.put("between", "changes")
    await client.members.update(first.id, first.peer_urls)
    both = await client.members.list(linearizable=False)
    note(len(await client.members.sync()) - len(client.endpoints))
    note([each.peer_urls for each in both if each.id == added.id])
    await client.put("between", "changes")
    note(await failure(lambda: client.members.promote(first.id)))
    await client.put("between", "changes")
    await client.members.remove(added.id)
    note(len(await client.members.list()))
    note(await failure(lambda: client.members.remove(5)))


async def maintenance(client: petcd.AsyncClient, note: Note, folder: Path) -> None:
    [member] = await client.members.list()
    for status in (
        await client.maintenance.status(),
        await client.maintenance.status(client.endpoints[0]),
    ):
        note((status.is_leader, status.is_learner, status.revision, status.errors))
        note((status.member_id == member.id, status.database_bytes >= status.database_bytes_in_use))
    note(await client.maintenance.alarms())
    await client.maintenance.disarm(petcd.results.Alarm(member.id, "NOSPACE"))
    await client.maintenance.defragment()
    note(await client.maintenance.hash())
    note(await client.maintenance.hash(client.endpoints[0], revision=status.revision - 1))
    await client.maintenance.move_leader(member.id)
    size = await client.maintenance.snapshot(folder / "snapshot.db")
    note((folder / "snapshot.db").stat().st_size == size > 10_000)
    note([path.name for path in folder.iterdir()])


async def users(client: petcd.AsyncClient, note: Note) -> None:
    note(await failure(lambda: client.users.enable()))
    await client.roles.add("reader")
    await client.roles.grant("reader", "read", prefix="a")
    await client.roles.grant("reader", "readwrite", "b")
    await client.roles.grant("reader", "write", start="c", end="e")
    await client.roles.revoke("reader", start="c", end="e")
    note(await client.roles.permissions("reader"))
    for name in ("root", "ann"):
        await client.users.add(name, "wrong")
        await client.users.set_password(name, f"secret of {name}")
    await client.users.grant("ann", "reader")
    await client.roles.add("root")
    await client.users.grant("root", "root")
    note((await client.users.list(), await client.roles.list(), await client.users.roles("ann")))
    note(await client.users.enabled())
    await client.users.enable()
    note(await failure(lambda: client.get("a")))
    async with petcd.AsyncClient(client.endpoints, user="ann", password="secret of ann") as ann:
        note(await ann.get("a"))
        note(await failure(lambda: ann.put("a", "1")))
        note((await ann.put("b", "1")).previous)
    async with petcd.AsyncClient(client.endpoints, user="ann", password="wrong") as ann:
        note(await failure(lambda: ann.get("a")))
    ask = "secret of {}".format
    async with petcd.AsyncClient(
        client.endpoints, user="root", password=lambda: ask("root")
    ) as root:
        note(await root.users.enabled())
        await root.users.disable()
        await root.users.revoke("ann", "reader")
        await root.users.delete("ann")
        await root.roles.delete("reader")
        note((await root.users.list(), await root.roles.list()))
