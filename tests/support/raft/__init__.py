"""Raft nodes, Raft messages, and fakes for the peer transport."""
