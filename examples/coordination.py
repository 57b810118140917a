"""Coordination: workers wait at a barrier, then follow a setting through a local cache.

Usage: python examples/coordination.py [HOST:PORT,...]
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import petcd


def worker(endpoints: str) -> str:
    """Wait for the barrier to be released, then run until the mode is "stop"."""
    with petcd.Client(endpoints, timeout=20) as client:
        client.barrier("start").wait()
        with client.cache(prefix="settings/") as settings:
            while settings["settings/mode"] != "stop":
                settings.changed(settings.changes, timeout=1)
            return settings["settings/mode"]


def write(client: petcd.Client[str], key: str, value: str) -> None:
    """Write a setting. The write is idempotent, so it is safe to retry if the response is lost."""
    while True:
        try:
            client[key] = value
            return
        except petcd.errors.OutcomeUnknown:
            continue


def main(endpoints: str = "localhost:2379") -> None:
    with petcd.Client(endpoints, timeout=20) as client, ThreadPoolExecutor() as threads:
        barrier = client.barrier("start")
        barrier.hold()
        workers = [threads.submit(worker, endpoints) for _ in range(2)]
        write(client, "settings/mode", "work")
        barrier.release()
        time.sleep(1.5)
        write(client, "settings/mode", "stop")
        print("coordination:", *[each.result() for each in workers])


if __name__ == "__main__":
    main(*sys.argv[1:])
