"""Simulates Raft nodes without a server, also with options that petcd does not use."""
