"""The write-ahead log (WAL), in etcd's file format."""
