"""Simulates `--initial-corrupt-check`: a starting member compares its hash with its peers.

    own hash, and the peers' hashes at the same revision  ->  equal, different or not comparable

The production code (`petcd.server.integrity.corruption_check`) makes the decision. Only the
requests are simulated: they arrive instantly, over links that are not partitioned. Only this check
detects a wrong value with a valid checksum. It cannot do so if no peer has the same compact
revision, or in a row at or below the compact revision, which a hash may omit. In those cases the
simulator undoes the corruption and restarts the member.
"""

from petcd.core.mvcc.revision import unpack_row
from petcd.core.mvcc.store import Store
from petcd.server.integrity.corruption_check import compare, unreadable
from petcd.server.peers.rafthttp.remote_requests import PeerHash
from petcd.server.start.opening import DataUnusable
from petcd.storage.errors import BackendCorrupt
from petcd.wire.codec import DecodeError
from sim.disk import FlippedRow
from sim.network import Port


def hash_of(store: Store, revision: int) -> PeerHash | None:
    """Return a member's response to a hash request. Revision 0 means the latest revision."""
    if store.compacting or not store.compact_revision <= (revision or store.revision):
        return None
    if revision > store.revision:
        return None
    try:
        found, current = store.hash_kv(revision)
    except BackendCorrupt:  # The member responds with an error, and stops.
        return None
    return PeerHash(current, found.hash, found.compact_revision)


def counts(flipped: FlippedRow, store: Store) -> bool:
    """Whether every hash of the store covers the row."""
    main: int = unpack_row(flipped.row)[0]
    return main > store.compact_revision


def compare_with_others(store: Store, port: Port) -> bool:
    """Compare hashes with the peers, and return whether any peer was comparable.

    Raises DataUnusable if a hash differs, and StorageError if the store cannot be read.
    """
    try:
        own = hash_of(store, 0)
    except DecodeError as error:
        raise unreadable(error) from error
    if own is None:
        return False
    said = port.hashes_of_others(own.revision)
    unknown, differing = compare(own, said)
    if differing:
        raise DataUnusable(f"{port.id:x} found data inconsistency with peers")
    return len(unknown) < len(said)
