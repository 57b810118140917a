"""The shell commands and words of which advice consists.

Every name, path and URL is quoted for the shell. A setting that the member has not revealed
appears as its ETCD_variable. The modules that adapt advice decide by a command's `Kind`, never by
its text.
"""

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from shlex import quote
from typing import NamedTuple

from petcd.doctor.survey import Survey, Surveyed


class Kind(Enum):
    """What a command does, as far as the platform or the quorum depends on it."""

    OTHER = auto()
    IN_IMAGE = auto()  # also runs in the container image
    LOG = auto()
    STOP = auto()
    RESTART = auto()
    KEEP_RUNNING = auto()  # a comment in place of a stop or a restart
    EDIT = auto()  # opens a member's settings in an editor
    SET_JOIN = auto()
    INIT = auto()  # `petcd init`, on the admin machine
    APPLY = auto()  # `petcd apply`, on the admin machine
    KUBERNETES = auto()  # `kubectl` or `helm`


class Command(NamedTuple):
    """A shell command line."""

    text: str
    kind: Kind = Kind.OTHER

    def noted(self, note: str) -> Command:
        """Return the command with a comment."""
        return Command(f"{self.text}  # {note}", self.kind)


class Step(NamedTuple):
    """A command for the host of the member `host`, or for any client if that is empty."""

    command: Command
    host: str = ""


START = Command("systemctl start --no-block etcd")  # A blocking start would wait for a quorum.
RESTART = Command("systemctl restart --no-block etcd", Kind.RESTART)
STOP = Command("systemctl stop etcd", Kind.STOP)
LOG = Command("journalctl -u etcd -n 30 --no-pager", Kind.LOG)
KERNEL_LOG = Command("journalctl -k -p warning -n 30 --no-pager")
LISTENERS = Command("ss -ltnp")
APPLY = Command("petcd apply  # on the admin machine", Kind.APPLY)
DISCARD_EDITS = Command("petcd apply --discard-edits  # on the admin machine", Kind.APPLY)
KEEP_RUNNING = Command(
    "# the quorum needs this member: keep it running until the cluster can spare it",
    Kind.KEEP_RUNNING,
)
SLOW_ETCDCTL = "ETCDCTL_COMMAND_TIMEOUT=5m etcdctl"
ENVIRONMENT_FILE = '"${ENVIRONMENT_FILE:?}"'
"""No member knows where its flags and variables come from, so the operator must name the file."""
EDIT = "sudoedit "


class Fallback(NamedTuple):
    """Steps that apply only if `condition` holds."""

    condition: str = ""
    steps: Sequence[Step] = ()
    rebuilds_cluster: bool = False


def on(members: Iterable[Surveyed], *commands: Command | str) -> list[Step]:
    """Return the steps that run the commands on each member's host. A text has the kind OTHER."""
    typed = [each if isinstance(each, Command) else Command(each) for each in commands]
    return [Step(command, each.name) for each in members for command in typed]


def in_image(text: str) -> Command:
    """Return a command whose programs the container image has."""
    return Command(text, Kind.IN_IMAGE)


def change_description(flags: str) -> list[Step]:
    """Return the steps that run `petcd init` with these flags, and update the hosts."""
    return [Step(Command(f"petcd init {flags}  # on the admin machine", Kind.INIT)), Step(APPLY)]


def setting(member: Surveyed, flag: str) -> str:
    """Return a member's setting as a shell word."""
    value, variable = member.settings.get(flag), "ETCD_" + flag.upper().replace("-", "_")
    if not variable.isidentifier():  # The name of a certificate or a volume comes from the member.
        return quote(flag)
    return quote(value) if value else f'"${{{variable}:?}}"'


def edit_settings(member: Surveyed) -> Command:
    """Return the command that opens a member's configuration file in an editor."""
    has_file = "config-file" in member.settings
    return edit_file(setting(member, "config-file") if has_file else "")


def edit_file(yaml: str) -> Command:
    """Return the command that opens the file `yaml`, or else the environment file."""
    return Command(EDIT + (yaml or ENVIRONMENT_FILE), Kind.EDIT)


def flags_of(member: Surveyed, *flags: str) -> str:
    """Return those of the flags that a member has, each after a space."""
    return "".join(
        f" --{flag}={setting(member, flag)}" for flag in flags if flag in member.settings
    )


def backup_words(member: Surveyed) -> str:
    """Return the arguments of `petcd backup` for a member's backup."""
    key = flags_of(member, "backup-key-file").replace("--backup-", "--", 1)
    return setting(member, "backup-dir") + key


def set_join(survey: Survey, yaml: str) -> Command:
    """Return the command that sets --join, in the file `yaml` unless that is empty."""
    urls = ",".join(each.client_url for each in survey.members if each.client_url)
    if yaml:  # The file may be JSON or have the key, so appending a line could break it.
        return Command(f"echo {quote('set join to ' + urls)} && {EDIT}{yaml}", Kind.SET_JOIN)
    append = f"printf '\\nETCD_JOIN=%s\\n' {quote(urls)} >> {ENVIRONMENT_FILE}"
    return Command(append, Kind.SET_JOIN).noted("if this fails, stop here")
