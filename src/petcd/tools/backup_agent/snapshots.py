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
from petcd.storage.backup.clock import now_ms
from petcd.storage.backup.records import Hash, Mark
from petcd.storage.backup.writing import TimelineWriter
from petcd.storage.bbolt.page import BoltCorrupt
from petcd.storage.bbolt.reader import BoltFile
from petcd.storage.snapshots.file import DIGEST_BYTES, read_buckets
from petcd.tools.backup_agent.clock import PRECISION_MS
from petcd.tools.backup_agent.history import History
from petcd.tools.backup_agent.source import Source


class Stopped(Exception):
    """The command was asked to stop before the snapshot was complete."""


class Download(NamedTuple):
    """A verified snapshot of one member. `hash` is None if the member could not compute it."""

    file: BoltFile
    history: History
    mark: Mark
    hash: Hash | None


@contextmanager
def download(source: Source, directory: str | None, stop: threading.Event) -> Iterator[Download]:
    """Download a snapshot into `directory`, or into the default temporary directory if it is None.

    Raises ClientError, OSError or Stopped.
    """
    with tempfile.TemporaryFile(dir=directory, prefix=".") as temporary:
        requested_ms, revision = now_ms(), source.header().revision
        time_ms = _receive(source, temporary, stop)
        try:
            with BoltFile(f"/dev/fd/{temporary.fileno()}") as file:
                history = History()
                for bucket, chunks in read_buckets(file):
                    for rows in _until_stopped(chunks, stop):
                        history.add(bucket, rows)
                if history.revision < revision:
                    raise Unavailable("the member that sent the snapshot lags behind the cluster")
                earliest_ms = requested_ms if time_ms - requested_ms > PRECISION_MS else 0
                mark = Mark(history.revision, history.revision, time_ms, earliest_ms)
                yield Download(file, history, mark, source.hash(history.revision))
        except BoltCorrupt as error:
            raise DataLoss(f"the member sent a corrupt snapshot: {error.why}") from None


def store(snapshot: Download, writer: TimelineWriter, stop: threading.Event) -> str:
    """Write `snapshot` to a timeline, and return its path. Raises OSError or Stopped."""
    file = writer.snapshot(snapshot.history.tail())
    try:
        buckets = read_buckets(snapshot.file)
        file.add_buckets((name, _until_stopped(chunks, stop)) for name, chunks in buckets)
        if snapshot.hash is not None:
            file.add_hash(snapshot.hash)
        file.mark(snapshot.mark)
        return file.finish()
    finally:
        file.abort()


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
