"""What a forked child does with the objects that it inherits.

A lease, lock or job belongs to the process that acquired it, and a child never releases it: see
`Owner`. A reader, such as a cache, continues in the child: see `resume_in_children`.
"""

# `logging` and `threading` register fork handlers on import. Those handlers must run before the
# handler of this module, which starts threads.
import logging  # noqa: F401
import os
from typing import Protocol
from weakref import ref


class Owner:
    """Records the process that acquired a resource."""

    __slots__ = ("_process",)

    def __init__(self) -> None:
        self._process = os.getpid()

    @property
    def is_inherited(self) -> bool:
        """Whether the current process is a forked child of the process that owns the resource."""
        return self._process != os.getpid()


class Resumable(Protocol):
    """Background work that can start again in a forked child."""

    def resume(self) -> None:
        """Start the work again unless it is running."""


_resumables: set[ref[Resumable]] = set()
"""Not a `WeakSet`, whose Python callback would swallow the exception of a signal handler."""


def resume_in_children(resumable: Resumable) -> None:
    """Call `resumable.resume()` in every forked child, for as long as the object exists."""
    _resumables.add(ref(resumable, _resumables.discard))


def _resume_all() -> None:
    for reference in _resumables.copy():
        if (resumable := reference()) is not None:
            resumable.resume()


if hasattr(os, "register_at_fork"):  # Windows has no fork.
    os.register_at_fork(after_in_child=_resume_all)
