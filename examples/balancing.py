"""Load balancing: requests are spread over the registered servers in proportion to their weights.

Usage: python examples/balancing.py [HOST:PORT,...]
"""

import sys
import time
from collections import Counter

import petcd


def main(endpoints: str = "localhost:2379") -> None:
    with petcd.Client(endpoints, timeout=20) as client:
        registry = client.registry()
        weak = registry.register("api", "10.0.0.1:80", metadata={"weight": 1})
        strong = registry.register("api", "10.0.0.2:80", metadata={"weight": 4})
        with weak, strong, registry.balancer("api", "weighted") as balancer:
            requests: Counter[str] = Counter()
            for _ in range(15):
                with balancer.using() as service:  # Send your request to service.address here.
                    requests[service.address] += 1
                    time.sleep(0.1)
        print("balancing:", *[f"{count} to {server}" for server, count in sorted(requests.items())])


if __name__ == "__main__":
    main(*sys.argv[1:])
