"""Offline checks of a stopped member's files and of saved snapshots.

The checks modify no data: they never commit a write to a member's database, and they load a
snapshot into a separate database in the system's temporary directory.
"""

import os
import re
from contextlib import closing
from typing import Final, NamedTuple

from petcd.base.buckets import Buckets
from petcd.core.cluster import format_id
from petcd.core.lease import Lessor
from petcd.core.member.meta import load_applied
from petcd.core.mvcc.hashing import HashKV
from petcd.core.mvcc.store import Store
from petcd.server.offline.etcd_directory import places, request_in
from petcd.server.offline.etcd_v2_keys import read_v2_keys
from petcd.server.offline.replay import apply_log, open_database, wal_dir_of
from petcd.server.start.intact_rows import with_losses
from petcd.server.start.opening import DataUnusable
from petcd.storage.backend import verify_buckets
from petcd.storage.datadir import DataDir, stopped_member
from petcd.storage.errors import BackendCorrupt
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.raft_file import newest_snapshot
from petcd.storage.wal.reader import read_metadata, read_wal, valid_snapshots
from petcd.wire.internal import Metadata
from petcd.wire.v2request import Request

# The v2 paths under which etcd itself stores member attributes and the cluster version. etcd 3.6
# can still apply v2 requests for these paths, so those requests do not count as v2 client data.
_MEMBERSHIP_PATHS: Final = re.compile(r"/0/members/[0-9a-f]{1,16}/attributes|/0/version")


class Verified(NamedTuple):
    """The result of verifying a member's files.

    `applied` is the database's applied index, and `last_index` is the last index in the WAL.
    `keys` and `hash` include all entries of the WAL.
    """

    member_id: str
    keys: int
    applied: int
    last_index: int
    hash: HashKV


def hash_file(path: str, revision: int, wal_dir: str = "", *, allows_loss: bool = False) -> HashKV:
    """Return the HashKV of a file that `replay.open_database` opens with these arguments.

    Raises BoltCorrupt, DataUnusable, StorageError, MvccError, OSError.
    """
    with open_database(path, wal_dir, allows_loss=allows_loss) as rows:
        return _load(rows).hash_kv(revision)[0]


def _load(backend: Buckets) -> Store:
    lessor = Lessor(backend=backend, ttl_s_min=1)
    lessor.load()
    store = Store(backend, lessor)
    for _ in store.load():
        pass
    return store


def verify(data_dir: str, wal_dir: str) -> Verified:
    """Read and check all files of a stopped member. Raises DataUnusable, StorageError, OSError."""
    with stopped_member(data_dir, wal_dir) as directory:
        try:
            with closing(LmdbBackend(directory.db_path)) as backend:
                return _verify(directory, backend)
        except BackendCorrupt as error:
            raise with_losses(error) from None  # The error's path is valid only under the lock.


def _verify(directory: DataDir, backend: LmdbBackend) -> Verified:
    verify_buckets(backend)
    wal_dir, (applied, _) = wal_dir_of(directory), load_applied(backend)
    last_index = apply_log(backend, wal_dir)
    if backend.bookkeeping_fault:
        raise DataUnusable(
            f"{backend.path} is corrupt, but has lost no data: {backend.bookkeeping_fault}"
            "; start the member or run `etcdutl defrag`, which both repair the file"
        )
    store = _load(backend)
    member_id = format_id(Metadata.decode(read_metadata(wal_dir)).NodeID)
    return Verified(member_id, len(store), applied, last_index, store.hash_kv(0)[0])


def find_v2_content(data_dir: str, wal_dir: str) -> tuple[bool, bool]:
    """Check whether a stopped etcd member holds data that clients wrote with the v2 API.

    Returns two booleans: whether the v2 store in the member's newest snapshot has such data, and
    whether the WAL after that snapshot does. Raises TakeOverError, StorageError, OSError.
    """
    member, wal_path = places(data_dir, wal_dir)
    snapshot = newest_snapshot(os.path.join(member, "snap"), valid_snapshots(wal_path))
    replay = read_wal(wal_path, (snapshot.index, snapshot.term))
    requests = [
        Request.decode(body) for number, body in map(request_in, replay.entries) if number < 0
    ]
    in_wal = any(r.Method != "PUT" or not _MEMBERSHIP_PATHS.fullmatch(r.Path) for r in requests)
    return bool(read_v2_keys(data_dir, wal_dir).keys), in_wal
