"""The judge's client. Reads `[FUNCTION, ARGUMENT, ...]` lines, and prints each result as JSON.

Each call opens a new connection to one member. A failed call returns null.
"""

import hashlib
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import petcd

_PAIR = "/mnt/original/clients/root.pem"
_FAILURES = (petcd.errors.ClientError, OSError)


def connect(urls: str | list[str], timeout_s: float = 10) -> petcd.Client[str]:
    tls = petcd.Tls(ca="/mnt/original/ca.pem", cert=_PAIR, key=_PAIR)
    return petcd.Client(urls, tls=tls, timeout=timeout_s)


def _value(key: str) -> str:
    """Return a value that fills several packets, and that can be found in a member's files."""
    return f"value-of-{key}-{hashlib.shake_128(key.encode()).hexdigest(2000)}"


def _probe_one(timeout_s: float, url: str) -> tuple[bool, str]:
    has_read, key = False, f"key{time.time_ns()}"
    with suppress(*_FAILURES), connect(url, timeout_s) as client:
        if has_read := client.get("marker") is not None:  # A new, empty cluster gets no write.
            client.put(key, _value(key))
            return True, key
    return has_read, ""


def probe(urls: list[str], timeout_s: float) -> list[tuple[bool, str]]:
    with ThreadPoolExecutor() as pool:
        return list(pool.map(partial(_probe_one, timeout_s), urls))


def intact_keys(url: str) -> list[str]:
    with connect(url) as client:
        return [each.key for each in client.scan(prefix="key") if each.value == _value(each.key)]


def member_id(url: str) -> str:
    with connect(url) as client:
        return f"{client.maintenance.status().member_id:x}"


def revision(url: str) -> int:
    with connect(url) as client:
        return client.maintenance.status().revision


def make_leader(url: str, urls: list[str]) -> bool:
    wanted = int(member_id(url), 16)
    with connect(urls) as client:
        if client.maintenance.status().leader == wanted:
            return True
        client.maintenance.move_leader(wanted)
    return False


if __name__ == "__main__":
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        result = None
        with suppress(*_FAILURES):
            result = globals()[name](*arguments)
        print(json.dumps(result), flush=True)
