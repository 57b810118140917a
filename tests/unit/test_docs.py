"""The pages for readers: what they link to exists, and the list of pages is whole."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]


def broken_links(page: Path) -> list[str]:
    links = re.findall(r"\]\(([^)#\s]+)", page.read_text())
    local = [link for link in links if "://" not in link]
    return [f"{page.name}: {link}" for link in local if not (page.parent / link).exists()]


def test_links_between_pages_lead_somewhere() -> None:
    assert not [link for page in PAGES for link in broken_links(page)]


def test_a_broken_link_is_caught(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("[a](page.md) [b](gone.md) [c](https://etcd.io)")
    assert broken_links(page) == ["page.md: gone.md"]


def test_the_list_of_pages_has_each_of_them() -> None:
    listed = (ROOT / "docs" / "README.md").read_text()
    docs = ROOT / "docs"
    pages = {str(page.relative_to(docs)) for page in docs.glob("*/*.md")}
    assert not {name for name in pages if f"]({name})" not in listed}
