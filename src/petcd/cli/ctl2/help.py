"""Formats the help of the program, a group or a command, with the sections of etcd's v2 tools."""

from collections.abc import Sequence

from petcd.base.go_text.quoting import quote
from petcd.cli.framework.commands import Command, Entry, Group
from petcd.cli.framework.flags import BOOL, DURATION, INT, Flag
from petcd.cli.framework.help_text import two_columns
from petcd.version import ETCD_VERSION, PETCD_VERSION

INDENT = "   "
API_SELECTION_HELP = """\
These commands use the v2 API. Set ETCDCTL_API=2 to select them. If the variable is unset or 3,
etcdctl uses the v3 API. Commands that exist in only one API work without the variable:

$ etcdctl set /key value"""


def of_program(root: Group) -> str:
    commands = [(entry.name, entry.summary) for entry in root.entries]
    return _sections(
        [
            ("NAME", [f"{root.name} - {root.summary}"]),
            ("USAGE", [f"{root.name} [global options] command [command options] [arguments...]"]),
            ("VERSION", [f"{ETCD_VERSION} (petcd {PETCD_VERSION})"]),
            ("DESCRIPTION", API_SELECTION_HELP.split("\n")),
            ("COMMANDS", two_columns([*commands, ("help, h", "show the help of a command")])),
            ("GLOBAL OPTIONS", flag_lines(root.flags)),
        ]
    )


def of_group(root: Group, group: Group, help_flag: Flag) -> str:
    return _sections(
        [
            ("NAME", [f"{root.name} {group.name} - {group.summary}"]),
            ("USAGE", [f"{root.name} {group.name} command [command options] [arguments...]"]),
            ("COMMANDS", two_columns([(entry.name, entry.summary) for entry in group.entries])),
            ("OPTIONS", flag_lines([help_flag])),
        ]
    )


def of_command(path: Sequence[Group | Entry], command: Command) -> str:
    """Return a command's help text.

    `path` lists the command's enclosing groups, starting with the root group, and then the
    command's own entry.
    """
    name = " ".join([node.name for node in path])
    options = "[command options] " if command.flags else ""
    sections = [
        ("NAME", [f"{name} - {path[-1].summary}"]),
        ("USAGE", [f"{name} {options}{command.usage}"]),
    ]
    if command.description:
        sections.append(("DESCRIPTION", command.description.strip("\n").split("\n")))
    if command.flags:
        sections.append(("OPTIONS", flag_lines(command.flags)))
    return _sections(sections)


def _sections(sections: Sequence[tuple[str, Sequence[str]]]) -> str:
    return "\n".join(
        [
            f"{title}:\n" + "".join([f"{INDENT}{line}".rstrip() + "\n" for line in lines])
            for title, lines in sections
        ]
    )


def flag_lines(flags: Sequence[Flag]) -> list[str]:
    """Return one line per flag, in declaration order: `--recursive, -r  description`."""
    rows = []
    for flag in flags:
        value = "" if flag.kind == BOOL else " value"
        names = [name for name in (flag.name, flag.short) if name]
        shown = ", ".join([f"{'--' if len(name) > 1 else '-'}{name}{value}" for name in names])
        rows.append((shown, flag.usage + _default(flag)))
    return two_columns(rows)


def _default(flag: Flag) -> str:
    if flag.kind in (INT, DURATION):
        return f" (default: {flag.shown(flag.default)})"
    if flag.kind != BOOL and flag.default:
        return f" (default: {quote(flag.shown(flag.default))})"
    return ""
