"""`petcd render DIR`: write the files that run a member as a systemd service."""

import os
import shutil
import sys
from collections.abc import Sequence

from petcd.cli.flags import HELP, STRING, Flag, FlagError, FlagSet
from petcd.cluster_files.addresses import Place
from petcd.cluster_files.systemd_files import STATE_DIR, render

FLAGS = (
    Flag("data-dir", STRING, f"{STATE_DIR}default.etcd", "where members keep their data"),
    Flag("program", STRING, "", "the etcd command (default: the one beside this program)"),
    Flag("token", STRING, "etcd-cluster", "text that tells this cluster from others"),
)

USAGE = """usage: petcd render DIR [NAME=HOST ...] [flags]

Writes a systemd unit, the user it runs as, and the environment file of a member into DIR; with
several NAME=HOST one environment file for each of these members of a cluster.

"""


def places(words: Sequence[str]) -> list[Place]:
    """Members from NAME=HOST; one on this machine when there are none. Raises ValueError."""
    found = []
    for word in words:
        name, equals, host = word.partition("=")
        if not (name and equals and host) or any(ch in word for ch in '/," '):
            raise ValueError(f"expected NAME=HOST, not {word!r}")
        if host.count(":") == 1:
            raise ValueError(f"a host without a port, not {host!r}")
        found.append(Place(name, host.strip("[]")))
    if len({place.name for place in found}) < len(found):
        raise ValueError("two members have one name")
    return found or [Place("default", "localhost")]


def run(words: Sequence[str]) -> int:
    """Run `petcd render WORDS`; returns the exit code."""
    flags = FlagSet([*FLAGS, HELP])
    try:
        flags.parse(words)
        if flags.boolean("help"):
            sys.stdout.write(USAGE)
            for flag in FLAGS:
                sys.stdout.write(f"  --{flag.name:<10} {flag.usage}\n")
            return 0
        if not flags.args:
            raise ValueError("render needs a directory to write to")
        members = places(flags.args[1:])
    except (FlagError, ValueError) as error:
        sys.stderr.write(f"petcd: {error}\n")
        return 2
    program = flags.string("program") or program_beside()
    data_dir, token = flags.string("data-dir"), flags.string("token")
    try:
        for path in render(flags.args[0], members, program, data_dir, token):
            print(path)
    except OSError as error:
        sys.stderr.write(f"petcd: {error.filename}: {(error.strerror or '').lower()}\n")
        return 1
    return 0


def main() -> int:
    """Entry point; returns the exit code."""
    return run(sys.argv[1:])


def program_beside() -> str:
    """The `etcd` of this installation, or where packages put it."""
    beside = os.path.join(os.path.dirname(sys.executable), "etcd")
    return beside if shutil.which(beside) else "/usr/bin/etcd"
