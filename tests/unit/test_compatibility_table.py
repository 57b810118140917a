"""The reference pages list exactly the RPCs, flags and commands that the code has.

The tables in flags.md and commands.md are generated from their declarations. To regenerate them:

    PETCD_REWRITE=1 ./dev test -n0 tests/unit/test_compatibility_table.py
"""

import importlib
import inspect
import os
import pkgutil
import re
from pathlib import Path
from unittest.mock import Mock

import pytest

import petcd.api.v3
from petcd.cli.ctl.table import ROOT as ETCDCTL
from petcd.cli.ctl2.table import ROOT as SET_2
from petcd.cli.framework.commands import Entry, Group
from petcd.cli.petcd_commands import ROOT as PETCD
from petcd.cli.utl.table import ROOT as ETCDUTL
from petcd.server.config.flag import Flag, Support
from petcd.server.config.flag_table import SECTIONS
from petcd.transport.router import Router

REFERENCE = Path(__file__).resolve().parents[2] / "docs" / "reference"
PAGE = REFERENCE / "compatibility.md"
STATUSES = ("supported", "partial", "unsupported")
RPCS_OF_ETCD = 49  # in its eight services, as of 3.7
ROW = re.compile(r"^\| `(/[\w.]+\.\w+/\w+)` \| (\w+) \|", re.MULTILINE)


def documented_rpcs(page: str) -> dict[str, str]:
    """Path -> status, of the table of RPCs."""
    rows = ROW.findall(page)
    assert len(rows) == len(dict(rows)), "an RPC has two rows"
    return dict(rows)


def served_rpcs() -> set[str]:
    """The paths that the services register."""
    router = Router()
    for module in pkgutil.iter_modules(petcd.api.v3.__path__):
        namespace = importlib.import_module(f"petcd.api.v3.{module.name}")
        for _, service in inspect.getmembers(namespace, inspect.isclass):
            if service.__module__ == namespace.__name__ and hasattr(service, "register"):
                parts = [Mock() for _ in inspect.signature(service).parameters]
                service(*parts).register(router)
    return {method.path.decode() for method in router.methods()}


def contradictions(documented: dict[str, str], served: set[str]) -> list[str]:
    found = [f"{path} has no row" for path in sorted(served - documented.keys())]
    for path, status in documented.items():
        if status not in STATUSES:
            found.append(f"{path}: what does {status!r} mean?")
        elif (status != "unsupported") != (path in served):
            found.append(f"{path} is {status} and {'' if path in served else 'not '}served")
    return found


def test_every_rpc_that_is_served_has_a_row_and_no_other_row_promises_one() -> None:
    assert not contradictions(documented_rpcs(PAGE.read_text()), served_rpcs())


def test_every_rpc_of_etcd_has_a_row() -> None:
    rows = documented_rpcs(PAGE.read_text())
    assert len([path for path in rows if not path.startswith("/grpc.health")]) == RPCS_OF_ETCD


def test_a_row_too_few_and_a_promise_too_many_are_found() -> None:
    documented = {"/s.A/One": "supported", "/s.A/Two": "unsupported", "/s.A/Three": "partial"}
    assert contradictions(documented, {"/s.A/One", "/s.A/Three"}) == []
    assert contradictions(documented, {"/s.A/One", "/s.A/Three", "/s.A/Four"}) == [
        "/s.A/Four has no row"
    ]
    assert contradictions(documented, {"/s.A/One"}) == ["/s.A/Three is partial and not served"]
    assert contradictions(documented, {"/s.A/One", "/s.A/Two", "/s.A/Three"}) == [
        "/s.A/Two is unsupported and served"
    ]
    assert contradictions({"/s.A/One": "planned"}, set()) == ["/s.A/One: what does 'planned' mean?"]


# --- generated tables ---

SUPPORT_LABELS = {
    Support.USED: "Note:",
    Support.NO_EFFECT: "**Accepted and ignored:**",
    Support.REFUSED: "**Not supported:**",
}


def cell(text: str) -> str:
    """Convert help text to a Markdown table cell, with flag names in code spans."""
    parts = text.split("`")
    for index in range(0, len(parts), 2):
        escaped = re.sub(r"([*|\[])", r"\\\1", parts[index]).replace("<", "&lt;")
        parts[index] = re.sub(r"(?<![\w-])--[a-z][a-z0-9-]*", r"`\g<0>`", escaped)
    return "`".join(parts)


def flag_row(flag: Flag) -> str:
    description = cell(flag.help)
    if flag.note:
        description += f" {SUPPORT_LABELS[flag.support]} {cell(flag.note)}."
    if flag.yaml_path != (flag.name,):
        description += f" YAML key: `{'.'.join(flag.yaml_path)}`."
    default = f"`{flag.default}`" if flag.default else ""
    return f"| `--{flag.name}` | {default} | {description} |"


def flag_tables() -> list[str]:
    lines = []
    for title, flags in SECTIONS:
        lines += ["", f"## {title}", "", "| Flag | Default | Description |", "| --- | --- | --- |"]
        lines += map(flag_row, flags)
    return lines[1:]


def command_rows(group: Group, path: tuple[str, ...] = ()) -> list[str]:
    rows = []
    for child in group.entries:
        below = (*path, child.name)
        if isinstance(child, Entry):
            rows.append(f"| `{' '.join(below)}` | {cell(child.summary)} |")
        else:
            rows += command_rows(child, below)
    return rows


def command_table(root: Group) -> list[str]:
    return ["| Command | Description |", "| --- | --- |", *sorted(command_rows(root))]


GENERATED = {
    "flags": ("flags.md", flag_tables()),
    "petcd": ("commands.md", command_table(PETCD)),
    "commands": ("commands.md", command_table(ETCDCTL)),
    "commands-2": ("commands.md", command_table(SET_2)),
    "etcdutl": ("commands.md", command_table(ETCDUTL)),
}


@pytest.mark.parametrize("marker", GENERATED)
def test_a_generated_table_is_current(marker: str) -> None:
    name, lines = GENERATED[marker]
    page = REFERENCE / name
    begin, end = f"<!-- {marker}:begin -->", f"<!-- {marker}:end -->"
    before, rest = page.read_text().split(begin)
    current, after = rest.split(end)
    expected = "\n\n" + "\n".join(lines) + "\n\n"
    if os.environ.get("PETCD_REWRITE"):
        page.write_text(before + begin + expected + end + after)
    else:
        assert current == expected, "regenerate the table as this module's docstring describes"


def test_help_text_is_escaped_for_markdown() -> None:
    assert cell("<a>|* with --b-c, `--d`") == r"&lt;a>\|\* with `--b-c`, `--d`"
