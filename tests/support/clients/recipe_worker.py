"""A worker that `tests/robustness/test_recipes.py` kills or pauses at random.

Usage: python recipe_worker.py ENDPOINT KIND LOG ...

The worker appends its observations to the file LOG. Several workers share the file, so the order of
its lines is the order of events.
"""

import asyncio
import os
import sys
import time

import petcd

TTL_S = 2


class Log:
    def __init__(self, path: str) -> None:
        self._file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)

    def __call__(self, *words: object) -> None:
        os.write(self._file, (" ".join(map(str, words)) + "\n").encode())


def jobs(client: petcd.Client, log: Log) -> None:
    """Process jobs forever: write a result for each job, then acknowledge it."""
    with client.queue("jobs", ttl=TTL_S, attempts=100) as queue:
        for job in queue:
            log("begun", job.value)
            client.transaction([job.guard], [petcd.Put(f"results/{job.value}", str(job.token))])
            if job.done():
                log("done", job.value)


def lock(client: petcd.Client, log: Log) -> None:
    """While holding the lock, write the fencing token until a guarded write is rejected."""
    while True:
        with client.lock("door", ttl=TTL_S) as mine:
            token, guard = mine.token, mine.guard
            log("locked", token, os.getpid())
            for _ in range(200):
                if not client.transaction([guard], [petcd.Put("token", str(token))]).succeeded:
                    log("refused", token)
                    break
                time.sleep(0.01)


async def services(endpoint: str, log: Log, first: int, count: int) -> None:
    """Keep services registered until the process exits."""
    async with petcd.AsyncClient(endpoint, timeout=30) as client:
        registry = client.registry()
        mine = [
            registry.register("web", f"10.0.0.1:{port}", ttl=TTL_S)
            for port in range(first, first + count)
        ]
        await asyncio.gather(*[each.__aenter__() for each in mine])
        log("registered", count)
        await asyncio.Event().wait()


def main(endpoint: str, kind: str, path: str, *numbers: str) -> None:
    log = Log(path)
    if kind == "services":
        asyncio.run(services(endpoint, log, *map(int, numbers)))
    with petcd.Client(endpoint, timeout=30) as client:
        {"jobs": jobs, "lock": lock}[kind](client, log)


if __name__ == "__main__":
    main(*sys.argv[1:])
