"""Runs members and clusters, fills them with data, and inspects them."""
