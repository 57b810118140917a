"""The script that `embedded_server` runs. It prints two durations in seconds, as JSON.

The first is the time until a new `petcd.Server` has completed a put. The second is the time to
clear the server 200 times.
"""

import json
from statistics import median
from time import perf_counter

import petcd

STARTS = 15
CLEARED = 200


def first_put_s() -> float:
    """The seconds from `petcd.Server()` to the response of the first put."""
    begin = perf_counter()
    with petcd.Server() as server, server.client() as client:
        client.put("a", "1")
        return perf_counter() - begin


def cleared_s() -> float:
    """The total seconds of `CLEARED` calls to `clear`, each after one put."""
    took_s = 0.0
    with petcd.Server() as server, server.client() as client:
        for number in range(CLEARED):
            client.put(f"test/{number}", "left")
            begin = perf_counter()
            server.clear()
            took_s += perf_counter() - begin
    return took_s


first_put_s()  # loads the modules
print(json.dumps({"start": median(first_put_s() for _ in range(STARTS)), "clear": cleared_s()}))
