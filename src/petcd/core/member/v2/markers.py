"""Backfills the v2 metadata that data from older petcd versions lacks, using the store's history.

A directory marker is a key that ends in a slash, has an empty value, and represents a v2 directory.
Every revision that writes markers has a note (a v2 metadata record, see the `notes` module), which
shows that the v2 API wrote them. Older versions wrote no note when a `set` without options created
parent directories. Such a revision is recognized by this pattern of keys and values:

    /a/        ""        each key is a prefix of the next; all but the last are new and empty;
    /a/b/      ""        none has a lease, and no other key has this revision
    /a/b/file  value

The backfill writes a note for each such revision. It runs only once, and the key `petcdNoted` in
the `meta` bucket records that it has run. It misses a revision if the file (`/a/b/file` above) has
since been overwritten and its original version compacted, because the pattern then no longer
matches. The markers of that revision then stay visible to v3 clients, like any key that a v3 client
might have put.

Revisions that already have a note are skipped. This module only writes notes; the store hides the
markers from v3 clients.
"""

from typing import Final

from petcd.base.buckets import Buckets
from petcd.core.member.v2 import nodes
from petcd.core.member.v2.notes import Note, Notes
from petcd.core.mvcc.revision import PUT, Change
from petcd.core.mvcc.store import Store
from petcd.wire.fast.hot import decode_kv

META: Final = b"meta"
NOTED: Final = b"petcdNoted"


def note_old_markers(store: Store, notes: Notes, backend: Buckets) -> None:
    """Add the v2 metadata records (notes) that older petcd versions did not write.

    Does nothing if this backfill has already run on the backend.
    """
    if backend.get(META, NOTED) is not None:
        return
    for revision in sorted(store.puts_of_directories()):
        if notes.get(revision) is None:
            changes = list(store.history(revision, revision + 1, False))
            if is_set_with_directories(changes):
                path = changes[-1].key.removesuffix(b"/")
                notes.put(revision, Note(nodes.SET, path), proves=True)
    mark_noted(backend)


def mark_noted(backend: Buckets) -> None:
    """Record that the backend needs no backfill of v2 metadata records (notes).

    A backend needs none after the backfill has run, or if it was installed from the snapshot of a
    member that already writes those records.
    """
    backend.put(META, NOTED, b"1")


def is_set_with_directories(changes: list[Change]) -> bool:
    """Return whether one revision's changes look like a `set` that created parent directories."""
    if len(changes) < 2:
        return False
    above = b"/"
    for change in changes:
        if change.kind != PUT or not change.key.startswith(above) or change.key == above:
            return False
        above = change.key
        _, _, _, version, value, lease = decode_kv(change.kv)
        if change is changes[-1]:
            return not lease
        if not above.endswith(b"/") or value or version != 1 or lease:
            return False
    return False
