"""Distributed lock: two clients update one account without losing an update.

Usage: python examples/lock.py [HOST:PORT,...]
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import petcd


def deposits(endpoints: str, count: int) -> None:
    """Increment the balance `count` times, holding the lock for each read-modify-write."""
    with petcd.Client(endpoints, timeout=20) as client:
        for _ in range(count):
            with client.lock("account") as lock:
                balance = client.get("balance")
                total = int(balance.value) + 1 if balance else 1
                time.sleep(0.1)
                write = [petcd.Put("balance", str(total))]
                while True:
                    try:
                        assert client.transaction([lock.guard], write).succeeded
                        break
                    except petcd.errors.OutcomeUnknown:  # The write is idempotent, so retry it.
                        continue


def main(endpoints: str = "localhost:2379") -> None:
    with petcd.Client(endpoints, timeout=20) as client, ThreadPoolExecutor() as threads:
        before = client.get("balance")
        working = [threads.submit(deposits, endpoints, 8) for _ in range(2)]
        for each in working:
            each.result()
        total = int(client["balance"]) - (int(before.value) if before else 0)
        print("lock:", total, "of 16 deposits are there")


if __name__ == "__main__":
    main(*sys.argv[1:])
