"""Fails a unit test that uses a socket, starts a process or waits for the real clock.

Only the main thread is checked, because servers of earlier integration tests may still run on other
threads. ruff rejects reading the clock in this directory; see `banned-api` in pyproject.toml.
"""

import asyncio
import os
import socket
import subprocess
import sys
import threading
import time

import pytest


def always(*args, **kwargs) -> bool:
    return True


def is_outside_asyncio(*args, **kwargs) -> bool:
    """Every event loop creates a socket pair to wake itself."""
    return not sys._getframe(2).f_globals["__name__"].startswith("asyncio.")


def is_wait(delay) -> bool:
    """petcd sleeps for less than a millisecond to let other threads run."""
    return delay >= 0.001


def is_wait_on_real_loop(delay, result=None) -> bool:
    loop = asyncio._get_running_loop()
    return is_wait(delay) and type(loop).__module__.startswith(("asyncio", "uvloop"))


FORBIDDEN = (
    *((socket.socket, name, always) for name in ("bind", "connect", "connect_ex", "sendto")),
    (socket, "socketpair", is_outside_asyncio),
    (subprocess.Popen, "__init__", always),
    *((os, name, always) for name in ("fork", "posix_spawn", "system")),
    (time, "sleep", is_wait),
    (asyncio, "sleep", is_wait_on_real_loop),
)


class Guard:
    """Replaces the FORBIDDEN functions while the tests of one file run."""

    def __init__(self) -> None:
        self.patches = pytest.MonkeyPatch()
        self.is_active = True  # a module that the test imports may keep a replaced function
        for owner, name, is_forbidden in FORBIDDEN:
            self.patches.setattr(owner, name, self.guarded(owner, name, is_forbidden))

    def guarded(self, owner, name, is_forbidden):
        original = getattr(owner, name)

        def call(*args, **kwargs):
            is_checked = self.is_active and threading.current_thread() is threading.main_thread()
            if is_checked and is_forbidden(*args, **kwargs):
                pytest.fail(
                    f"a unit test called {owner.__name__}.{name}; "
                    "use a fake, or move the test to tests/integration"
                )
            return original(*args, **kwargs)

        return call

    def remove(self) -> None:
        self.is_active = False
        self.patches.undo()


@pytest.fixture(scope="module", autouse=True)
def _no_real_io():
    guard = Guard()
    yield
    guard.remove()
