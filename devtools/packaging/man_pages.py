"""Generates man pages from the `--help` output of the commands.

A page contains the program's help, followed by the help of each command. Each block of text between
empty lines is formatted according to its shape:

    -w, --write-out="simple"  output format       a definition list, if every line has two columns
    --name 'default'                              a definition list with indented descriptions
        This member's name in the member list.
    $ etcdctl get foo                             preformatted, like any text with columns
    anything else                                 a paragraph, filled to the terminal width
"""

import io
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import redirect_stdout
from textwrap import dedent

from petcd.cli import etcd, etcdctl, etcdutl
from petcd.cli import petcd_runner as petcd
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.table import ROOT as API_3
from petcd.cli.ctl2.table import ROOT as API_2
from petcd.cli.etcd_help import USAGE, flag_help
from petcd.cli.framework.commands import Entry, Group
from petcd.cli.petcd_commands import ROOT as PETCD
from petcd.cli.utl.table import ROOT as ETCDUTL
from petcd.version import PETCD_VERSION

Texts = Iterator[tuple[str, str]]  # each command with its --help output

PROGRAMS = {
    "etcd": "start an etcd member, proxy or gateway",
    "etcdctl": "command-line client for an etcd cluster",
    "etcdutl": "offline maintenance of etcd data directories and snapshots",
    "petcd": "run etcd, and manage clusters and their keys",
}
HEADING = re.compile(r"^([A-Za-z][\w ]*):\n", re.MULTILINE)
COLUMNS = re.compile(r"(\S+(?: \S+)*?)(?<!\.) {2,}(\S.*)")
TERMS_WIDTH_MAX = 38  # half the width of a terminal
PROGRAM_SECTIONS = {"version", "api version", "global options"}  # not repeated for each command


def pages() -> dict[str, str]:
    """Return the man page of each program, by program name."""
    return {
        "etcd": page("etcd", USAGE + flag_help(), _parts_of_etcd()),
        "etcdctl": page("etcdctl", _help(etcdctl.run), _parts_of_etcdctl()),
        "etcdutl": page("etcdutl", _help(etcdutl.run), _below(etcdutl.run, ETCDUTL, "etcdutl")),
        "petcd": page("petcd", _help(petcd.run), _below(petcd.run, PETCD, "petcd")),
    }


def page(program: str, text: str, commands: Texts) -> str:
    """Return a page in man(7) format, from the help of a program and of its commands."""
    lines = [f'.TH {program.upper()} 1 "" "petcd {PETCD_VERSION}"', ".SH NAME"]
    lines += [f"{program} \\- {_escaped(PROGRAMS[program])}", *_sections(text, ".SH", {"name"})]
    for command, help_text in commands:
        lines += [f'.SH "{_escaped(command)}"', *_sections(help_text, ".SS", PROGRAM_SECTIONS)]
    others = [f"{name}(1)" for name in PROGRAMS if name != program]
    return "\n".join([*lines, '.SH "SEE ALSO"', ", ".join(others), ""])


# -- collecting help texts -------------------------------------------------------------------------


def _help(run: etcdctl.Run, *words: str, api: str = "") -> str:
    out = io.BytesIO()
    run([*words, "--help"], {"ETCDCTL_API": api}, Console(io.BytesIO(), out, out))
    return out.getvalue().decode()


def _printed(run: Callable[[list[str]], int], *words: str) -> str:
    with redirect_stdout(io.StringIO()) as out:
        run([*words, "--help"])
    return out.getvalue()


def _parts_of_etcd() -> Texts:
    yield "etcd gateway start", _printed(etcd.run, "gateway", "start")
    yield "etcd grpc-proxy start", _printed(etcd.run, "grpc-proxy", "start")


def _parts_of_etcdctl() -> Texts:
    yield from _below(etcdctl.run, API_3, "etcdctl")
    yield from _below(etcdctl.run, API_2, "ETCDCTL_API=2 etcdctl", api="2")


def _below(run: etcdctl.Run, group: Group, title: str, *path: str, api: str = "") -> Texts:
    for child in group.entries:
        words = [*path, child.name]
        if isinstance(child, Entry):
            yield " ".join([title, *words]), _help(run, *words, api=api)
        else:
            yield from _below(run, child, title, *words, api=api)


# -- formatting for man ----------------------------------------------------------------------------


def _sections(text: str, macro: str, omitted: set[str]) -> list[str]:
    """Format help text, using `macro` for its headings and omitting sections in `omitted`."""
    before, *rest = HEADING.split(text)
    lines = _blocks(before)
    for title, body in zip(rest[::2], rest[1::2], strict=True):
        if title.lower() == "name" and not omitted & {"name"}:
            lines += [".PP", _escaped(body.strip().partition(" - ")[2])]
        elif title.lower() not in omitted:
            lines += [f'{macro} "{title.upper()}"', *_blocks(body)]
    return lines


def _blocks(text: str) -> list[str]:
    lines: list[str] = []
    for block in re.split(r"\n\s*\n", text.strip("\n")):
        if block.strip():
            lines += _block(dedent(block).split("\n"))
    return lines


def _block(block: Sequence[str]) -> list[str]:
    columns = [COLUMNS.fullmatch(line.strip()) for line in block]
    if all(columns):
        rows = [(found[1], found[2]) for found in columns if found]
        width = min(max(len(term) for term, _ in rows) + 2, TERMS_WIDTH_MAX)
        lines = [line for term, text in rows for line in _term(term, [text], f" {width}")]
        return [".PP", ".PD 0", *lines, ".PD"]
    starts = [number for number, line in enumerate(block) if line[:1] != " "]
    if len(starts) * 2 <= len(block):
        ends = [*starts[1:], len(block)]
        parts = [block[start:end] for start, end in zip(starts, ends, strict=True)]
        return [line for term, *meaning in parts for line in _term(term, meaning)]
    if any(re.match(r"[ $#]", line) or "   " in line for line in block):
        return [".PP", ".nf", *map(_escaped, block), ".fi"]
    return [".PP", *map(_escaped, block)]


def _term(term: str, meaning: Sequence[str], width: str = "") -> list[str]:
    return [
        f".TP{width}",
        f"\\fB{_escaped(term)}\\fR",
        *(_escaped(line.strip()) for line in meaning),
    ]


def _escaped(line: str) -> str:
    """Escape text for roff, where a line that starts with a dot or a quote is a request."""
    plain = line.replace("\\", "\\e").replace("-", "\\-")
    return f"\\&{plain}" if plain[:1] in (".", "'") else plain
