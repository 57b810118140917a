"""Syntax that only the blocking client has: `client["key"]`, and signal-safe `with` statements.

`petcd.client.aio.items` defines the same names for the asyncio client.
"""

import _thread
import os
import time
from collections.abc import Callable
from functools import partial
from inspect import iscoroutine, iscoroutinefunction
from typing import Any, Protocol, cast
from weakref import ref

from petcd.client.blocking.io import Io
from petcd.client.results import DeleteResult, KeyValue, PutResult

Text = str | bytes


class _KeyValueClient[V](Protocol):
    """The methods that a subclass of `Items` must provide."""

    def get(self, key: Text) -> KeyValue[V] | None: ...

    def put(self, key: Text, value: V | Text) -> PutResult[V]: ...

    def delete(self, key: Text) -> DeleteResult[V]: ...


class Items[V]:
    """A mixin for dictionary access. Each operation is a request with the client's timeout."""

    __slots__ = ()

    def __getitem__(self, key: Text) -> V:
        """Return a key's value: `client[key]`.

        Args:
            key: The key to read.

        Raises:
            KeyError: The key does not exist.
        """
        kv = cast("_KeyValueClient[V]", self).get(key)
        if kv is None:
            raise KeyError(key)
        return kv.value

    def __setitem__(self, key: Text, value: V | Text) -> None:
        """Write a key: `client[key] = value`.

        Args:
            key: The key to write.
            value: The value, which the client's codec encodes.

        Raises:
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
        """
        cast("_KeyValueClient[V]", self).put(key, value)

    def __delitem__(self, key: Text) -> None:
        """Delete a key: `del client[key]`.

        Args:
            key: The key to delete.

        Raises:
            KeyError: The key does not exist.
            OutcomeUnknown: The request was sent but no response arrived. It may have been applied.
        """
        if not cast("_KeyValueClient[V]", self).delete(key).deleted:
            raise KeyError(key)

    def __contains__(self, key: Text) -> bool:
        """Return whether a key exists: `key in client`.

        Args:
            key: The key to look up.
        """
        return cast("_KeyValueClient[V]", self).get(key) is not None

    __iter__ = None
    """Disabled, to prevent reading the whole store by accident. Use `scan(prefix="")` instead."""


_CANNOT_AWAIT = "petcd.Client cannot await it; pass a regular function, or use petcd.AsyncClient"


def check_callback(name: str, callback: object) -> None:
    """Raise TypeError unless the argument `name` is a regular function or None."""
    if callback is not None and not callable(callback):
        raise TypeError(f"{name} must be a function, not {type(callback).__name__}")
    if iscoroutinefunction(callback):
        raise TypeError(f"{name} is an async function, and {_CANNOT_AWAIT}")


def call_back(callback: Callable[..., object], *arguments: object) -> None:
    """Call a function of the application. Raises TypeError if it returns a coroutine."""
    result = callback(*arguments)
    if iscoroutine(result):
        result.close()
        raise TypeError(f"the callback {callback!r} returned a coroutine, and {_CANNOT_AWAIT}")


run_now = run_task = call_back


def is_failure(error: BaseException) -> bool:
    """Return whether a function of the application has failed with `error`, which need not end the
    caller. Outside the main thread, `sys.exit` would end only the thread, without a message."""
    if isinstance(error, SystemExit):
        import threading  # Most programs that make only requests do not need this module.

        return threading.current_thread() is not threading.main_thread()
    return isinstance(error, Exception)


class Moment:
    """Lasts long enough to pass an object to a new thread."""

    def __init__(self) -> None:
        self._until = time.monotonic() + 1.0

    @property
    def has_passed(self) -> bool:
        """Whether the moment is over."""
        return time.monotonic() > self._until


# A signal handler can raise at the first instruction of `__exit__`, where no `try` can catch the
# exception. However, a `with` statement looks up `__exit__` before it calls `__enter__`, and holds
# the only reference to the result until the statement ends. A weak reference to that result thus
# reports the end of the statement, however the statement ends.

_latest_exit = _thread._local()
"""`call` is a weak reference to the `__exit__` that the current thread looked up last."""
_guards: dict[object, ref[Any]] = {}
"""The weak references of the `with` statements whose `__exit__` has not yet returned."""


class _GuardedExit:
    """A descriptor that returns a new callable on each lookup of `__exit__`."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self._method = method

    def __get__(self, manager: object, owner: type | None = None) -> Callable[..., Any]:
        if manager is None:
            return self._method
        call = partial(self._exit, manager, object())
        _latest_exit.call = ref(call)
        return call

    def _exit(self, manager: object, statement: object, *exception: object) -> Any:
        result = self._method(manager, *exception)
        _guards.pop(statement, None)
        return result


def guarded_exit[F: Callable[..., Any]](method: F) -> F:
    """Decorate `__exit__`, so that `__enter__` can use `guard_block`."""
    return cast("F", _GuardedExit(method))


def guard_block(manager: object, io: Io, cleanup: Callable[[], None]) -> None:
    """Run `cleanup` in a thread if the `with` statement that is now entering `manager` ends without
    a normal return from `__exit__`. Call this first in `__enter__`.

    Does nothing if `__enter__` was called directly, as `contextlib.ExitStack` does.
    """
    latest = _latest_exit.__dict__.pop("call", None)
    call = None if latest is None else latest()
    if call is None or call.args[0] is not manager:
        return
    statement, process = call.args[1], os.getpid()

    def ended(_: object) -> None:
        _guards.pop(statement, None)
        if process == os.getpid():
            try:
                io.finish_later(cleanup)
            except RuntimeError, ImportError:
                pass  # The interpreter is exiting, which ends all renewals.

    _guards[statement] = ref(call, ended)
    del call  # A traceback keeps the local variables of this frame alive.
