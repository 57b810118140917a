"""Takes commands from the manual, so that tests run what operators read."""

import re
import textwrap
from pathlib import Path
from typing import NamedTuple

PAGES = Path(__file__).resolve().parents[2] / "docs" / "operating"
GUIDE = ["production.md", "disaster-recovery.md"]


class Block(NamedTuple):
    """A shell block. `where` is its first comment, such as "On each host", or ""."""

    where: str
    script: str


def section(heading: str, page: str = "") -> str:
    """Returns the text between a heading and the next one, in `page` or else in GUIDE."""
    names = [page] if page else GUIDE
    text = "".join((PAGES / name).read_text() for name in names)
    found = re.search(rf"(?ms)^##+ {re.escape(heading)}\n(.*?)(?=^##+ |\Z)", text)
    assert found, f"{names} have no section {heading!r}"
    return found[1]


def blocks(heading: str, page: str = "", language: str = "sh") -> list[Block]:
    """Returns the code blocks of a section, in order."""
    texts = re.findall(rf"(?ms)^ *```{language}\n(.*?)^ *```", section(heading, page))
    scripts = [textwrap.dedent(text) for text in texts]
    return [Block("".join(re.findall(r"\A# (On .*)", each)), each) for each in scripts]
