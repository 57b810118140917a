"""`etcdctl make-mirror`: continuously replicates keys from one cluster to another.

    all keys at one revision --> destination
    later changes -------------> destination, one transaction per revision

Puts and deletes are retried, so the mirror survives restarts of either cluster. Retries have a
risk: a stalled destination member may apply the first attempt of a transaction late, and so
overwrite newer changes.
"""

from __future__ import annotations

import os
from _thread import start_new_thread
from collections.abc import Iterable, Iterator, Sequence
from time import sleep

from petcd.cli.ctl.exits import BAD_ARGUMENTS, ERROR, CommandError
from petcd.cli.ctl.password import ask_password
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, INT, STRING, UINT, Flag, FlagSet
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.watcher import Watcher
from petcd.client.ranges import FROM_KEY, prefix_end
from petcd.wire.kv import (
    DeleteRangeRequest,
    Event,
    EventType,
    PutRequest,
    RangeRequest,
    RangeResponse,
    RequestOp,
    TxnRequest,
)
from petcd.wire.watch import WatchCreateRequest

PROGRESS_S = 30.0
PAGE_KEYS = 1_000
BATCH_BYTES = 1 << 20
"""The maximum total size of the values in one transaction, which stays below the server's default
request size limit of 1.5 MiB."""
# Each of these global flags configures the connection to the source cluster. A flag of the same
# name with the prefix `--dest-` does the same for the destination cluster.
DESTINATION_FLAGS = ("cert", "key", "cacert", "insecure-transport", "user", "password")
SHARED_FLAGS = ("dial-timeout", "keepalive-time", "keepalive-timeout")


class Mirror:
    """Writes mirrored keys to the destination cluster.

    `total` counts the puts and deletes that were applied.
    """

    def __init__(self, channel: Channel, ops_max: int) -> None:
        self.total = 0
        self._channel = channel
        self._ops_max = max(ops_max, 1)

    def write(self, ops: Iterable[RequestOp]) -> None:
        """Apply `ops` to the destination in one transaction. Raises ClientError.

        If `ops` exceed `--max-txn-ops` or BATCH_BYTES, they are split over several transactions.
        """
        batch: list[RequestOp] = []
        size = 0
        for op in ops:
            more = len(op.request_put.value) if op.request_put is not None else 0
            if batch and (len(batch) == self._ops_max or size + more > BATCH_BYTES):
                self._send(batch)
                batch, size = [], 0
            batch.append(op)
            size += more
        if batch:
            self._send(batch)

    def _send(self, ops: list[RequestOp]) -> None:
        request = TxnRequest(success=ops).encode()
        self._channel.unary(methods.TXN, request, repeatable=True)
        self.total += len(ops)


class Names:
    """Maps source keys to destination keys."""

    def __init__(self, flags: FlagSet) -> None:
        self.prefix = os.fsencode(flags.string("prefix"))
        given = os.fsencode(flags.string("dest-prefix"))
        if given and flags.boolean("no-dest-prefix"):
            raise CommandError(
                BAD_ARGUMENTS,
                "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
            )
        self._new = b"" if flags.boolean("no-dest-prefix") else given or self.prefix

    def range(self) -> tuple[bytes, bytes]:
        """Return the key and range end of the mirrored range."""
        return self.prefix or b"\0", prefix_end(self.prefix) if self.prefix else FROM_KEY

    def renamed(self, key: bytes) -> bytes:
        """Return the destination key for a source key."""
        return self._new + key[len(self.prefix) :]


def run(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "make-mirror takes one destination argument")
    flags, names = session.flags, Names(session.flags)
    target = _destination(session)
    mirror = Mirror(target.open_channel([session.args[0]]), flags.integer("max-txn-ops"))
    start_new_thread(_show_progress, (session, mirror))
    revision = flags.integer("rev")
    if revision <= 0:
        revision = 1 + _copy_all(session.channel, names, mirror)
    _follow(session.channel, names, mirror, revision)


def _destination(session: Session) -> Session:
    """Return a session whose global flags configure the connection to the destination."""
    flags, console = session.flags, session.console
    session.prepare()
    theirs = FlagSet(session.inherited)
    theirs.values["endpoints"] = [session.args[0]]
    for name in SHARED_FLAGS:
        theirs.values[name] = flags.get(name)
    for name in DESTINATION_FLAGS:
        theirs.values[name] = flags.get(f"dest-{name}")
    user = theirs.string("user")
    if user and ":" not in user and not theirs.string("password"):
        theirs.values["password"] = ask_password(console, "Destination Password: ")
    return Session(theirs, session.inherited, {}, console)


