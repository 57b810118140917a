"""The open files of a member without its server, for tests of the directory check."""

import shutil
from contextlib import suppress

from petcd.core.raft.types import ConfState, Entry, EntryType, HardState
from petcd.server.peers.rafthttp.incoming_file import IncomingFile
from petcd.storage.backend import KEY
from petcd.storage.data_format import write_format
from petcd.storage.datadir import DataDir
from petcd.storage.errors import StorageError
from petcd.storage.lmdb.backend import LmdbBackend
from petcd.storage.snapshots.store import snapshots_of
from petcd.storage.wal.log import Wal

PLACES = ("data", "data/member", "data/member/snap", "data/member/wal")


class Files:
    """The open files of a member, and each way in which a running member changes them."""

    def __init__(self, root):
        self.data = DataDir(path=str(root / "data"))
        self.data.lock_wal()
        self.backend = LmdbBackend(self.data.db_path)
        self.wal = Wal.create(self.data.wal_path, b"", segment_bytes=4096, background=False)
        self.steps = (self.rotate, self.rewrite, self.backend.defragment, self.snapshot, self.scrub)

    def held(self):
        return [*self.data.lock.held(), self.backend.held, self.wal.held]

    def rotate(self):
        for _ in range(6):
            index = self.wal.last_index + 1
            self.wal.save(HardState(1, 0, 0), [Entry(EntryType.NORMAL, 1, index, bytes(3000))])
            self.wal.sync()
            while self.wal.prepare():
                pass
        self.wal.release_to(index)
        assert self.wal.purge(1)

    def rewrite(self):
        self.wal.rewrite(self.wal.last_index, 1, ConfState(voters=[1]), [])

    def snapshot(self):
        store = snapshots_of(self.backend)
        self.backend.put(KEY, bytes(17), b"row")
        self.backend.commit()
        sent = store.save(self.backend.snapshot_view()).body
        incoming = IncomingFile(sent.parent)
        incoming.write(sent.read_bytes())
        staged = store.stage(incoming.commit("1.snap.db"), lambda staged: None)
        store.move_in(staged)
        store.install(staged)()
        store.discard(sent)
        incoming.discard()

    def scrub(self):
        write_format(self.data.member_path, 1)

    def close(self):
        with suppress(StorageError):
            self.wal.close()
        self.backend.close()
        self.data.close()


def replace_with_copy(path):
    path.rename(moved := path.with_name("moved"))
    (shutil.copytree if moved.is_dir() else shutil.copy)(moved, path)
