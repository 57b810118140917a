"""Lets an expected error be stored or passed on as a value without creating a reference cycle.

A caught exception refers through its traceback to the frame that caught it, and to the frames of
all callers. If one of those frames holds the exception, only the cycle collector can free the
frames, and the requests and connections in their variables.
"""


def without_frames[E: BaseException](error: E) -> E:
    """Remove the traceback and the chained exceptions from `error`, and return `error`."""
    error.__traceback__ = error.__context__ = error.__cause__ = None
    return error
