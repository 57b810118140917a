"""The polling function, in its blocking and asyncio forms."""

import asyncio

import pytest

from testkit.polling import WaitTimeout, async_wait_until, wait_until


def on_loop(*args, **kwargs):
    return asyncio.run(async_wait_until(*args, **kwargs))


def with_coroutine(condition, *args, **kwargs):
    return on_loop(lambda: asyncio.sleep(0, condition()), *args, **kwargs)


@pytest.mark.parametrize("wait", [wait_until, on_loop, with_coroutine])
def test_polling_returns_the_first_true_value_or_times_out(wait) -> None:
    assert wait(iter([None, 0, "first", "second"]).__next__) == "first"
    with pytest.raises(WaitTimeout, match="the last log line"):
        wait(lambda: False, lambda: "the last log line", timeout_s=0.01)
