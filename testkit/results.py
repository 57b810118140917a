"""Writes the result of a test campaign into the manual, with the command and the commit."""

import subprocess
from collections.abc import Sequence
from pathlib import Path


class CannotRecord(Exception):
    """The result could not be attributed to a commit, or the page has no section for it."""


def write_between_marks(path: Path, text: str, name: str) -> None:
    """Replaces the text between the comments `NAME:begin` and `NAME:end` of a page."""
    begin, end = f"<!-- {name}:begin -->", f"<!-- {name}:end -->"
    before, rest = path.read_text().split(begin)
    _, after = rest.split(end)
    path.write_text(f"{before}{begin}\n\n{text}\n\n{end}{after}")


def _git(*words: str) -> str:
    done = subprocess.run(["git", *words], capture_output=True, text=True, check=False)
    if done.returncode:
        raise CannotRecord(f"--docs must run inside the Git checkout: {done.stderr.strip()}")
    return done.stdout.strip()


class ResultSection:
    """The section `name` of a page, whose path is relative to the root of the current checkout.

    Create the section before the campaign starts, because the constructor raises CannotRecord.
    """

    def __init__(self, page: str, name: str, command: str) -> None:
        self._path = Path(_git("rev-parse", "--show-toplevel"), page)
        self._name = name
        self._title = f"`{command}` at commit `{_git('rev-parse', '--short=8', 'HEAD')}`:"
        if _git("status", "--porcelain", "--", ":/", ":(top,exclude)*.md"):
            raise CannotRecord("--docs names the tested commit, so commit your changes first")
        if f"<!-- {name}:begin -->" not in self._path.read_text():
            raise CannotRecord(f"{page} has no section for the results of {name}")

    def write(self, lines: Sequence[str]) -> None:
        """Replaces the section with the campaign's summary, whether it passed or failed."""
        text = "\n".join([self._title, "", "```text", *lines, "```"])
        write_between_marks(self._path, text, self._name)
