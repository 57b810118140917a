"""Syntax that only one of the two clients supports.

`client["key"]` exists only in the blocking client (`petcd.client.blocking.items`). `Entered` exists
only in the asyncio client: `tools/generate_blocking.py` replaces `Entered[T]` with `T` in the
blocking client. Only the asyncio client can await a callback, and only the blocking client needs to
guard its `with` statements against signals.
"""

from collections.abc import Awaitable, Callable, Coroutine, Generator
from contextlib import AbstractAsyncContextManager
from inspect import isawaitable
from types import TracebackType
from typing import Any, Generic, TypeVar, cast

from petcd.client.aio.io import Io

V = TypeVar("V")
F = TypeVar("F", bound=Callable[..., Any])
M = TypeVar("M", bound=AbstractAsyncContextManager[Any])


class Items(Generic[V]):
    """The methods that only the asyncio client has. In the blocking client, the class of the same
    name provides the `client["key"]` syntax."""

    __slots__ = ()

    async def aclose(self) -> None:
        """Close the client, as `close` does. `contextlib.aclosing` calls this method."""
        await cast("Any", self).close()


class Entered(Generic[M]):
    """Wraps a coroutine whose result is an async context manager, such as a lease. If a method `f`
    returns an `Entered`, callers can write either `async with f() as result:` or `result = await
    f()`."""

    def __init__(self, making: Coroutine[Any, Any, M]) -> None:
        self._making = making
        self._made: M | None = None

    def __await__(self) -> Generator[Any, Any, M]:
        return self._making.__await__()

    async def __aenter__(self) -> M:
        self._made = await self._making
        await self._made.__aenter__()
        return self._made

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        assert self._made is not None
        await self._made.__aexit__(kind, error, traceback)


def check_callback(name: str, callback: object) -> None:
    """Raise TypeError unless the argument `name` is a regular or async function, or None."""
    if callback is not None and not callable(callback):
        raise TypeError(f"{name} must be a function, not {type(callback).__name__}")


async def call_back(callback: Callable[..., object], *arguments: object) -> None:
    """Call a regular or async function of the application, and wait until it has finished."""
    result = callback(*arguments)
    if isawaitable(result):
        await result


def guarded_exit(method: F) -> F:
    """Return the `__aexit__` method unchanged. asyncio cancels a task only where the task awaits,
    so an `async with` statement always calls the method."""
    return method


def guard_block(manager: object, io: Io, cleanup: Callable[[], Awaitable[None]]) -> None:
    """Do nothing, for the reason given in `guarded_exit`."""
