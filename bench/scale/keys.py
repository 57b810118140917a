"""Writes distinct keys in scattered order, as an application does that puts IDs in its keys."""

import asyncio
from collections.abc import Callable

from petcd.wire.kv import PutRequest, RequestOp
from testkit.requests import KEY_BYTES, MILLION_PREFIX, TXN, varint
from testkit.servers import Server

PUTS_MAX = 128  # the default of --max-txn-ops
TXN_BYTES_MAX = 256 << 10
WRITERS = 8
# Multiplication by an odd number permutes the 64-bit numbers. This one is 2**64 / the golden ratio.
SCATTER, MASK = 0x9E3779B97F4A7C15, (1 << 64) - 1
KEY_FORMAT = MILLION_PREFIX + b"%017x"


class ScatteredPuts:
    """Encodes transactions of puts. Each number stands for a different key of 24 bytes."""

    def __init__(self, value_bytes: int) -> None:
        placeholder = b"k" * KEY_BYTES
        put = RequestOp(request_put=PutRequest(key=placeholder, value=b"v" * value_bytes)).encode()
        head, self._tail = put.split(placeholder)
        self._head = b"\x12" + varint(len(put)) + head  # field 2 of TxnRequest: success
        self.puts_max = max(1, min(PUTS_MAX, TXN_BYTES_MAX // len(put)))

    def body(self, numbers: range) -> bytes:
        """Return a transaction that writes the keys with these numbers."""
        keys = [KEY_FORMAT % (number * SCATTER & MASK) for number in numbers]
        return self._head + (self._tail + self._head).join(keys) + self._tail


async def write_keys(
    server: Server, numbers: range, value_bytes: int, progress: Callable[[int], None]
) -> None:
    """Write the keys, and pass the size of each completed transaction to `progress`."""
    puts = ScatteredPuts(value_bytes)
    parts = (numbers[at : at + puts.puts_max] for at in range(0, len(numbers), puts.puts_max))

    async def write() -> None:
        connection = await server.connect()
        try:
            for part in parts:
                await connection.call(TXN, puts.body(part))
                progress(len(part))
        finally:
            connection.close()

    await asyncio.gather(*(write() for _ in range(WRITERS)))
