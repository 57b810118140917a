"""The guard in conftest.py rejects real I/O, and allows simulated time."""

import asyncio
import socket
import subprocess
import sys
import time

import pytest

from tests.support.harness.skipping_loop import run_skipping


def bind() -> None:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))


async def sleep(seconds: float) -> None:
    await asyncio.sleep(seconds)


ACTIONS = {
    "socket.bind": bind,
    "socket.socketpair": lambda: socket.socketpair(),
    "Popen": lambda: subprocess.run([sys.executable, "-c", ""]),
    "time.sleep": lambda: time.sleep(0.01),
    "asyncio.sleep": lambda: asyncio.run(sleep(0.01)),
}


@pytest.mark.parametrize("name", ACTIONS)
def test_real_io_fails_a_unit_test(name: str) -> None:
    with pytest.raises(pytest.fail.Exception, match=name):
        ACTIONS[name]()


def test_an_event_loop_may_yield_and_sleep_in_simulated_time() -> None:
    asyncio.run(sleep(0))
    run_skipping(sleep(3600))
