"""Creates the event loop of a petcd process: uvloop, with a precise clock.

uvloop truncates its clock to whole milliseconds. That clock can overstate an elapsed time by almost
a millisecond, so leases and tokens would expire early. The loop created here reads `time.monotonic`
instead. Its timers can still fire up to 1.5 ms early, so a callback that must not run early has to
compare `loop.time()` with its deadline.
"""

import asyncio
import time


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return a uvloop loop with a precise clock, or asyncio's slower loop if uvloop is missing."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()

    class PreciseLoop(uvloop.Loop):
        time = staticmethod(time.monotonic)

    return PreciseLoop()
