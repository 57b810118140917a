"""Snapshot transfer: `sender` to lagging members, `receiver` from the leader, `downloads` to
clients."""
