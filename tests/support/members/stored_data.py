"""Data directories that other programs made, from `tests/stored`."""

import json
import tarfile
from pathlib import Path
from typing import Any

STORED = Path(__file__).parents[2] / "stored"


def stored_names(kind: str) -> list[str]:
    """Return the names of the archives `KIND-VERSION`, oldest release first."""
    names = [path.name.removesuffix(".tar.xz") for path in STORED.glob(f"{kind}-*.tar.xz")]
    assert names, kind
    return sorted(names, key=lambda name: [*map(int, name.rpartition("-")[2].split("."))])


def extract(name: str, directory: Path) -> None:
    """Put the files of a stored archive into `directory`."""
    with tarfile.open(STORED / f"{name}.tar.xz") as archive:
        archive.extractall(directory)


def unpack(name: str, directory: Path) -> dict[str, Any]:
    """Put the stored `member` into `directory`; returns what clients saw of it when it was made."""
    directory.mkdir(mode=0o700)
    extract(name, directory)
    told: dict[str, Any] = json.loads((STORED / f"{name}.json").read_text())
    return told


def v2_keys(member: Any) -> dict[str, Any]:
    """All v2 keys, without what changes as time goes by."""
    _, body = member.http("GET /v2/keys/?recursive=true&sorted=true HTTP/1.1\r\nHost: a")
    return lasting(json.loads(body)["node"])


def lasting(node: dict[str, Any]) -> dict[str, Any]:
    """Remove the remaining TTLs from a v2 node and from the nodes below it, and return the node."""
    node.pop("ttl", None)
    for below in node.get("nodes", ()):
        lasting(below)
    return node
