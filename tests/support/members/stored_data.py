"""Data directories that other programs made, from `tests/stored`."""

import json
import tarfile
from pathlib import Path
from typing import Any

STORED = Path(__file__).parents[2] / "stored"


def unpack(name: str, directory: Path) -> dict[str, Any]:
    """Put the stored `member` into `directory`; returns what clients saw of it when it was made."""
    directory.mkdir(mode=0o700)
    with tarfile.open(STORED / f"{name}.tar.xz") as archive:
        archive.extractall(directory)
    told: dict[str, Any] = json.loads((STORED / f"{name}.json").read_text())
    return told


def v2_keys(member: Any) -> dict[str, Any]:
    """All v2 keys, without what changes as time goes by."""
    _, body = member.http("GET /v2/keys/?recursive=true&sorted=true HTTP/1.1\r\nHost: a")
    return _lasting(json.loads(body)["node"])


def _lasting(node: dict[str, Any]) -> dict[str, Any]:
    node.pop("ttl", None)
    for below in node.get("nodes", ()):
        _lasting(below)
    return node
