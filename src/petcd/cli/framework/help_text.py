"""Formats the help of a command or group, with the sections that etcdctl uses.

The sections are NAME, USAGE, VERSION (root only), API VERSION and COMMANDS (groups only),
DESCRIPTION, EXAMPLES, OPTIONS and GLOBAL OPTIONS. This module does no I/O.
"""

from collections.abc import Sequence

from petcd.base.go_text.quoting import quote
from petcd.cli.framework.commands import Command, Entry, Found, Group
from petcd.cli.framework.flags import BOOL, HELP, STRING, Flag

INDENT = "    "


class Versions:
    """The program version and API version that the help shows."""

    __slots__ = ("api", "program")

    def __init__(self, program: str, api: str) -> None:
        self.program = program
        self.api = api


def help_of(found: Found, command: Command | None, versions: Versions) -> str:
    """Return the help for the command or group that the command line named, which is
    `found.target`.

    `command` is the loaded declaration of that command, or None if the target is a group.
    """
    target = found.target
    program = found.path[0].name
    sections = [("NAME", [f"{found.title()} - {target.summary}"])]
    if command is not None:
        words = [program, *[node.name for node in found.path[1:-1]], command.usage, "[flags]"]
    else:
        words = [program, *[node.name for node in found.path[1:]], "<command> [flags]"]
    sections.append(("USAGE", [" ".join(words)]))
    if len(found.path) == 1:
        sections.append(("VERSION", [versions.program]))
    if isinstance(target, Group):
        sections.append(("API VERSION", [versions.api]))
        sections += _command_sections(target)
        if target.description:
            sections.append(("DESCRIPTION", target.description.strip("\n").split("\n")))
    if command is not None:
        if command.description:
            sections.append(("DESCRIPTION", command.description.strip("\n").split("\n")))
        if command.examples:
            sections.append(("EXAMPLES", _examples(program, command.examples)))
    own = list(target.flags if isinstance(target, Group) else command.flags if command else ())
    sections.append(("OPTIONS", flag_lines([*own, HELP])))
    inherited = found.inherited()
    if inherited:
        sections.append(("GLOBAL OPTIONS", flag_lines(inherited)))
    return "\n".join([_section(title, lines) for title, lines in sections])


def _section(title: str, lines: Sequence[str]) -> str:
    return f"{title}:\n" + "".join([f"{INDENT}{line}".rstrip() + "\n" for line in lines])


def _command_sections(group: Group) -> list[tuple[str, list[str]]]:
    sections = []
    for heading, entries in group.sections.items():
        rows = _commands(entries) if heading else sorted(_commands(entries))
        sections.append((f"{heading.upper()} COMMANDS".lstrip(), two_columns(rows)))
    return sections


def _commands(entries: Sequence[Entry | Group], above: str = "") -> list[tuple[str, str]]:
    rows = []
    for entry in entries:
        name = f"{above}{entry.name}"
        if isinstance(entry, Entry):
            rows.append((name, entry.summary))
        else:
            rows += _commands(entry.entries, f"{name} ")
    return rows


def two_columns(rows: Sequence[tuple[str, str]]) -> list[str]:
    """Return one line per row, with the second column aligned."""
    width = max(len(left) for left, _ in rows)
    return [f"{left.ljust(width)}  {right}" for left, right in rows]


def _examples(program: str, examples: Sequence[tuple[str, str]]) -> list[str]:
    lines = []
    for line, what in examples:
        lines += [f"# {what}", f"$ {line.replace('%', program)}"]
    return lines


def flag_lines(flags: Sequence[Flag]) -> list[str]:
    """Return one line per flag, sorted by name: `-w, --write-out="simple"  description`."""
    rows = []
    for flag in sorted(flags, key=lambda flag: flag.name):
        start = f"-{flag.short}, " if flag.short else " " * 4
        default = flag.shown(flag.default)
        if flag.kind == STRING:
            default = quote(default)
        shown = f"[={default}]" if flag.kind == BOOL else f"={default}"
        rows.append((f"{start}--{flag.name}{shown}", flag.usage))
    return two_columns(rows)
