"""Errors that several layers raise. This module is not compiled, so that they can be subclassed."""


class Overloaded(Exception):
    """A request was rejected before it had any effect. The client may retry the request later."""