def _show_progress(session: Session, mirror: Mirror) -> None:
    while True:
        sleep(PROGRESS_S)
        try:
            session.console.line(str(mirror.total))
            session.console.flush()
        except BrokenPipeError:
            # Exit with the code that shells report for a process killed by SIGPIPE. This thread
            # cannot use the real signal, because only the main thread can restore the signal's
            # default action.
            os._exit(141)


def _copy_all(channel: Channel, names: Names, mirror: Mirror) -> int:
    """Copy all keys as of one revision, and return that revision."""
    key, end = names.range()
    revision = 0
    while True:
        request = RangeRequest(key=key, range_end=end, limit=PAGE_KEYS, revision=revision)
        found = RangeResponse.decode(
            channel.unary(methods.RANGE, request.encode(), repeatable=True)
        )
        assert found.header is not None
        revision = revision or found.header.revision
        mirror.write(_put(names, pair.key, pair.value) for pair in found.kvs)
        if not found.more:
            return revision
        key = found.kvs[-1].key + b"\0"


def _follow(channel: Channel, names: Names, mirror: Mirror, revision: int) -> None:
    """Mirror all changes from `revision` on. Raises CommandError if the watch is canceled."""
    key, end = names.range()
    watcher = Watcher(channel, persistent=True)
    watcher.create(
        WatchCreateRequest(
            key=key,
            range_end=end,
            start_revision=revision,
            # Progress notifications keep an idle watch's revision current. Without them, the watch
            # might resume at a compacted revision after a reconnect.
            progress_notify=True,
        )
    )
    while True:
        for update in watcher.wait():
            for events in _revisions(update.events or ()):
                mirror.write(_change(names, event) for event in events)
            if update.canceled:
                raise CommandError(ERROR, update.reason)


def _revisions(events: Sequence[Event]) -> Iterator[list[Event]]:
    """Group the events by revision."""
    together: list[Event] = []
    for event in events:
        if together and _revision_of(event) != _revision_of(together[0]):
            yield together
            together = []
        together.append(event)
    if together:
        yield together


def _revision_of(event: Event) -> int:
    assert event.kv is not None
    return event.kv.mod_revision


def _change(names: Names, event: Event) -> RequestOp:
    assert event.kv is not None
    if event.type != EventType.DELETE:
        return _put(names, event.kv.key, event.kv.value)
    return RequestOp(request_delete_range=DeleteRangeRequest(key=names.renamed(event.kv.key)))


def _put(names: Names, key: bytes, value: bytes) -> RequestOp:
    return RequestOp(request_put=PutRequest(key=names.renamed(key), value=value))


MAKE_MIRROR = Command(
    "make-mirror <destination>",
    run,
    """
Copies the keys of the cluster at --endpoints to the cluster at <destination>, then replicates
every change until Ctrl-C. Prints the total number of puts and deletes every 30 seconds.

Leases are not copied, but when a lease expires at the source, its keys are also deleted at the
destination. Keys that exist only at the destination are not changed.""",
    (
        ("% make-mirror 10.0.0.9:2379", "mirror all keys"),
        (
            "% make-mirror --prefix /app/ --dest-prefix /copy/ 10.0.0.9:2379",
            "mirror the keys under /app/ to /copy/",
        ),
        ("% make-mirror --rev 4711 10.0.0.9:2379", "resume mirroring at revision 4711"),
    ),
    (
        Flag("prefix", STRING, "", "mirror only keys that start with this prefix"),
        Flag("rev", INT, 0, "skip the initial copy and mirror changes from this revision on"),
        Flag("max-txn-ops", UINT, 128, "maximum number of operations in one transaction"),
        Flag("dest-prefix", STRING, "", "prefix that replaces --prefix in the destination keys"),
        Flag("no-dest-prefix", BOOL, False, "remove --prefix from the destination keys"),
        Flag("dest-cert", STRING, "", "TLS client certificate file for the destination"),
        Flag("dest-key", STRING, "", "private key file for --dest-cert"),
        Flag("dest-cacert", STRING, "", "CA certificate file for verifying the destination"),
        Flag(
            "dest-insecure-transport",
            BOOL,
            True,
            "use plaintext to the destination unless TLS is configured",
        ),
        Flag(
            "dest-user", STRING, "", "destination user as name[:password]; prompts if no password"
        ),
        Flag("dest-password", STRING, "", "password for --dest-user"),
    ),
)
