"""Service discovery: three servers register, one deregisters, and a client sees the change.

Usage: python examples/services.py [HOST:PORT,...]
"""

import sys
import time

import petcd


def main(endpoints: str = "localhost:2379") -> None:
    with petcd.Client(endpoints, timeout=20) as client:
        registry = client.registry()
        first, second, third = (
            registry.register("shop", f"10.0.0.{number}:80", ttl=5) for number in (1, 2, 3)
        )
        with first, second:
            with third:
                for _ in range(15):
                    found = [service.address for service in registry.discover("shop")]
                    assert len(found) == 3, found
                    time.sleep(0.1)
                print("services:", *found)
            print("services:", *[service.address for service in registry.discover("shop")])


if __name__ == "__main__":
    main(*sys.argv[1:])
