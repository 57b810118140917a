"""Takes commands from the manual, so that tests run what operators read."""

import re
import textwrap
from pathlib import Path
from typing import NamedTuple

PAGES = Path(__file__).resolve().parents[2] / "docs" / "operating"


class Block(NamedTuple):
    """A shell block. `where` is its first comment, such as "On each host", or ""."""

    where: str
    script: str


def section(heading: str, page: str = "production.md") -> str:
    """Returns the text between a heading of an operating page and the next heading."""
    text = (PAGES / page).read_text()
    found = re.search(rf"(?ms)^##+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", text)
    assert found, f"{page} has no section {heading!r}"
    return found[1]


def blocks(heading: str, page: str = "production.md", language: str = "sh") -> list[Block]:
    """Returns the code blocks of a section, in order."""
    texts = re.findall(rf"(?ms)^ *```{language}\n(.*?)^ *```", section(heading, page))
    scripts = [textwrap.dedent(text) for text in texts]
    return [Block("".join(re.findall(r"\A# (On .*)", each)), each) for each in scripts]
