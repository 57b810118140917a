"""Reads and writes bbolt, the format of etcd's databases and snapshot files."""
