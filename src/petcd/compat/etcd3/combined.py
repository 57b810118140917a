"""Exceptions with two base classes, for errors that applications catch under either class.

Applications written for python-etcd3 catch one class, such as `grpc.RpcError`, and applications
written for petcd 0.4.0 catch the other.
"""

from functools import cache
from typing import Any


def combined(main: type, other: type, *arguments: object) -> Exception:
    """Return `main(*arguments)` as an exception that is also an instance of `other`."""
    error: Exception = _subclass(main, other)(*arguments)
    vars(error)["_recipe"] = (main, other, *arguments)
    return error


@cache
def _subclass(main: type, other: type) -> Any:
    # `pickle` cannot import the new class, so it calls `combined` again.
    body = {"__module__": main.__module__, "__reduce__": lambda self: (combined, self._recipe)}
    return type(main.__name__, (main, other), body)
