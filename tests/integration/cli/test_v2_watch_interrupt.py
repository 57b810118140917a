"""A signal ends a v2 watch, and the wait between two renders, at any moment."""

import subprocess
import sys

import pytest

# `interrupt_main` has the effect of a signal that arrives just before a blocking call.
PROGRAM = """
import _thread, socket, threading, time
from unittest.mock import Mock
from petcd.cli.ctl2.watch import end_on_interrupt
from petcd.client.v2.exchange import HttpConnection, Request
from petcd.tools.config_render.renderer import keep_updated

def watch(until):
    ours, theirs = socket.socketpair()
    HttpConnection(ours).ask(Request("GET", "/v2/keys/a?wait=true"), "host", until, until)

end_on_interrupt()
threading.Timer(1.5, _thread.interrupt_main).start()
"""


@pytest.mark.parametrize(
    "wait",
    [
        "watch(None)",
        "watch(time.monotonic() + 600)",
        "keep_updated(Mock(), Mock(), Mock(), interval_s=600, debounce_s=0)",
    ],
)
def test_a_signal_that_does_not_interrupt_the_wait_ends_the_process(wait: str) -> None:
    command = [sys.executable, "-c", PROGRAM + wait]
    assert subprocess.run(command, timeout=30, check=False).returncode == 0
