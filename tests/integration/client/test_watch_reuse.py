"""The asyncio client reuses one watch feed, also after all of its watches have been cancelled."""

import asyncio

import petcd
from petcd.client.watch_session import WatchSession


def test_a_new_stream_does_not_recreate_watches_that_were_cancelled(monkeypatch) -> None:
    requests = []
    take = WatchSession.take

    def recording(session):
        requests.extend(taken := take(session))
        return taken

    async def main() -> None:
        async with petcd.Server() as server, server.client() as client:
            for number in range(10):
                async with client.watch(f"key-{number}"):
                    pass

    monkeypatch.setattr(WatchSession, "take", recording)
    asyncio.run(main())
    creations = [sum(b"key-%d" % number in each for each in requests) for number in range(10)]
    assert creations == [1] * 10
