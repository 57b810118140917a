"""Writes measured results into the manual."""

from pathlib import Path


def write_between_marks(path: Path, text: str, name: str) -> None:
    """Replaces the text between the comments `NAME:begin` and `NAME:end` of a page."""
    begin, end = f"<!-- {name}:begin -->", f"<!-- {name}:end -->"
    before, rest = path.read_text().split(begin)
    _, after = rest.split(end)
    path.write_text(f"{before}{begin}\n\n{text}\n\n{end}{after}")
