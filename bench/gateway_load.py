"""Benchmarks single-key puts and ranges on the JSON gateway, using h2load over HTTP/1.1."""

import base64
import json
import tempfile
from pathlib import Path

from bench.h2load import Figures, LoadFailed, Shape, measured
from testkit.requests import PUT_VALUE_BYTES
from testkit.servers import Server

CONNECTIONS = 50
KEY = base64.b64encode(b"bench/one").decode()
VALUE = base64.b64encode(b"v" * PUT_VALUE_BYTES).decode()


async def gateway_put(server: Server, requests: int) -> Figures:
    """One key written over and over."""
    figures, _ = await run(server, "put", requests, {"key": KEY, "value": VALUE})
    return figures


async def gateway_range(server: Server, requests: int) -> Figures:
    """That key read over and over."""
    figures, data_bytes = await run(server, "range", requests, {"key": KEY})
    if data_bytes < requests * len(VALUE):
        raise LoadFailed(f"{server.kind}: {requests} reads gave {data_bytes} bytes")
    return figures


async def run(
    server: Server, method: str, requests: int, request: dict[str, str]
) -> tuple[Figures, int]:
    """Sends the same request over and over."""
    shape = Shape(requests, CONNECTIONS, 1)
    with tempfile.TemporaryDirectory() as folder:
        body, log = Path(folder) / "body", Path(folder) / "log"
        body.write_text(json.dumps(request))
        command = ["h2load", "--h1", "-t", "1", "--log-file", str(log), "-d", str(body)]
        command += ["-n", str(requests), "-c", str(CONNECTIONS), "-m", "1"]
        url = f"http://127.0.0.1:{server.port}/v3/kv/{method}"
        return await measured(
            server, shape, [*command, "-H", "content-type: application/json", url]
        )
