"""`petcd render DIR`: writes the files that run a member as a systemd service."""

import os
import shutil
import sys
from collections.abc import Sequence

from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import STRING, Flag
from petcd.tools.cluster_files.addresses import MemberAddress
from petcd.tools.cluster_files.systemd_files import STATE_DIR, render


def parse_members(words: Sequence[str]) -> list[MemberAddress]:
    """Parse NAME=HOST arguments. Without any, return one member on localhost.

    Raises ValueError for an invalid argument.
    """
    found = []
    for word in words:
        name, equals, host = word.partition("=")
        if not (name and equals and host) or any(ch in word for ch in '/," '):
            raise ValueError(f"expected NAME=HOST, got {word!r}")
        if host.count(":") == 1:
            raise ValueError(f"expected a host without a port, got {host!r}")
        found.append(MemberAddress(name, host.strip("[]")))
    if len({place.name for place in found}) < len(found):
        raise ValueError("member names must be unique")
    return found or [MemberAddress("default", "localhost")]


def run(session: Session) -> None:
    """Write the files and print their paths."""
    if not session.args:
        raise UsageError("the output directory is missing")
    try:
        members = parse_members(session.args[1:])
    except ValueError as error:
        raise UsageError(str(error)) from None
    flags = session.flags
    program = flags.string("program") or installed_etcd()
    data_dir, token = flags.string("data-dir"), flags.string("token")
    try:
        paths = render(session.args[0], members, program, data_dir, token)
    except OSError as error:
        raise CommandError(ERROR, f"{error.filename}: {(error.strerror or '').lower()}") from None
    for path in paths:
        session.console.line(path)


def installed_etcd() -> str:
    """Return the path of this installation's `etcd` command, or /usr/bin/etcd if it has none."""
    path = os.path.join(os.path.dirname(sys.executable), "etcd")
    return path if shutil.which(path) else "/usr/bin/etcd"


RENDER = Command(
    "render <directory> [NAME=HOST ...]",
    run,
    """
Writes a systemd unit, a sysusers file for the etcd user, and a member's environment file to the
directory. With several NAME=HOST arguments, writes one environment file for each member of the
cluster. Nothing outside the directory is changed.

To write an application's configuration files from keys, use `petcd config render`.""",
    (
        ("% render ./systemd", "one member on this machine"),
        ("% render ./systemd m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3", "a three-member cluster"),
    ),
    (
        Flag(
            "data-dir",
            STRING,
            f"{STATE_DIR}default.etcd",
            "data directory of each member",
            guard=None,
        ),
        Flag(
            "program",
            STRING,
            "",
            "path of the etcd command (default: this installation's)",
            guard=None,
        ),
        Flag(
            "token",
            STRING,
            "etcd-cluster",
            "initial cluster token, unique to this cluster",
            guard=None,
        ),
    ),
    flag_error_code=UsageError.EXIT_CODE,
)
