"""Snapshot files: creating, streaming and installing them."""
