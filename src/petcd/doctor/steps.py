"""The shell commands and words of which advice consists.

Every name, path and URL is quoted for the shell. A setting that the member has not revealed
appears as its ETCD_variable.
"""

from collections.abc import Iterable, Sequence
from shlex import quote
from typing import NamedTuple

from petcd.doctor.survey import Survey, Surveyed
from petcd.wire.doctor import Step

START = "systemctl start --no-block etcd"  # A blocking start would wait for a quorum.
RESTART = "systemctl restart --no-block etcd"
STOP = "systemctl stop etcd"
LOG = "journalctl -u etcd -n 30 --no-pager"
KERNEL_LOG = "journalctl -k -p warning -n 30 --no-pager"
LISTENERS = "ss -ltnp"
SLOW_ETCDCTL = "ETCDCTL_COMMAND_TIMEOUT=5m etcdctl"
APPLY = "petcd apply  # on the admin machine"
KEEP_RUNNING = "# the quorum needs this member: keep it running until the cluster can spare it"
ENVIRONMENT_FILE = '"${ENVIRONMENT_FILE:?}"'
"""No member knows where its flags and variables come from, so the operator must name the file."""
EDIT = "sudoedit "


class Fallback(NamedTuple):
    """Steps that apply only if `condition` holds."""

    condition: str = ""
    steps: Sequence[Step] = ()
    rebuilds_cluster: bool = False


def on(members: Iterable[Surveyed], *commands: str) -> list[Step]:
    """Return the steps that run the commands on each member's host."""
    return [Step(host=each.name, command=command) for each in members for command in commands]


def change_description(flags: str) -> list[Step]:
    """Return the steps that run `petcd init` with these flags, and update the hosts."""
    return [Step(command=f"petcd init {flags}  # on the admin machine"), Step(command=APPLY)]


def setting(member: Surveyed, flag: str) -> str:
    """Return a member's setting as a shell word."""
    value, variable = member.settings.get(flag), "ETCD_" + flag.upper().replace("-", "_")
    if not variable.isidentifier():  # The name of a certificate or a volume comes from the member.
        return quote(flag)
    return quote(value) if value else f'"${{{variable}:?}}"'


def edit_settings(member: Surveyed) -> str:
    """Return the command that opens a member's configuration file in an editor."""
    has_file = "config-file" in member.settings
    return EDIT + (setting(member, "config-file") if has_file else ENVIRONMENT_FILE)


def flags_of(member: Surveyed, *flags: str) -> str:
    """Return those of the flags that a member has, each after a space."""
    return "".join(
        f" --{flag}={setting(member, flag)}" for flag in flags if flag in member.settings
    )


def backup_words(member: Surveyed) -> str:
    """Return the arguments of `petcd backup` for a member's backup."""
    key = flags_of(member, "backup-key-file").replace("--backup-", "--", 1)
    return setting(member, "backup-dir") + key


def set_join(survey: Survey, yaml: str) -> str:
    """Return the command that sets --join, in the file `yaml` unless that is empty."""
    urls = ",".join(each.client_url for each in survey.members if each.client_url)
    if yaml:  # The file may be JSON or have the key, so appending a line could break it.
        return f"echo {quote('set join to ' + urls)} && {EDIT}{yaml}"
    append = f"printf '\\nETCD_JOIN=%s\\n' {quote(urls)} >> {ENVIRONMENT_FILE}"
    return f"{append}  # if this fails, stop here"
