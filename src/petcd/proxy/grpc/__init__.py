"""Proxying of gRPC calls: forwarding, caching, shared watches and namespaces."""
