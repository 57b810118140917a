"""A member's persistent state: the write-ahead log (WAL), the backend and the data directory.

* ``wal`` stores the Raft log in etcd's file format.
* ``backend`` defines the bucket store, implemented by ``lmdb_backend`` and ``memory``.
* ``datadir`` creates and locks the data directory.
* ``snapshot_file`` converts a backend to and from etcd's snapshot format (``bbolt_writer``,
  ``bbolt_reader``).
* ``snapshot_store`` creates snapshots for other members and installs received snapshots.

This package only performs I/O for its callers. It makes no decisions about Raft or revisions.
"""
