"""The reference pages list exactly the RPCs, routes, flags and commands that the code has.

Their tables are generated from their declarations. To regenerate them:

    PETCD_REWRITE=1 ./dev test -n0 tests/tooling/test_compatibility_table.py
"""

import os
import re
from pathlib import Path

import pytest

from petcd.cli.ctl.table import ROOT as ETCDCTL
from petcd.cli.ctl2.table import ROOT as SET_2
from petcd.cli.framework.commands import Entry, Group
from petcd.cli.petcd_commands import ROOT as PETCD
from petcd.cli.utl.table import ROOT as ETCDUTL
from petcd.server.config.flag import Flag, Support
from petcd.server.config.flag_table import SECTIONS
from petcd.wire.routes import ANY_METHOD, ROUTES, V2_OTHER
from petcd.wire.rpcs import RPCS, Rpc

ROOT = Path(__file__).resolve().parents[2]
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
    if flag.help_note:
        description += f" {SUPPORT_LABELS[flag.support]} {cell(flag.help_note)}."
    if flag.guard is not None:
        description += " **Security setting.**"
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


def command_names(root: Group) -> list[str]:
    """List the commands without descriptions, for the command sets that are etcd's."""
    names = []
    for child in sorted(root.entries, key=lambda each: each.name):
        below = [] if isinstance(child, Entry) else [f"`{each.name}`" for each in child.entries]
        names.append(f"`{child.name}`" + (f" ({', '.join(below)})" if below else ""))
    return [", ".join(names)]


def rpc_table() -> list[str]:
    rows = [
        ["RPC", "Effect", "Access", "Rate limit", "Namespace", "Audit", "Learner", "JSON routes"],
        ["---"] * 8,
    ]
    groups: dict[tuple[str, ...], list[Rpc]] = {}  # the RPCs of one service with equal rules
    for rpc in RPCS.values():
        rules = (rpc.effect, rpc.access, rpc.rate_limit, rpc.namespacing, rpc.audit, rpc.served_by)
        service = rpc.path.decode().split("/")[1]
        groups.setdefault((service, *(rule.value for rule in rules)), []).append(rpc)
    for (service, *cells), rpcs in groups.items():
        names = ", ".join(f"`{rpc.path.decode().split('/')[2]}`" for rpc in rpcs)
        routes = ", ".join(f"`{route}`" for rpc in rpcs for route in rpc.routes)
        rows.append([f"`/{service}/{names[1:]}", *cells, routes])
    return [f"| {' | '.join(row)} |" for row in rows]


def route_table() -> list[str]:
    rows = [["Paths", "Methods", "Ports", "Access", "Rate limit", "Audit", "While starting"]]
    rows.append(["---"] * 7)
    paths_by_rules: dict[tuple[str, ...], list[str]] = {}
    for route in ROUTES:
        if route not in V2_OTHER:
            methods = ", ".join(route.methods).replace(ANY_METHOD, "any")
            ports = ", ".join(str(port.name).lower() for port in route.ports)
            rules = (route.access, route.rate_limit, route.audit, route.startup)
            cells = (methods, ports, *(rule.value for rule in rules))
            paths_by_rules.setdefault(cells, []).extend(f"`{path}`" for path in route.paths)
    rows += ([", ".join(paths), *cells] for cells, paths in paths_by_rules.items())
    return [f"| {' | '.join(row)} |" for row in rows]


GENERATED = {
    "routes": ("contributing/api-rules.md", route_table()),
    "rpcs": ("contributing/api-rules.md", rpc_table()),
    "flags": ("docs/reference/flags.md", flag_tables()),
    "petcd": ("docs/reference/commands.md", command_table(PETCD)),
    "commands": ("docs/reference/commands.md", command_names(ETCDCTL)),
    "commands-2": ("docs/reference/commands.md", command_names(SET_2)),
    "etcdutl": ("docs/reference/commands.md", command_table(ETCDUTL)),
}


@pytest.mark.parametrize("marker", GENERATED)
def test_a_generated_table_is_current(marker: str) -> None:
    name, lines = GENERATED[marker]
    page = ROOT / name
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
