"""The output of `petcd init`: commands that are ready to paste, and the certificate table."""

import filecmp
import os
import shlex
import shutil
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from petcd.cli import COMMAND_PREFIX_VARIABLE
from petcd.cli.framework.columns import aligned
from petcd.tools.cluster_files.folder import CONFIGURATION, Entry, Folder
from petcd.tools.cluster_files.members import directory_of, member_of
from petcd.tools.cluster_files.production import ROOT_PASSWORD, SHELL_FILE
from petcd.tools.cluster_files.settings_file import listed

Settings = Mapping[str, Any]
STAGING_DIR = "/run/petcd"
"""Receives a member's directory on its host. Only root can write to /run, and a boot empties it."""


def apply_lines(folder: Folder, *, recovers: bool = False) -> str:
    """Return the commands that bring the directory's changes to the members."""
    if any(member_of(values).is_local for values in folder.configurations().values()):
        return install_lines(folder)
    command = f"{program_called('petcd')} apply {shlex.quote(folder.path)}"
    if recovers:
        return f"  {command} --recover\n"  # A recovery can lose data, so it gets no --yes.
    # A script that runs the printed commands cannot confirm. A script for 0.5.0 may select
    # the commands by the words "petcd install", and would silently skip a renewal without them.
    ending = "" if sys.stdout.isatty() else " --yes  # runs petcd install on each host"
    return f"  {command}{ending}\n"


def install_lines(folder: Folder) -> str:
    """Return the commands that install the members without `petcd apply`.

    A member that reads its files directly from the `petcd init` directory has no command.
    """
    lines = []
    for name, values in folder.configurations().items():
        if member_of(values).is_local:
            lines.append(_copy_line(folder, name, values))
            continue
        source = shlex.quote(folder.at(f"members/{name}"))
        lines.append(
            f"  {_ssh(values)} install -d -m 700 {STAGING_DIR} && scp -rq {source} "
            f"{_scp_target(values, STAGING_DIR)} && "
            f"{_ssh(values)} petcd install {STAGING_DIR}/{name}\n"
        )
    return "".join(lines)


def bootstrap_line(folder: Folder) -> str:
    """Return the command that creates a cluster whose members all run on this machine."""
    values = next(iter(folder.configurations().values()))
    path = shlex.quote(os.path.join(directory_of(values), CONFIGURATION))
    return (
        f"{install_lines(folder)}  {program_called('etcd')} --config-file {path} --bootstrap-only "
        f"--initial-root-password-file {shlex.quote(folder.at(ROOT_PASSWORD))}\n"
    )


def root_line(folder: Folder, program: str, words: str) -> str:
    """Return a command that calls the cluster as root, whatever variables the shell has."""
    return f"  . {shlex.quote(folder.at(SHELL_FILE))} && {program_called(program)} {words}\n"


def remove_line(folder: Folder, values: Settings) -> str:
    """Return the command that removes the member with the peer URL in `values`."""
    url = shlex.quote(member_of(values).place.peer_url)
    find = f"{program_called('etcdctl')} member list | grep -F {url}, | cut -d, -f1"
    return root_line(folder, "etcdctl", f"member remove $({find})")


def start_lines(folder: Folder, names: Iterable[str]) -> str:
    """Return the commands that copy the named members' files, if necessary, and start them."""
    lines = []
    for name, values in folder.configurations().items():
        if name in names:
            path = os.path.join(directory_of(values), CONFIGURATION)
            program = program_called("etcd") if member_of(values).is_local else "etcd"
            where = "" if member_of(values).is_local else f" on {member_of(values).place.host}"
            lines.append(f"\nstart {name}{where}:\n{_copy_line(folder, name, values)}")
            lines.append(f"  {program} --config-file {shlex.quote(path)}\n")
    return "".join(lines)


