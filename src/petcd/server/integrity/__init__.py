"""Detects corrupt members, and serves the data for their repair."""
