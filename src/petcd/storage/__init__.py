"""A member's persistent state: the write-ahead log (WAL), the backend and the data directory.

* ``wal`` stores the Raft log in etcd's file format.
* ``backend`` defines the bucket store, implemented by ``lmdb`` and ``memory``.
* ``datadir`` creates and opens the data directory, and ``directory_lock`` locks it.
* ``volumes`` finds a volume that is not mounted yet.
* ``snapshots`` converts a backend to and from etcd's snapshot format, which ``bbolt`` implements.
* ``backup`` reads and writes the files of a continuous backup.

This package only performs I/O for its callers. It makes no decisions about Raft or revisions.
"""
