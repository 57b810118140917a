"""Tracks the voters, each follower's progress, and the quorum."""
