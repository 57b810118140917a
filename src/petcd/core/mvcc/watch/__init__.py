"""Delivers the changes of the store to watchers. Start with `hub`."""
