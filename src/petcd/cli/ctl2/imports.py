"""`import`: writes the keys of an etcd 0.4 snapshot to a cluster.

With `--data-dir`, `member_import` imports the v2 keys of a later etcd version instead.

The snapshot is the etcd 0.4 store as JSON. Each node has `Path`, `Value` and `ExpireTime`, and a
directory also has `Children`, keyed by name. As in etcd, empty directories are not imported.
"""

import json
import math
import threading
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import NamedTuple

from petcd.base.guards import STRICT
from petcd.base.saved_text import UnreadableText, decode
from petcd.cli.ctl2.exits import ERROR, SERVER_ERROR, CommandFailed
from petcd.cli.ctl2.member_import import import_member
from petcd.cli.ctl2.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, STRINGS, Flag
from petcd.client.v2.errors import KeysError, V2Failure
from petcd.client.v2.keys import Keys

TTL_S_MIN = 300
"""The minimum TTL of an imported key that has an expiry time. Shorter TTLs are raised to this
value, so that the client that owns the key has time to refresh it."""
YEAR_2000 = 946684800.0
"""An expiry time before this timestamp means that the node never expires."""


class File(NamedTuple):
    """A key to import. A `ttl_s` of 0 means that the key never expires."""

    key: str
    value: str
    ttl_s: int


def _timestamp(text: str) -> float:
    """Convert an RFC 3339 time to Unix time.

    Returns 0 for an empty string and for Go's zero time (year 1). Raises ValueError if `text` is
    malformed.
    """
    if not text or text.startswith("0001-"):
        return 0.0
    moment = datetime.fromisoformat(text)
    return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()


class Node:
    """A key or directory in a snapshot."""

    def __init__(self, fields: object) -> None:
        if not isinstance(fields, dict):
            raise ValueError("a node is not a JSON object")
        self.path = str(fields.get("Path", ""))
        self.value = str(fields.get("Value", ""))
        self.expires = _timestamp(str(fields.get("ExpireTime", "")))
        children = fields.get("Children")
        self.children = None
        if isinstance(children, dict):
            self.children = {name: Node(child) for name, child in children.items()}

    def ttl_s(self, now: float) -> int:
        """Return the remaining TTL in seconds, or 0 if the node never expires."""
        return 0 if self.expires < YEAR_2000 else max(math.ceil(self.expires - now), 1)

    def find(self, path: str) -> Node:
        """Return the descendant at `path`. Raises KeyError if it does not exist."""
        node = self
        for name in filter(None, path.split("/")):
            node = (node.children or {})[name]
        return node

    def files(self, now: float) -> Iterator[File]:
        """Yield all keys in this subtree, skipping hidden nodes, whose names start with `_`."""
        if self.children is None:
            yield File(self.path, self.value, self.ttl_s(now))
            return
        for name in sorted(self.children):
            if not name.startswith("_"):
                yield from self.children[name].files(now)


def run(session: Session) -> None:
    clients = max(session.flags.integer("c"), 1)
    data_dir = session.flags.string("data-dir")
    if data_dir:
        import_member(session, data_dir, clients)
        return
    path = session.flags.string("snap")
    if not path:
        raise CommandFailed("no snapshot file provided (use --snap)", ERROR)
    try:
        with open(path, "rb") as file:
            root = Node(json.loads(decode(file.read()))["Root"])
    except OSError as error:
        raise CommandFailed(f"cannot read snapshot file {path}: {error.strerror}", ERROR) from None
    except UnreadableText as error:
        raise CommandFailed(f"{path}: {error}", ERROR) from None
    except ValueError, KeyError, TypeError, RecursionError:
        raise CommandFailed(f"{path} is not an etcd 0.4 snapshot", ERROR) from None
    session.console.line(f"starting to import snapshot {path} with {clients} clients")
    files = list(_chosen(root, session.flags.strings("hidden")))
    _write(session, files, clients)
    session.console.line(f"finished importing {len(files)} keys")


def _chosen(root: Node, hidden: list[str]) -> Iterator[File]:
    now = time.time()
    yield from root.files(now)
    for path in hidden:
        try:
            yield from root.find(path).files(now)
        except KeyError:
            raise _not_found(path) from None


def _not_found(path: str) -> CommandFailed:
    return CommandFailed(f"Error:  {KeysError(100, 'Key not found', path, 0)}", SERVER_ERROR)


def _write(session: Session, files: list[File], clients: int) -> None:
    """Write the keys with concurrent clients, stopping at the first failure."""
    left = iter(files)
    lock = threading.Lock()
    failures: list[CommandFailed] = []

    def work(keys: Keys) -> None:
        while not failures:
            with lock:
                file = next(left, None)
            if file is None:
                return
            ttl_s = max(file.ttl_s, TTL_S_MIN) if file.ttl_s else 0
            try:
                keys.set(file.key, file.value, None, ttl_s)
            except V2Failure as error:
                failures.append(CommandFailed(f"failed to copy key: {error}", ERROR))

    threads = [threading.Thread(target=work, args=(session.keys(),)) for _ in range(clients)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]


IMPORT = Command(
    " ",
    run,
    """
With --snap, imports the keys of an etcd 0.4 snapshot. TTLs shorter than five minutes are raised
to five minutes.

With --data-dir, imports all v2 keys of a stopped etcd 2.3 to 3.5 member, including hidden keys,
with their remaining TTLs. Keys that already exist in the cluster are not overwritten, and are
listed if their values differ.""",
    flags=(
        Flag("snap", STRING, "", "etcd 0.4 snapshot file to import", guard=None),
        Flag(
            "data-dir",
            STRING,
            "",
            "data directory of a stopped etcd member, before or after take-over",
            guard=None,
        ),
        Flag(
            "wal-dir", STRING, "", "WAL directory of the member, if outside --data-dir", guard=None
        ),
        Flag(
            "hidden",
            STRINGS,
            [],
            "hidden key or directory of the snapshot to import; can be repeated",
            guard=None,
        ),
        Flag(
            "require-auth",
            BOOL,
            True,
            "fail if the member of --data-dir had v2 authentication, and the cluster has none",
            guard=STRICT,
        ),
        Flag("c", INT, 10, "number of concurrent clients", guard=None),
    ),
)
