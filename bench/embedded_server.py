"""Benchmarks the embedded `petcd.Server` in a separate process. There is no etcd comparison."""

import json
from pathlib import Path

from bench.python_clients import output

CALLS = Path(__file__).parent / "embedded_calls.py"


async def embedded_server(kind: str) -> dict[str, float]:
    """Seconds until the first put, and for 200 emptied servers; nothing for etcd."""
    if kind != "petcd":
        return {}
    found = json.loads(await output(str(CALLS)))
    return {f"embedded-{name}": seconds for name, seconds in found.items()}
