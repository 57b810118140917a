"""Leader election: of two candidates, only the elected leader monitors the cluster's members.

Usage: python examples/leader.py [HOST:PORT,...]
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import petcd


def members_up(client: petcd.Client[str]) -> int:
    """Count the members that respond to a status request."""
    count = 0
    for endpoint in client.endpoints:
        try:
            client.maintenance.status(endpoint, timeout=0.3)
            count += 1
        except petcd.errors.ClientError:
            print(f"leader: {endpoint} does not respond")
    return count


def monitor(endpoints: str, name: str) -> str:
    """Wait to be elected, monitor the cluster for a while, then resign."""
    with petcd.Client(endpoints, timeout=20) as client, client.election("monitor") as election:
        election.campaign(name)
        for _ in range(8):
            assert not election.lost
            up = members_up(client)
            time.sleep(0.1)
        return f"{name} saw {up} members up"


def main(endpoints: str = "localhost:2379") -> None:
    with ThreadPoolExecutor() as threads:
        for report in threads.map(monitor, [endpoints] * 2, ["ann", "bob"]):
            print("leader:", report)


if __name__ == "__main__":
    main(*sys.argv[1:])
