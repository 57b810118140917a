"""Distributed queue: two workers share the jobs, and each job is acknowledged once.

Usage: python examples/jobs.py [HOST:PORT,...]
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import petcd


def worker(endpoints: str) -> list[str]:
    """Process jobs until the queue has been empty for a second."""
    done = []
    with petcd.Client(endpoints, timeout=20) as client, client.queue("jobs") as queue:
        while job := queue.pull(timeout=1):
            time.sleep(0.1)  # Process the job here.
            if job.done():
                done.append(job.value)
    return done


def main(endpoints: str = "localhost:2379") -> None:
    with (
        petcd.Client(endpoints, timeout=20) as client,
        client.queue("jobs") as queue,
        ThreadPoolExecutor() as threads,
    ):
        for number in range(20):
            queue.push(f"job {number}")
        workers = [threads.submit(worker, endpoints) for _ in range(2)]
        done = [job for each in workers for job in each.result()]
        assert len(set(done)) == len(done)
        print("jobs:", len(done), "done,", queue.size(), "left")


if __name__ == "__main__":
    main(*sys.argv[1:])
