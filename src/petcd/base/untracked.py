"""Hides large containers of keys from Python's cyclic garbage collector.

A collection follows every reference of every container in the generations that it collects, twice,
while it holds the GIL. In a large store nearly each of these reads is a cache miss, so a single
collection stops the event loop for about 0.1 s per million keys. A container that holds only bytes
and numbers cannot be part of a reference cycle, so the collector does not need to read it. CPython
applies that rule to tuples, but not to dicts, lists, sets and deques.

Reference counting still frees an untracked container. `gc.freeze` is no substitute, because it also
exempts every connection and request that exists at that moment, and their cycles would leak.

Source: `PyObject_GC_UnTrack` in the reference manual of Python's C API.
"""

import gc
from collections.abc import Callable, Collection
from typing import Final


def _find_untrack() -> Callable[[object], object]:
    """Return CPython's function, or a function that does nothing if ctypes cannot reach it."""
    try:
        import ctypes  # Python can be built without ctypes.

        return ctypes.PYFUNCTYPE(None, ctypes.py_object)(("PyObject_GC_UnTrack", ctypes.pythonapi))
    except ImportError, AttributeError:
        return lambda container: None


_untrack: Final = _find_untrack()


def untracked[C: Collection[object]](container: C) -> C:
    """Hide a list, set, deque or dict from the garbage collector, and return it. Takes 0.3 us.

    The container must never hold an object that refers back to the container, or both would leak.
    A copy or a slice of the container is tracked again.
    """
    if gc.is_tracked(container):
        _untrack(container)
    return container
