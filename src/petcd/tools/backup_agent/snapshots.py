"""Downloads a snapshot for `petcd backup run`, and stores it in the backup format.

The download goes to a temporary file without a name, so that neither a crash nor a tool that copies
the backup directory leaves a partial or unencrypted snapshot behind.
"""

import hashlib
import tempfile
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import BinaryIO, NamedTuple

from petcd.base.buckets import Row
from petcd.client.errors import DataLoss, Unavailable
from petcd.core.auth.store import AUTH, ENABLED, REVISION
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.exact_users import AUTH_BUCKETS
from petcd.storage.backup.records import Change, Hash, Mark, clear
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.bbolt.page import BoltCorrupt
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.snapshots.file import DIGEST_BYTES, read_buckets
from petcd.tools.backup_agent.clock import PRECISION_MS
from petcd.tools.backup_agent.history import History, exact_mark
from petcd.tools.backup_agent.source import Source, auth_version


class Stopped(Exception):
    """The command was asked to stop before the snapshot was complete."""


class Download(NamedTuple):
    """A verified snapshot of one member. `hash` is None if the member could not compute it."""

    file: BoltFile
    history: History
    mark: Mark
    hash: Hash | None

    def users(self) -> list[Change]:
        """Return the changes that replace any users, roles and authentication setting by these."""
        revision, changes = self.mark.revision, list[Change]()
        for bucket in AUTH_BUCKETS:
            changes.append(clear(revision, bucket))
            for rows in self.file.scan_chunks(bucket):
                changes += [Change(revision, bucket, *row) for row in rows]
        return changes


@contextmanager
def download(source: Source, directory: str | None, stop: threading.Event) -> Iterator[Download]:
    """Download a snapshot into `directory`, or into the default temporary directory if it is None.

    Raises ClientError, OSError or Stopped.
    """
    with tempfile.TemporaryFile(dir=directory, prefix=".") as temporary:
        requested_ms, wanted = now_ms(), source.auth_state()
        time_ms = _receive(source, temporary, stop)
        try:
            with BoltFile(f"/dev/fd/{temporary.fileno()}") as file:
                history = History()
                for bucket, chunks in read_buckets(file):
                    for rows in _until_stopped(chunks, stop):
                        history.add(bucket, rows)
                version = 0 if wanted.version is None else _auth_version_in(file)
                if history.revision < wanted.revision or version < (wanted.version or 0):
                    raise Unavailable("the member that sent the snapshot lags behind the cluster")
                earliest_ms = requested_ms if time_ms - requested_ms > PRECISION_MS else 0
                mark = exact_mark(history.revision, version, time_ms, earliest_ms)
                yield Download(file, history, mark, source.hash(history.revision))
        except BoltCorrupt as error:
            raise DataLoss(f"the member sent a corrupt snapshot: {error.why}") from None


def store(snapshot: Download, writer: TimelineWriter, stop: threading.Event) -> str:
    """Write `snapshot` to a timeline, and return its path. Raises OSError or Stopped."""
    file = writer.snapshot(snapshot.history.tail(snapshot.mark.auth))
    try:
        buckets = read_buckets(snapshot.file)
        file.add_buckets((name, _until_stopped(chunks, stop)) for name, chunks in buckets)
        if snapshot.hash is not None:
            file.add_hash(snapshot.hash)
        file.mark(snapshot.mark)
        return file.finish()
    finally:
        file.abort()


def _auth_version_in(file: BoltFile) -> int:
    revision = int.from_bytes(file.get(AUTH, REVISION) or b"")
    return auth_version(revision, is_enabled=file.get(AUTH, ENABLED) == b"\1")


def _receive(source: Source, file: BinaryIO, stop: threading.Event) -> int:
    """Write a snapshot to `file`, verify its checksum, and return when its first byte arrived."""
    digest, last, time_ms = hashlib.sha256(), b"", 0
    with closing(source.snapshot_chunks()) as chunks:
        for chunk in chunks:
            if stop.is_set():
                raise Stopped
            if chunk and not time_ms:
                time_ms = now_ms()
            file.write(chunk)
            held = last + chunk
            digest.update(held[:-DIGEST_BYTES])
            last = held[-DIGEST_BYTES:]
    if digest.digest() != last:
        raise DataLoss("the snapshot does not match its SHA-256 checksum")
    file.flush()
    return time_ms


def _until_stopped(chunks: Iterator[list[Row]], stop: threading.Event) -> Iterator[list[Row]]:
    for rows in chunks:
        if stop.is_set():
            raise Stopped
        yield rows
