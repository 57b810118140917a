"""Installs other Python clients of etcd, each in its own environment in `.cache/clients`."""

import fcntl
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]


class Client(NamedTuple):
    name: str
    requirements: tuple[str, ...]


# 0.12.0 of 2020: generated code for protobuf 3, a wait function as tenacity 6 calls it
ETCD3 = Client("etcd3", ("etcd3==0.12.0", "protobuf<4", "tenacity<7", "grpcio", "six"))


def python_with(client: Client) -> Path:
    """The Python of an environment that holds the client; made when it is not there."""
    folder = ROOT / ".cache" / "clients" / client.name
    stamp = folder / "installed"
    wanted = " ".join(client.requirements)
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(folder.parent / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != wanted:
            run([sys.executable, "-m", "venv", "--clear", "--without-pip", str(folder)])
            pip = [sys.executable, "-m", "pip", "--python", str(folder / "bin" / "python")]
            run([*pip, "install", "--quiet", "--no-compile", *client.requirements])
            stamp.write_text(wanted)
    return folder / "bin" / "python"


def run(command: list[str]) -> None:
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, f"{' '.join(command)}: {ended.stdout}{ended.stderr}"
