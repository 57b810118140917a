"""Publish/subscribe: two subscribers receive every price, in the same order.

Usage: python examples/messages.py [HOST:PORT,...]
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import petcd

PRICES = [str(price) for price in range(100, 115)]


def subscriber(endpoints: str, position: int) -> list[str]:
    """Collect the prices published after `position`, up to the last price."""
    seen: list[str] = []
    with petcd.Client(endpoints, timeout=20) as client:
        for message in client.topic("prices").subscribe(after=position):
            seen.append(message.value)
            if message.value == PRICES[-1]:
                break
    return seen


def main(endpoints: str = "localhost:2379") -> None:
    with petcd.Client(endpoints, timeout=20) as client, ThreadPoolExecutor() as threads:
        with client.topic("prices") as topic:
            start = topic.publish("the market is open")
            listening = [threads.submit(subscriber, endpoints, start) for _ in range(2)]
            for price in PRICES:
                topic.publish(price)
                time.sleep(0.1)
        for each in listening:
            assert each.result() == PRICES
            print("messages:", len(each.result()), "prices, the last is", PRICES[-1])


if __name__ == "__main__":
    main(*sys.argv[1:])
