"""Checks that run before the handler of a request."""
