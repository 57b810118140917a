"""Writes the WAL, commits the backend, and runs compaction and defragmentation."""
