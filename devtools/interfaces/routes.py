"""Starts a member, and prints its gRPC methods and which of the HTTP paths on stdin it serves.

A path is served if a GET of it has another status than a GET of a similar, unknown path. The gRPC
methods are those for which the member exports metrics.
"""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

from testkit.polling import wait_until
from testkit.ports import free_port

TIMEOUT_S = 120
# The source code builds some paths from one of these prefixes and a string literal.
PREFIXES = (
    *("/", "/console/", "/v2/", "/v2/auth/", "/v2/stats/", "/livez/", "/readyz/"),
    *(
        f"/{api}/{rest}"
        for api in ("v3", "v3beta")
        for rest in ("", "auth/", "lease/", "kv/lease/")
    ),
)


def candidate_paths(source: Path) -> set[str]:
    """Return the paths that the string literals in a release's source code might name."""
    paths: set[str] = set()
    for file in source.rglob("*.py"):
        literals = re.findall(r'"(/?[a-z][a-z0-9_/.-]*)"', file.read_text())
        paths.update(literal for literal in literals if literal[0] == "/")
        if {"api", "json_gateway", "console"} & {*file.parts} or "/health" in literals:
            paths.update(prefix + each.lstrip("/") for prefix in PREFIXES for each in literals)
    return paths


def _get(port: int, path: str) -> tuple[int, str]:
    with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode() if path == "/metrics" else ""


def _routes(ports: dict[str, int], paths: list[str]) -> Iterator[str]:
    metrics = _get(ports["client"], "/metrics")[1]
    labels = r'grpc_method="(\w+)",grpc_service="([\w.]+)",grpc_type="(\w+)"'
    for method, service, kind in set(re.findall(labels, metrics)):
        yield f"rpc /{service}/{method}: {kind}"
    for name, port in ports.items():
        for path in paths:
            status = _get(port, path)[0]
            if status != 404 and status != _get(port, path.rstrip("/") + "-unknown")[0]:
                yield f"route {name} {path}"


def _is_healthy(member: subprocess.Popen[bytes], port: int) -> bool:
    assert member.poll() is None, "the member exited"
    with suppress(OSError):
        return _get(port, "/health")[0] == 200
    return False


def main() -> None:
    """Print the list."""
    ports = {"client": free_port(), "peer": free_port()}
    command = [sys.executable, "-m", "petcd.cli.etcd", "--log-level=error"]
    for name, advertise in (("client", "advertise"), ("peer", "initial-advertise")):
        url = f"http://127.0.0.1:{ports[name]}"
        command += [f"--listen-{name}-urls={url}", f"--{advertise}-{name}-urls={url}"]
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen(command, cwd=directory, stdout=sys.stderr) as member,
    ):
        try:
            wait_until(lambda: _is_healthy(member, ports["client"]), timeout_s=TIMEOUT_S)
            print("\n".join(_routes(ports, sys.stdin.read().split())))
        finally:
            member.kill()


if __name__ == "__main__":
    main()
