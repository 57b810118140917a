"""Waits for a condition on the real clock, in blocking code or in a coroutine."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import overload

Description = str | Callable[[], object]

TIMEOUT_S = 90.0  # generous, so that only a failure reaches it, even on a loaded machine
FIRST_INTERVAL_S = 0.002
INTERVAL_S = 0.05


class WaitTimeout(AssertionError):
    """A condition stayed false. Not a TimeoutError, which callers often catch to retry a call."""


def wait_until[T](
    condition: Callable[[], T | None],
    describe: Description = "",
    *,
    timeout_s: float = TIMEOUT_S,
    interval_s: float = INTERVAL_S,
) -> T:
    """Calls `condition` until it returns a true value, and returns that value.

    Args:
        condition: The function to poll. Its exceptions propagate.
        describe: Text for the error message, or a function that is called for it on timeout.
        timeout_s: How long to poll before raising WaitTimeout.
        interval_s: The longest pause between two calls. The first pauses are shorter.
    """
    pauses = _pauses(describe, timeout_s, interval_s)
    while not (value := condition()):
        time.sleep(next(pauses))
    assert not inspect.iscoroutine(value), "use async_wait_until for a coroutine"
    return value


@overload
async def async_wait_until[T](
    condition: Callable[[], Awaitable[T | None]],
    describe: Description = ...,
    *,
    timeout_s: float = ...,
    interval_s: float = ...,
) -> T: ...


@overload
async def async_wait_until[T](
    condition: Callable[[], T | None],
    describe: Description = ...,
    *,
    timeout_s: float = ...,
    interval_s: float = ...,
) -> T: ...


async def async_wait_until(
    condition: Callable[[], object],
    describe: Description = "",
    *,
    timeout_s: float = TIMEOUT_S,
    interval_s: float = INTERVAL_S,
) -> object:
    """Like `wait_until`, without blocking the event loop. `condition` may return an awaitable."""
    pauses = _pauses(describe, timeout_s, interval_s)
    while True:
        result = condition()
        value = await result if isinstance(result, Awaitable) else result
        if value:
            return value
        await asyncio.sleep(next(pauses))


def _pauses(describe: Description, timeout_s: float, interval_s: float) -> Iterator[float]:
    deadline, pause_s = time.monotonic() + timeout_s, FIRST_INTERVAL_S
    while time.monotonic() < deadline:
        yield pause_s
        pause_s = min(4 * pause_s, interval_s)
    detail = describe() if callable(describe) else describe
    raise WaitTimeout(f"timed out after {timeout_s:g} s: {detail or 'the condition is false'}")
