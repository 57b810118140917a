"""The commands that `petcd apply` runs on a host. All of them raise ToolError.

The admin machine needs only SSH, so requests to the cluster are also sent from a host.
"""

import io
import json
import shlex
import tarfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from petcd.tools import ToolError
from petcd.tools.apply.ordering import Listed, Program
from petcd.tools.apply.scripts import script
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files.stamp import Stamp
from petcd.version import OLDEST_PEER, is_too_old

Files = Mapping[str, bytes]
Report = Callable[[str], None]

INSTALL_LOCK = "/run/petcd-install.lock"
_SHELL_FILE = "/etc/etcd/etcdctl.env"


@dataclass(frozen=True, slots=True)
class Status:
    """What `petcd install --status` reports.

    Attributes:
        has_traces: A cluster may have run on the host.
        broken_links: Pairs of peer URLs, as `petcd doctor` finds them.
        healthy_voters: The peer URLs of the voters that pass doctor's health check from this host.
        was_member: The installed member has had data.
    """

    program: Program
    name: str = ""
    token: str = ""
    stamp: Stamp | None = None
    members: tuple[Listed, ...] = ()
    write_error: str = ""
    has_data: bool = False
    has_traces: bool = False
    version: str = ""
    is_running: bool = False
    broken_links: tuple[tuple[str, str], ...] = ()
    database_bytes: int = 0
    has_backup: bool = False
    peer_url: str = ""
    healthy_voters: tuple[str, ...] = ()
    was_member: bool = False

    @property
    def is_serving(self) -> bool:
        return bool(self.members)


class Preview(NamedTuple):
    """What `petcd install` would do. `edits` are the host's own settings that it would keep."""

    changes: list[str]
    restarts: bool
    notes: list[str]
    edits: list[str]


def status(login: Login, files: Files | None = None, timeout_s: float = 900) -> Status:
    """Read a host. On a host without a member, `files` say where to look for data."""
    command = script("status", install_lock=INSTALL_LOCK, source="-" if files else "")
    output = login.run(command, archive(files) if files else b"", timeout_s=timeout_s)
    kind, _, text = output.partition("\n")
    try:
        if kind == "missing":
            return Status(Program.MISSING)
        if kind == "outdated" or is_too_old((values := json.loads(text))["version"]):
            raise ToolError(
                f"{login.host} has a petcd before {OLDEST_PEER}, which this release cannot manage; "
                "stop etcd on all hosts, install the package on each, and then start etcd on all"
            )
        return _parsed(values)
    except (ValueError, LookupError, TypeError) as error:
        raise ToolError(f"{login.host}: cannot read its status: {error}") from None


def _parsed(values: Mapping[str, Any]) -> Status:
    traces = ("has_data", "has_old_data", "has_backup", "was_member")
    return Status(
        Program.CURRENT,
        name="" if values["retired"] else values["name"],
        token=values["token"],
        stamp=values["stamp"] and Stamp.parse(json.dumps(values["stamp"])),
        members=tuple(
            Listed(member["name"], tuple(member["peer_urls"]), member["is_learner"])
            for member in values["members"]
        ),
        write_error=values["write_error"],
        has_data=values["has_data"],
        has_traces=any(values[key] for key in traces),
        version=values["version"],
        is_running=values["running"],
        broken_links=tuple((one, other) for one, other in values["broken_links"]),
        database_bytes=values["database_bytes"],
        has_backup=values["has_backup"],
        peer_url=values["peer_url"],
        healthy_voters=tuple(values.get("healthy_voters", ())),  # 0.7.0 does not report them.
        was_member=values["was_member"],
    )


def has_keys(login: Login) -> bool:
    """Whether a member was installed and never retired. Removing the package deletes no key."""
    return bool(login.run(f"[ ! -e {_SHELL_FILE} ] || echo yes", timeout_s=60))


def preview(login: Login, files: Files, discards_edits: bool) -> Preview:
    """Return what `install` would do."""
    command = "petcd install - --dry-run --json" + (" --discard-edits" if discards_edits else "")
    values = json.loads(login.run(command, archive(files)))
    return Preview(values["changes"], values["restarts"], values["notes"], values["edits"])


def install(login: Login, files: Files, report: Report, *flags: str) -> None:
    """Install a member's files. The host checks the result, and reverts a failure."""
    login.run(shlex.join(["petcd", "install", "-", *flags]), archive(files), report)


def export(login: Login) -> dict[str, bytes]:
    """Return the member's files as they were last installed."""
    texts = json.loads(login.run("petcd install --export"))
    return {name: text.encode() for name, text in texts.items()}


def remove_member(login: Login, peer_url: str, report: Report) -> None:
    """Remove another host's member from the cluster."""
    login.run(f"petcd install --remove-member={shlex.quote(peer_url)}", report=report)


def readmit_member(login: Login, name: str, peer_url: str) -> None:
    """Let a removed member join again. The cluster may refuse that briefly after a change."""
    login.run(script("readmit_member", shell_file=_SHELL_FILE, name=name, peer_url=peer_url))


def retire(login: Login, name: str, report: Report) -> None:
    """Disable a member that the cluster does not list, set its data aside, and delete its keys."""
    login.run(f"systemctl stop etcd; petcd install --retire={shlex.quote(name)}", report=report)


def check_restart(login: Login, report: Report) -> None:
    """Wait until `petcd doctor`'s survey says that the quorum survives a restart of the member."""
    login.run("petcd install --check-restart", report=report)


def restart(login: Login) -> None:
    """Begin a restart of the member."""
    login.run("systemctl restart --no-block etcd")


def await_start(login: Login) -> None:
    """Wait until a restart has succeeded."""
    login.run(script("await_start"))


def keeps_running(login: Login) -> bool:
    """Whether the member's process runs for 15 seconds. This check needs no quorum."""
    return bool(login.run(script("keeps_running")))


def archive(files: Files) -> bytes:
    """Return a member's files as `petcd install -` reads them."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o600
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
