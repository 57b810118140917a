"""Installs other Python clients of etcd, each in its own environment in `.cache/clients`."""

import fcntl
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]


class Client(NamedTuple):
    name: str
    requirements: tuple[str, ...]


# 0.12.0 of 2020: generated code for protobuf 3, a wait function as tenacity 6 calls it
ETCD3 = Client("etcd3", ("etcd3==0.12.0", "protobuf==3.20.3", "tenacity==6.3.1", "grpcio", "six"))


def constraints_for(client: Client) -> str:
    """The lock file, without the packages for which the client needs a version of its own."""
    own = {each.partition("==")[0] for each in client.requirements if "==" in each}
    lines = (ROOT / "constraints.txt").read_text().splitlines(keepends=True)
    return "".join(line for line in lines if line.partition("==")[0] not in own)


def python_with(client: Client) -> Path:
    """The Python of an environment that holds the client; made when it is not there."""
    folder = ROOT / ".cache" / "clients" / client.name
    stamp = folder / "installed"
    constraints = constraints_for(client)
    wanted = " ".join([sys.version, *client.requirements, constraints])
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(folder.parent / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != wanted:
            run([sys.executable, "-m", "venv", "--clear", "--without-pip", str(folder)])
            pip = [sys.executable, "-m", "pip", "--python", str(folder / "bin" / "python")]
            (folder / "constraints.txt").write_text(constraints)
            options = ["--quiet", "--no-compile", f"--constraint={folder / 'constraints.txt'}"]
            run([*pip, "install", *options, *client.requirements])
            stamp.write_text(wanted)
    return folder / "bin" / "python"


def run(command: list[str]) -> None:
    ended = subprocess.run(command, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, f"{' '.join(command)}: {ended.stdout}{ended.stderr}"
