"""`etcdctl snapshot save`, `status` and `restore`."""

import errno
import os
import time
from contextlib import closing

from petcd.base.guards import STRICT
from petcd.cli.ctl.exits import BAD_ARGUMENTS, BAD_CONNECTION, ERROR, INTERRUPTED, CommandError
from petcd.cli.ctl.output.printers import SnapshotStatus, load_printer
from petcd.cli.ctl.session import Session, decode
from petcd.cli.framework.commands import Command
from petcd.cli.framework.flags import BOOL, STRING, UINT, Flag, FlagSet
from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.blocking.connection import Stream
from petcd.client.errors import CONTEXT_DEADLINE, ClientError, DeadlineExceeded
from petcd.storage.bbolt.page import BoltCorrupt
from petcd.storage.errors import StorageError
from petcd.storage.lmdb.pages import is_lmdb
from petcd.storage.snapshots.file import (
    DigestMissing,
    Status,
    check_digest,
    exported_buckets,
    has_digest,
    is_bare_database,
    read_status,
    status_of_buckets,
)
lazy from petcd.base.go_text.units import format_size
lazy from petcd.cli.ctl.output.bar import BYTES, Bar
lazy from petcd.cli.ctl.snapshot_source import choose_endpoint
lazy from petcd.client.snapshot_file import SnapshotCorrupt, SnapshotFile
lazy from petcd.server.config.flag_texts import ConfigError
lazy from petcd.server.config.settings import ServerConfig, default_config
lazy from petcd.server.offline.replay import open_database
lazy from petcd.server.offline.restore import RestoreRejected, restore
lazy from petcd.server.start.opening import DataUnusable
lazy from petcd.tools.special_files import is_stdout, is_stream
lazy from petcd.wire.maintenance import SnapshotRequest, SnapshotResponse

CALLER = "ctl/snapshot.py"
DEFAULT_NAME = "default"
DEFAULT_URL = "http://localhost:2380"


# -- save ------------------------------------------------------------------------------------------


def run_save(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "snapshot save expects one argument")
    path = session.args[0]
    endpoint = choose_endpoint(session)
    try:
        channel = session.open_channel([endpoint])
    except ClientError as error:
        raise CommandError(BAD_CONNECTION, str(error)) from None
    try:
        with closing(channel):
            _save(session, channel, endpoint, path)
    except (ClientError, SnapshotCorrupt) as error:
        if isinstance(error, DeadlineExceeded):  # Its text names neither endpoint nor cause.
            session.console.error_line(f"No snapshot from {endpoint}: {error.explain()}")
        raise CommandError(INTERRUPTED, str(error)) from None
    except OSError as error:
        raise CommandError(INTERRUPTED, _failed_on_disk(path, error)) from None
    saved = f"Snapshot saved at {path}"
    if is_stdout(path):
        session.console.error_line(saved)
    else:
        session.console.line(saved)


def _save(session: Session, channel: Channel, endpoint: str, path: str) -> None:
    until = None
    if "command-timeout" in session.flags.given:
        until = time.monotonic() + session.timeout_s
    log = session.log()

    def log_info(message: str, **fields: str | int) -> None:
        log("info", CALLER, message, fields)

    with SnapshotFile(path, direct=is_stream(path)) as file:
        log_info("created temporary db file", path=file.part)
        stream = channel.stream(methods.SNAPSHOT, until=until)
        stream.send(SnapshotRequest().encode(), last=True)
        log_info("fetching snapshot", endpoint=endpoint)
        log_info("fetched snapshot", size=format_size(fetch(stream, file, until)))
    log_info("saved", path=path)


def _failed_on_disk(path: str, error: OSError) -> str:
    part, reason = path + ".part", (error.strerror or str(error)).lower()
    if error.errno == errno.ELOOP:
        return f"{error.filename}: {reason}"
    if error.filename2:
        return f"could not rename {part} to {path} (rename {part} {path}: {reason})"
    what = "open" if error.filename else "write"
    return f"could not {what} {part} ({what} {part}: {reason})"


