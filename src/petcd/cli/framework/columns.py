"""Formats petcd's own tables. `text_table` formats the tables that must look like etcd's."""

from collections.abc import Sequence
from io import StringIO
from typing import Final

lazy from rich.console import Console
lazy from rich.table import Table
lazy from rich.text import Text

_UNLIMITED_WIDTH: Final = 1_000_000


def aligned(rows: Sequence[Sequence[str]], *, numbers: int = 0, width: int = 0) -> list[str]:
    """Return the lines of a table without borders. Cells are plain text, never rich's markup.

    Args:
        rows: The header, and then the rows.
        numbers: How many columns at the end are aligned right, and are never shortened.
        width: The terminal's width, which the other columns are shortened to fit. 0 is no limit.
    """
    table = Table(box=None, pad_edge=False, show_header=False)
    for position in range(len(rows[0]), 0, -1):
        is_number = position <= numbers
        table.add_column(justify="right" if is_number else "left", no_wrap=is_number)
    for row in rows:
        table.add_row(*(Text(cell, no_wrap=True) for cell in row))
    output = StringIO()
    Console(file=output, width=width or _UNLIMITED_WIDTH, height=1, color_system=None).print(table)
    return [line.rstrip() for line in output.getvalue().splitlines()]
