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


def stop_accepting(servers: list[asyncio.Server]) -> None:
    """Close the servers in such a way that every accepted socket still reaches its protocol.

    asyncio creates a transport one iteration after the accept. If the server has closed by then,
    the socket stays open until a garbage collection, and the client waits. uvloop creates the
    transport at once, but an embedded member runs on the application's loop.
    """
    loop = asyncio.get_running_loop()
    for server in servers:
        if isinstance(loop, asyncio.SelectorEventLoop):
            for listening in server.sockets:
                loop.remove_reader(listening.fileno())
            loop.call_soon(server.close)
        else:
            server.close()


async def finish_accepts() -> None:
    """After `stop_accepting`, wait until the ports are free and each socket has its protocol."""
    await asyncio.sleep(0)  # creates the transports
    await asyncio.sleep(0)  # calls `connection_made`