def fetch(stream: Stream, file: SnapshotFile, until: float | None) -> int:
    """Write the snapshot stream to `file`, finish the file, and return its size in bytes."""
    with closing(Bar(unit=BYTES)) as bar:
        while (message := _receive(stream, until)) is not None:
            response = decode(SnapshotResponse, message)
            file.write(response.blob)
            bar.show(file.size, file.size + response.remaining_bytes)
    if not has_digest(file.size):
        raise SnapshotCorrupt(f"sha256 checksum not found [bytes: {file.size}]")
    return file.finish()


def _receive(stream: Stream, until: float | None) -> bytes | None:
    if until is None:
        return stream.receive()
    left = until - time.monotonic()
    if left <= 0:
        raise DeadlineExceeded(CONTEXT_DEADLINE, local=True)
    return stream.receive(left)


# -- status ----------------------------------------------------------------------------------------


def run_status(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "snapshot status requires exactly one argument")
    printer = load_printer(session.flags.string("write-out"), session.console, False)
    path = session.args[0]
    try:
        status = _verified_status(path, session)
    except DigestMissing:
        text = "snapshot is truncated or has trailing data: it does not end in a sha256 checksum"
        raise CommandError(ERROR, text) from None
    except BoltCorrupt as error:
        raise CommandError(ERROR, error.why) from None
    except (DataUnusable, StorageError) as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        raise CommandError(ERROR, _os_text("stat", path, error)) from None
    printer.snapshot_status(SnapshotStatus(**status._asdict()))


def _verified_status(path: str, session: Session) -> Status:
    """Return the status of a snapshot or database file.

    If the file ends with a SHA-256 checksum, also verify that checksum.
    """
    size = os.path.getsize(path)
    if is_lmdb(path):
        allows_loss = session.flags.boolean(ALLOW_MISSING_WRITES.name)
        with open_database(path, allows_loss=allows_loss) as rows:
            status = status_of_buckets(exported_buckets(rows), size)
    else:
        status = read_status(path)
    if is_bare_database(size):
        session.console.error_line(
            f"Warning: {path} has no sha256 checksum, so only its structure was verified; "
            "restoring it requires --skip-hash-check"
        )
    else:
        check_digest(path)
    return status


# -- restore ---------------------------------------------------------------------------------------


def run_restore(session: Session) -> None:
    if len(session.args) != 1:
        raise CommandError(BAD_ARGUMENTS, "snapshot restore requires exactly one argument")
    path, flags, log = session.args[0], session.flags, session.log()
    bump = flags.integer("bump-revision")
    if (bump > 0) != flags.boolean("mark-compacted"):
        text = "--mark-compacted required if --bump-revision > 0, and not allowed otherwise"
        raise CommandError(BAD_ARGUMENTS, text)
    config = restored_config(flags)
    data_dir, wal_dir = config.data_dir, config.wal_dir
    member = os.path.join(data_dir, "member")
    fields: dict[str, str | int] = {
        "path": path,
        "wal-dir": wal_dir or os.path.join(member, "wal"),
        "data-dir": data_dir,
        "snap-dir": os.path.join(member, "snap"),
    }
    log("info", CALLER, "restoring snapshot", fields)
    try:
        identity, members = restore(
            path,
            config,
            flags.boolean("skip-hash-check"),
            bump,
            flags.boolean("require-auth"),
            allows_loss=flags.boolean(ALLOW_MISSING_WRITES.name),
        )
    except BoltCorrupt as error:
        raise CommandError(ERROR, error.why) from None
    except (ConfigError, DataUnusable, RestoreRejected, StorageError) as error:
        raise CommandError(ERROR, str(error)) from None
    except OSError as error:
        raise CommandError(ERROR, _os_text("open", path, error)) from None
    for info in members:
        added: dict[str, str | int] = {
            "cluster-id": f"{identity.ClusterID:x}",
            "local-member-id": f"{identity.NodeID:x}",
            "added-peer-id": f"{info.id:x}",
            "added-peer-peer-urls": ",".join(info.peer_urls),
        }
        log("info", CALLER, "added member", added)
    log("info", CALLER, "restored snapshot", fields)
    if not bump:  # Members that etcd's etcdutl has restored must get the same revisions.
        session.console.error_line(
            "The restored cluster will reuse any revisions after the snapshot, so watches and "
            "caches of the old cluster can miss changes. To avoid that, restore all members with "
            "--bump-revision 1000000000 --mark-compacted"
        )


