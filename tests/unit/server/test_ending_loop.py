"""What is due when a member ends is never called."""

import asyncio

from petcd.server.process.loop_and_clocks import EndingLoop


def test_nothing_that_is_due_is_called_after_the_end() -> None:
    called: list[str] = []

    async def scenario() -> None:
        running = asyncio.get_running_loop()
        loop = EndingLoop(running)

        def ask_for_all(when: str) -> None:
            loop.call_soon(called.append, f"{when} soon")
            loop.call_later(0, called.append, f"{when} later")
            loop.call_at(loop.time(), called.append, f"{when} at")
            loop.call_soon_threadsafe(called.append, f"{when} threadsafe")

        ask_for_all("before")
        while len(called) < 4:
            await asyncio.sleep(0)
        ask_for_all("across")
        loop.end()
        ask_for_all("after")
        for _ in range(3):
            await asyncio.sleep(0)

    asyncio.run(scenario())
    assert sorted(called) == ["before at", "before later", "before soon", "before threadsafe"]


def test_a_worker_may_be_done_after_the_loop_is_closed() -> None:
    """Comparing a password is not waited for when a member stops."""
    running = asyncio.new_event_loop()
    loop = EndingLoop(running)
    loop.end()
    running.close()
    loop.call_soon_threadsafe(print, "never").cancel()