def copy_lines(folder: Folder) -> str:
    """Return the shell commands that copy each member's files from the `petcd init` directory to
    the member's configuration directory. There is no command for a member that reads its files
    directly from the `petcd init` directory. The host's configuration file is left alone."""
    if folder.is_production:
        return apply_lines(folder)
    lines = []
    for name, values in folder.configurations().items():
        source, place = folder.at(f"members/{name}"), directory_of(values)
        if member_of(values).is_local:
            command, target = "cp", f"{shlex.quote(place)}/"
        else:
            command, target = "scp", _scp_target(values, place)
        if place != source:
            lines.append(f"  {command} {shlex.quote(source)}/*.pem {target}\n")
    return "".join(lines)


def etcdctl_line(folder: Folder, client: str, words: str, without: str = "") -> str:
    """Return an etcdctl command line that ends with `words` and uses the certificate of `client`.

    Its `--endpoints` flag lists all members except the member whose name is given in `without`.
    """
    return f"  {program_called('etcdctl')} {_connection_flags(folder, client, without)} {words}\n"


def console_lines(folder: Folder, client: str) -> str:
    """Return the address of the web console, and the command that opens it as `client`."""
    url = listed(next(iter(folder.configurations().values()))["advertise-client-urls"])[0]
    return (
        f"the web console is at {url}/console for browsers that have a client certificate;\n"
        f"for any browser, run:\n"
        f"  {program_called('petcd')} console {_connection_flags(folder, client)}\n"
    )


def _connection_flags(folder: Folder, client: str, without: str = "") -> str:
    endpoints = ",".join(
        ",".join(listed(values["advertise-client-urls"]))
        for name, values in folder.configurations().items()
        if name != without
    )
    ca, pair = (
        shlex.quote(os.path.join(folder.path, name)) for name in ("ca.pem", f"clients/{client}.pem")
    )
    return f"--endpoints {endpoints} --cacert {ca} --cert {pair} --key {pair}"


def table(entries: Sequence[Entry], folder: Folder) -> str:
    """Format a table with one row for each certificate."""
    rows = [("FILE", "FOR", "SIGNED BY", "UNTIL", "")]
    for entry in entries:
        whom = f"{entry.name} ({', '.join(entry.hosts)})" if entry.hosts else entry.name
        issuer = "itself" if entry.is_authority else entry.authority
        rows.append(
            (entry.path, whom, issuer, f"{entry.expires:%Y-%m-%d}", _time_left(entry, folder))
        )
    return "\n".join(aligned(rows)) + "\n"


def _time_left(entry: Entry, folder: Folder) -> str:
    if entry.expires <= folder.now:
        return "expired"
    text = f"{(entry.expires - folder.now).days} days"
    return f"{text}, soon" if entry.expires_soon else text


def program_called(name: str) -> str:
    """Return how the user's shell can invoke the command `name` of this installation."""
    if COMMAND_PREFIX_VARIABLE in os.environ:
        return os.environ[COMMAND_PREFIX_VARIABLE] + name
    sibling, found = os.path.join(os.path.dirname(sys.executable), name), shutil.which(name)
    if not os.path.exists(sibling) or (found and filecmp.cmp(found, sibling)):
        return name
    return shlex.quote(sibling)


def _ssh(values: Settings) -> str:
    # Without -n, ssh would consume the following commands of a pasted block.
    return f"ssh -n root@{member_of(values).place.host}"


def _scp_target(values: Settings, directory: str) -> str:
    host = member_of(values).place.host
    return shlex.quote(f"root@{f'[{host}]' if ':' in host else host}:{directory}/")


def _copy_line(folder: Folder, name: str, values: Settings) -> str:
    """Return the shell command that copies a member's files to the directory that the member reads
    them from, or "" if the files are already there.

    The command overwrites existing files in place, so they keep their owners.
    """
    source, place = os.path.join(folder.path, "members", name), directory_of(values)
    if place == source:
        return ""
    source, above = shlex.quote(source), shlex.quote(os.path.dirname(place))
    member = member_of(values)
    if member.is_local:
        return f"  mkdir -p {above} && cp -r {source} {above}/\n"
    host = member.place.host
    there = f"[{host}]" if ":" in host else host
    return f"  ssh root@{host} mkdir -p {above} && scp -r {source} root@{there}:{above}/\n"
