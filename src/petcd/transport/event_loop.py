"""Creates the event loop of a petcd process, and hides differences between uvloop and asyncio.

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


async def close_servers(servers: list[asyncio.Server]) -> None:
    """Stop listening, and return once every accepted socket has reached its protocol.

    asyncio creates a transport one iteration after the accept. If the server has closed by then,
    the socket stays open until a garbage collection, and the client waits. uvloop creates the
    transport at once, but an embedded member runs on the application's loop.
    """
    loop = asyncio.get_running_loop()
    try:
        if isinstance(loop, asyncio.SelectorEventLoop):
            for server in servers:
                for listening in server.sockets:
                    loop.remove_reader(listening.fileno())
            await asyncio.sleep(0)  # creates the transports
    finally:
        for server in servers:
            server.close()
    await asyncio.sleep(0)  # calls `connection_made`
