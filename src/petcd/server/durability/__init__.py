"""Writes the WAL, commits the backend, and runs compaction, defragmentation and downloads."""
