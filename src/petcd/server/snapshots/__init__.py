"""Sends snapshots of the database to lagging members, and installs the leader's snapshots."""