def restored_config(flags: FlagSet) -> ServerConfig:
    """Return the configuration of the member that CLUSTER_FLAGS describe."""
    name = flags.string("name")
    return default_config(
        flags.string("data-dir") or f"{name}.etcd",
        wal_dir=flags.string("wal-dir"),
        name=name,
        initial_cluster=flags.string("initial-cluster"),
        initial_cluster_token=flags.string("initial-cluster-token"),
        initial_advertise_peer_urls=tuple(flags.string("initial-advertise-peer-urls").split(",")),
    )


def _os_text(doing: str, path: str, error: OSError) -> str:
    return f"{doing} {error.filename or path}: {(error.strerror or str(error)).lower()}"


ALLOW_MISSING_WRITES = Flag(
    "allow-missing-writes", BOOL, False, "accept a database file without its WAL", guard=None
)
SAVE = Command(
    "save <filename>",
    run_save,
    """
Saves a point-in-time copy of one member's database, followed by a SHA-256 checksum. Of several
endpoints, the first healthy and current member is used. The download has no timeout unless
--command-timeout is given.""",
    (
        ("% snapshot save backup.db", "save a snapshot of the member given by --endpoints"),
        (
            "% snapshot save backup.db --command-timeout 10m",
            "fail if saving takes longer than ten minutes",
        ),
    ),
)
STATUS = Command(
    "status <filename>",
    run_status,
    """
Verifies the file's structure and its SHA-256 checksum. The simple format prints the hash, the
revision, the number of keys in all buckets, and the size.""",
    (
        (
            "% snapshot status backup.db -w table",
            "verify a snapshot and print its summary as a table",
        ),
    ),
    (ALLOW_MISSING_WRITES,),
)
CLUSTER_FLAGS = (
    Flag("data-dir", STRING, "", "data directory to create", guard=None),
    Flag("wal-dir", STRING, "", "WAL directory, if outside the data directory", guard=None),
    Flag("name", STRING, DEFAULT_NAME, "name of the restored member", guard=None),
    Flag(
        "initial-cluster",
        STRING,
        f"{DEFAULT_NAME}={DEFAULT_URL}",
        "members of the new cluster: name=URL,name=URL",
        guard=None,
    ),
    Flag(
        "initial-cluster-token",
        STRING,
        "etcd-cluster",
        "token that makes the new cluster's IDs unique",
        guard=None,
    ),
    Flag(
        "initial-advertise-peer-urls",
        STRING,
        DEFAULT_URL,
        "peer URLs of the restored member",
        guard=None,
    ),
    Flag(
        "require-auth", BOOL, False, "fail unless the data has authentication enabled", guard=STRICT
    ),
)
RESTORE_FLAGS = (
    *CLUSTER_FLAGS,
    Flag(
        "skip-hash-check",
        BOOL,
        False,
        "skip the SHA-256 check (needed for a db copy)",
        guard=None,
    ),
    ALLOW_MISSING_WRITES,
    Flag("bump-revision", UINT, 0, "amount to add to the snapshot's revision", guard=None),
    Flag(
        "mark-compacted", BOOL, False, "mark the revisions before the bump as compacted", guard=None
    ),
    Flag("initial-memory-map-size", UINT, 0, "no effect; accepted for compatibility", guard=None),
)
RESTORE = Command(
    "restore <filename>",
    run_restore,
    """
Creates the data directory for one member of a new cluster. Run this command once per member,
with that member's --name and --initial-advertise-peer-urls, and with the same --initial-cluster
and --initial-cluster-token. Then start the members.

--data-dir defaults to <name>.etcd. A member's database file is restored with the writes in its WAL.

If clients cache data by revision, as Kubernetes does, add these two flags, which must be used
together: --bump-revision 1000000000 --mark-compacted. They cancel watches on older revisions.
Without them, revisions that clients have seen are reused for different data, so caches go
stale.""",
    (
        ("% snapshot restore backup.db --data-dir new.etcd", "restore a single-member cluster"),
        (
            "% snapshot restore backup.db --initial-cluster-token second",
            "restore with cluster and member IDs that differ from the old cluster's",
        ),
    ),
    RESTORE_FLAGS,
)
