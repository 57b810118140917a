"""The commands that `petcd apply` runs on a host. All of them raise ToolError.

The admin machine needs only SSH, so requests to the cluster are also sent from a host.
"""

import io
import json
import shlex
import tarfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from petcd.tools import ToolError
from petcd.tools.apply.ordering import Listed, Program
from petcd.tools.apply.ssh import Login
from petcd.tools.cluster_files.settings_file import SettingsFile
from petcd.tools.cluster_files.stamp import Stamp

Files = Mapping[str, bytes]
Report = Callable[[str], None]

INSTALL_LOCK = "/run/petcd-install.lock"
_SHELL_FILE = "/etc/etcd/etcdctl.env"
_CONNECT = f". {_SHELL_FILE}"
_STATUS = f"""[ ! -e {INSTALL_LOCK} ] || flock {INSTALL_LOCK} true
command -v petcd >/dev/null || {{ echo missing; exit; }}
if status=$(petcd install $source --status); then echo current; echo "$status"; exit; fi
case $(petcd install --help 2>&1) in *--status*) exit 1; esac
echo outdated"""
_OLD_CONFIGURATION = """file=$(sed -n 's/^ETCD_CONFIG_FILE=//p' /etc/etcd/etcd.conf | tr -d '"')
[ ! -f "$file" ] || cat "$file" """
_OLD_MEMBERS = f"""systemctl -q is-active etcd || exit 0
[ -e {_SHELL_FILE} ] || {{ echo unmanaged; exit; }}
{_CONNECT}; ETCDCTL_ENDPOINTS=${{ETCDCTL_ENDPOINTS%%,*}}
if etcdctl get health >/dev/null; then etcdctl member list -w json; fi"""
_AWAIT_START = """while [ -n "$(systemctl list-jobs --no-legend etcd.service)" ]; do
    [ $SECONDS -lt 300 ] || break
    sleep 0.5
done
sleep 6  # The other members reject membership changes for five seconds.
systemctl -q is-active etcd && exit
echo "the member has not started; the end of its log is:" >&2
journalctl -u etcd -o cat -n 8 --no-pager >&2
exit 1"""


@dataclass(frozen=True, slots=True)
class Status:
    """What `petcd install --status` reports. `has_traces` means that a cluster may have run."""

    program: Program
    name: str = ""
    token: str = ""
    stamp: Stamp | None = None
    members: tuple[Listed, ...] = ()
    write_error: str = ""
    has_data: bool = False
    has_traces: bool = False

    @property
    def is_serving(self) -> bool:
        return bool(self.members)


def status(login: Login, files: Files | None = None, timeout_s: float = 900) -> Status:
    """Read a host. On a host without a member, `files` say where to look for data."""
    script = f"source={'-' if files else ''}\n{_STATUS}"
    output = login.run(script, _archive(files) if files else b"", timeout_s=timeout_s)
    kind, _, text = output.partition("\n")
    try:
        if kind == "missing":
            return Status(Program.MISSING)
        return _old_status(login) if kind == "outdated" else _parsed(json.loads(text))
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
            Listed(each["name"], tuple(each["peer_urls"]), each["is_learner"])
            for each in values["members"]
        ),
        write_error=values["write_error"],
        has_data=values["has_data"],
        has_traces=any(values[key] for key in traces),
    )


def _old_status(login: Login) -> Status:
    """Read just enough of a host of 0.5.0 to upgrade its package safely."""
    text, listing = (login.run(each, timeout_s=120) for each in (_OLD_CONFIGURATION, _OLD_MEMBERS))
    if listing == "unmanaged":
        raise ToolError(
            f"{login.host} runs a member of an earlier release without the production setup; "
            "upgrade the package on one host at a time first"
        )
    values = SettingsFile("etcd.yaml", text.encode()).values if text else {}
    members = tuple(
        Listed(each.get("name", ""), tuple(each["peerURLs"]), each.get("isLearner", False))
        for each in (json.loads(listing)["members"] if listing else ())
    )
    name, token = (str(values.get(key, "")) for key in ("name", "initial-cluster-token"))
    return Status(Program.OUTDATED, name, token, members=members)


def has_keys(login: Login) -> bool:
    """Whether a member was installed and never retired. Removing the package deletes no key."""
    return bool(login.run(f"[ ! -e {_SHELL_FILE} ] || echo yes", timeout_s=60))


def preview(login: Login, files: Files) -> tuple[list[str], bool, list[str]]:
    """Return the changes that `install` would make, whether it would restart, and its notes."""
    values = json.loads(login.run("petcd install - --dry-run --json", _archive(files)))
    return values["changes"], values["restarts"], values["notes"]


def install(login: Login, files: Files, report: Report, *, is_new_cluster: bool = False) -> None:
    """Install a member's files. The host checks the result, and reverts a failure."""
    flag = " --new-cluster" if is_new_cluster else ""
    login.run(f"petcd install -{flag}", _archive(files), report)


def export(login: Login) -> dict[str, bytes]:
    """Return the member's files as they were last installed."""
    texts = json.loads(login.run("petcd install --export"))
    return {name: text.encode() for name, text in texts.items()}


def remove_member(login: Login, peer_url: str, report: Report) -> None:
    """Remove another host's member from the cluster."""
    login.run(f"petcd install --remove-member={shlex.quote(peer_url)}", report=report)


def readmit_member(login: Login, name: str, peer_url: str) -> None:
    """Let a removed member join again. The cluster may refuse that briefly after a change."""
    add = shlex.join(["etcdctl", "member", "add", name, "--peer-urls", peer_url])
    login.run(f"{_CONNECT}; for _ in 1 2 3 4 5; do {add} 2>&1 && exit; sleep 3; done; {add}")


def retire(login: Login, name: str, report: Report) -> None:
    """Disable a member that the cluster does not list, set its data aside, and delete its keys."""
    login.run(f"systemctl stop etcd; petcd install --retire={shlex.quote(name)}", report=report)


def restart(login: Login) -> None:
    """Begin a restart of the member."""
    login.run("systemctl restart --no-block etcd")


def await_start(login: Login) -> None:
    """Wait until a restart has succeeded."""
    login.run(_AWAIT_START)


def _archive(files: Files) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o600
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
