"""Times the requests of one Python client: `python client_calls.py NAME PORT CALLS`.

For each `put` or `get` line on stdin, the script sends CALLS requests and prints the requests per
second. `petcd` and `etcd3` wait for each response. `petcd-async` and `aetcd` keep `IN_FLIGHT`
requests in flight.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from time import perf_counter

KEY = "bench/" + "k" * 18
VALUE = "v" * 256
IN_FLIGHT = 200

Call = Callable[[], object]
AsyncCall = Callable[[], Awaitable[object]]


def with_petcd(port: int) -> tuple[Call, Call]:
    import petcd

    client = petcd.Client(f"127.0.0.1:{port}")
    return lambda: client.put(KEY, VALUE), lambda: client.get(KEY)


def with_etcd3(port: int) -> tuple[Call, Call]:
    import etcd3

    client = etcd3.client("127.0.0.1", port)
    return lambda: client.put(KEY, VALUE), lambda: client.get(KEY)


def with_petcd_async(port: int) -> tuple[AbstractAsyncContextManager[object], AsyncCall, AsyncCall]:
    import petcd

    client = petcd.AsyncClient(f"127.0.0.1:{port}")
    return client, lambda: client.put(KEY, VALUE), lambda: client.get(KEY)


def with_aetcd(port: int) -> tuple[AbstractAsyncContextManager[object], AsyncCall, AsyncCall]:
    import aetcd

    client = aetcd.Client("127.0.0.1", port)
    key, value = KEY.encode(), VALUE.encode()
    return client, lambda: client.put(key, value), lambda: client.get(key)


WAITING = {"petcd": with_petcd, "etcd3": with_etcd3}
AWAITING = {"petcd-async": with_petcd_async, "aetcd": with_aetcd}


def per_second(call: Call, calls: int) -> float:
    begin = perf_counter()
    for _ in range(calls):
        call()
    return calls / (perf_counter() - begin)


async def per_second_in_flight(call: AsyncCall, calls: int) -> float:
    async def some(count: int) -> None:
        for _ in range(count):
            await call()

    begin = perf_counter()
    await asyncio.gather(*[some(calls // IN_FLIGHT) for _ in range(IN_FLIGHT)])
    return calls / (perf_counter() - begin)


async def awaiting(name: str, port: int, calls: int) -> None:
    client, put, get = AWAITING[name](port)
    async with client:
        for line in sys.stdin:
            print(await per_second_in_flight(put if line == "put\n" else get, calls), flush=True)


def waiting(name: str, port: int, calls: int) -> None:
    put, get = WAITING[name](port)
    for line in sys.stdin:
        print(per_second(put if line == "put\n" else get, calls), flush=True)


def main(name: str, port: int, calls: int) -> None:
    if name in AWAITING:
        asyncio.run(awaiting(name, port, calls))
    else:
        waiting(name, port, calls)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
