"""Watchers of every kind on the loaded keys. Each returns once it has seen a given key's event."""

import asyncio
import contextlib
import json
from base64 import b64encode
from collections.abc import Awaitable
from urllib.parse import quote

from bench.overload.trial import END, PREFIX, http_open
from petcd.wire.watch import WatchCreateRequest, WatchRequest
from testkit.requests import WATCH
from testkit.servers import Server

_CREATE = json.dumps(
    {"create_request": {"key": b64encode(PREFIX).decode(), "range_end": b64encode(END).decode()}}
).encode()
_UPGRADE = (
    "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
)
# A text frame with a mask of zeros, which leaves the payload unchanged.
_CREATE_FRAME = bytes((0x81, 0x80 | len(_CREATE), 0, 0, 0, 0)) + _CREATE


async def watch_all_ways(server: Server, last_key: bytes) -> list[Awaitable[str]]:
    """Create the watches. Each result says whether its watch received the event of `last_key`.

    Only petcd gets the WebSocket watch, the Server-Sent Events watch and the v2 watch.
    """
    port, encoded = server.port, b64encode(last_key)
    watches = [
        await _watch_grpc(server, last_key, prev_kv, fragment)
        for prev_kv, fragment in ((False, False), (False, False), (True, False), (False, True))
    ]
    watches.append(await _until(await http_open(port, "POST /v3/watch", _CREATE), encoded))
    if server.kind == "petcd":
        reader, writer = await http_open(port, "GET /v3/watch", headers=_UPGRADE)
        await reader.readuntil(b"\r\n\r\n")
        writer.write(_CREATE_FRAME)
        watches.append(await _until((reader, writer), encoded))
        events = await http_open(port, f"GET /v3/keys/{quote(PREFIX, safe='')}?prefix&watch")
        watches.append(await _until(events, last_key))
        v2_query = f"{PREFIX.decode()}?wait=true&recursive=true&stream=true"
        watches.append(await _until(await http_open(port, f"GET /v2/keys{v2_query}"), last_key))
    return watches


async def _watch_grpc(server: Server, last: bytes, prev_kv: bool, fragment: bool) -> Awaitable[str]:
    connection, created = await server.connect(), asyncio.Event()
    result: asyncio.Future[str] = asyncio.get_running_loop().create_future()

    def end(text: str) -> None:
        if not result.done():
            result.set_result(text)
            connection.close()

    def received(message: bytes) -> None:
        if last in message[-1000:]:
            end("ok")
        elif created.is_set() and len(message) < 1000:
            end("canceled")
        created.set()

    request = WatchCreateRequest(key=PREFIX, range_end=END, prev_kv=prev_kv, fragment=fragment)
    stream = connection.open_stream(WATCH, received, lambda status, _: end(f"code {status}"))
    stream.send(WatchRequest(create_request=request).encode())
    await created.wait()
    return result


async def _until(
    streams: tuple[asyncio.StreamReader, asyncio.StreamWriter], wanted: bytes
) -> Awaitable[str]:
    reader, writer = streams
    await reader.read(1 << 16)  # the response that confirms the watch

    async def read() -> str:
        with contextlib.closing(writer):
            tail = b""
            while data := await reader.read(1 << 20):
                if wanted in tail + data:
                    return "ok"
                tail = data[-len(wanted) :]
        return "connection lost"

    return asyncio.create_task(read())
