"""Exercises the JSON gateway client `etcd3gw`, and the locks and groups that `tooz` builds on it.

Prints one line per observation. test_python_clients.py runs this script in the clients' own
environment, with PORT as argument.
"""

import queue
import sys
import threading

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception
from etcd3gw.watch import Watcher
from tooz import coordination

WAIT_S = 10


def show(what, *values):
    print(what, *(repr(value) for value in values), flush=True)


def pairs(found):
    return [(value, meta["key"], meta["mod_revision"], meta["version"]) for value, meta in found]


def keys_and_values(client):
    show("absent", client.get("absent"))
    show("put", client.put("greeting", "hello"), client.get("greeting"))
    client.put("greeting", b"\x00\xff")
    show("metadata", pairs(client.get("greeting", metadata=True)))
    show("create", client.create("fresh", "1"), client.create("fresh", "2"))
    show("replace", client.replace("fresh", "1", "2"), client.replace("fresh", "1", "3"))
    for number in range(20):
        client.put(f"many/{number:02d}", f"value {number % 7}")
    show("prefix", pairs(client.get_prefix("many/", sort_order="descend", sort_target="mod")))
    show("all", len(client.get_all()))
    show("delete", client.delete("fresh"), client.delete("fresh"), client.delete_prefix("many/"))
    try:
        client.put("", "a value")
    except Etcd3Exception as error:
        show("error", type(error).__name__, error.detail_text)


def watches(client):
    events, cancel = client.watch("seen", start_revision=1)
    client.put("seen", "1")
    client.put("seen", "2")
    client.delete("seen")
    for _ in range(3):
        event = next(events)
        show("event", event.get("type"), event["kv"].get("value"))
    cancel()
    threading.Timer(0.2, client.put, ("later", "now")).start()
    event = client.watch_once("later", timeout=WAIT_S)
    show("once", event["kv"]["value"])


def large_watch_responses(client):
    """etcd3gw parses each HTTP chunk as one response, and silently stops if that fails."""
    for number in range(300):
        client.put(f"large/{number:03d}", "v" * 300)
    events = queue.SimpleQueue()
    watcher = Watcher(
        client, "large/", events.put, range_end="large0", start_revision=1, prev_kv=True
    )

    def take(count):
        return [events.get(timeout=WAIT_S) for _ in range(count)]

    try:
        show("history", [event["kv"]["key"] for event in take(300)])
        for size in (70_000, 1_000_000):
            client.put("large/value", "v" * size)
            show("large value", len(take(1)[0]["kv"]["value"]))
        client.delete_prefix("large/")
        show("large revision", sum(len(event["prev_kv"]["value"]) for event in take(301)))
    finally:
        watcher.stop()


def leases_and_locks(client):
    lease = client.lease(ttl=600)
    client.put("leased", "1", lease=lease)
    show("lease", lease.keys(), lease.refresh(), lease.ttl() > 500)
    show("revoke", lease.revoke(), client.get("leased"))
    one, other = client.lock("a lock", ttl=600), client.lock("a lock", ttl=600)
    show("lock", one.acquire(), other.acquire(), one.is_acquired(), other.is_acquired())
    show("unlock", one.release(), other.acquire(), other.release())


def coordinators(port):
    """Locks and groups of tooz, with two programs."""
    ann, bob = (
        coordination.get_coordinator(f"etcd3+http://127.0.0.1:{port}", name)
        for name in (b"ann", b"bob")
    )
    ann.start(start_heart=True)
    bob.start(start_heart=True)
    ours, theirs = ann.get_lock(b"door"), bob.get_lock(b"door")
    show("tooz lock", ours.acquire(), theirs.acquire(blocking=False))
    threading.Timer(0.3, ours.release).start()
    show("tooz waits", theirs.acquire(blocking=WAIT_S), theirs.release())
    ann.create_group(b"crew").get()
    show("tooz groups", ann.get_groups().get())
    try:
        bob.create_group(b"crew").get()
    except coordination.GroupAlreadyExist as error:
        show("tooz refuses", type(error).__name__)
    ann.join_group(b"crew", b"first").get()
    bob.join_group(b"crew", b"second").get()
    show("tooz members", sorted(ann.get_members(b"crew").get()))
    show("tooz capabilities", ann.get_member_capabilities(b"crew", b"bob").get())
    bob.leave_group(b"crew").get()
    show("tooz members", sorted(ann.get_members(b"crew").get()))
    ann.leave_group(b"crew").get()
    ann.delete_group(b"crew").get()
    show("tooz groups", ann.get_groups().get())
    bob.stop()
    ann.stop()


def main():
    port = int(sys.argv[1])
    client = Etcd3Client("127.0.0.1", port, timeout=WAIT_S)
    show("path", client.api_path)
    keys_and_values(client)
    watches(client)
    large_watch_responses(client)
    leases_and_locks(client)
    coordinators(port)


main()
