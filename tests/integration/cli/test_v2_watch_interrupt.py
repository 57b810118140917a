"""Ctrl-C ends a v2 watch at any moment."""

import subprocess
import sys

# A restarted read has the same effect as a signal that arrives just before the read.
PROGRAM = """
import os, signal, threading
from petcd.cli.ctl2.watch import end_on_interrupt

end_on_interrupt()
signal.siginterrupt(signal.SIGINT, False)
threading.Timer(0.2, os.kill, (os.getpid(), signal.SIGINT)).start()
os.read(os.pipe()[0], 1)
"""


def test_a_signal_that_does_not_interrupt_the_read_ends_the_process() -> None:
    assert subprocess.run([sys.executable, "-c", PROGRAM], timeout=30, check=False).returncode == 0
