"""Syntax that only one of the two clients supports.

`client["key"]` exists only in the blocking client (`petcd.client.blocking.items`). `Entered` exists
only in the asyncio client: `tools/generate_blocking.py` replaces `Entered[T]` with `T` in the
blocking client.
"""

from collections.abc import Coroutine, Generator
from contextlib import AbstractAsyncContextManager
from types import TracebackType
from typing import Any, Generic, TypeVar

V = TypeVar("V")
M = TypeVar("M", bound=AbstractAsyncContextManager[Any])


class Items(Generic[V]):
    """A placeholder base class of the asyncio client. In the blocking client, the class of the same
    name provides the `client["key"]` syntax. The asyncio client does not support that syntax, so
    this class is empty: use `await client.get("key")` instead."""

    __slots__ = ()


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
