"""Finds the initial members of a cluster through DNS SRV records or a discovery service."""
