"""Links in the documentation resolve, and the index and the site navigation list every page.

`./dev docs` checks the pages under docs/ too. These tests need no MkDocs, and also cover the
Markdown files in the repository root and in contributing/.
"""

import re
from pathlib import Path

import yaml

import petcd
from devtools.generators import api_reference

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("contributing/*.md"), *DOCS.rglob("*.md")])
PAGE_NAMES = {page.relative_to(DOCS).as_posix() for page in DOCS.rglob("*.md")}


def prose(page: Path) -> str:
    """Return the page without its fenced code blocks."""
    return re.sub(r"^ *```.*?^ *```$", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[- ]+", "-", re.sub(r"[^\w -]", "", text.lower())) for text in headings}


def broken_links(page: Path) -> list[str]:
    broken = []
    for link in re.findall(r"\]\(([^)\s]+)\)", prose(page)):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if "://" in link:
            continue
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(f"{page.name}: {link}")
    return broken


def test_every_link_and_anchor_resolves() -> None:
    broken = [link for page in PAGES for link in broken_links(page)]
    assert not broken, "\n".join(broken)


def test_a_dead_link_and_a_dead_anchor_are_detected(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "## A `title`\n```\n# comment\n```\n"
        "[a](page.md#a-title) [b](gone.md) [c](https://etcd.io) [d](#comment)"
    )
    assert broken_links(page) == ["page.md: gone.md", "page.md: #comment"]


def dead_page_paths(text: str) -> list[str]:
    """Return the paths of pages that `text` names, and whose file or anchor does not exist."""
    found = re.findall(r"(?<![\w/])((?:docs|contributing)/[\w/-]+\.md)(?:#([\w-]+))?", text)
    return [
        name
        for name, anchor in found
        if not (ROOT / name).exists() or (anchor and anchor not in anchors(ROOT / name))
    ]


def test_messages_help_texts_and_deployment_files_name_only_pages_that_exist() -> None:
    assert len(dead_page_paths("docs/README.md, docs/README.md#gone and docs/gone.md.")) == 2
    files = [ROOT / "Containerfile", *PAGES]
    for directory in ("src/petcd", "deploy", "devtools", "examples"):
        files += (ROOT / directory).rglob("*")
    texts = {
        path: path.read_text(errors="replace")
        for path in files
        if path.is_file() and path.suffix not in (".pyc", ".so")
    }
    assert not [(path, name) for path, text in texts.items() for name in dead_page_paths(text)]


def test_the_api_reference_is_current_and_has_every_public_class() -> None:
    page = api_reference.PAGE.read_text()
    assert page == api_reference.render(page), (
        "run `./dev exec python -m devtools.generators.api_reference`"
    )
    classes = {name for name in petcd.__all__ if isinstance(getattr(petcd, name), type)}
    described = set(re.findall(r"^\* `[\w.]+\.(\w+)`", page, re.MULTILINE))
    assert {name.removeprefix("Async") for name in classes} <= described


def test_the_index_lists_every_page() -> None:
    listed = re.findall(r"\]\(([^)#]+\.md)\)", (DOCS / "README.md").read_text())
    assert {"README.md", *listed} == PAGE_NAMES


def test_the_site_navigation_lists_every_page() -> None:
    navigation = yaml.safe_load((ROOT / "mkdocs.yml").read_text())["nav"]
    assert set(re.findall(r"[\w/-]+\.md", str(navigation))) == PAGE_NAMES


def test_no_page_recommends_a_copy_that_deletes() -> None:
    """Such a copy erases the remote backup when the local backup is lost."""
    deleting = re.compile(r"(rsync|s3 sync)[^`]* --del|rclone (sync|move)")
    lines = [line for page in PAGES for line in page.read_text().splitlines()]
    assert not [line for line in lines if deleting.search(line) and "never" not in line.lower()]


def rows_of(page: Path) -> list[list[str]]:
    rows = re.findall(r"^\| (?!Guarantee |---)(.*)\|$", page.read_text(), re.MULTILINE)
    return [[cell.strip() for cell in row.split("|")] for row in rows]


def test_every_guarantee_names_its_invariants_its_seeded_bug_and_its_tests() -> None:
    simulator = "".join(path.read_text() for path in ROOT.glob("sim/**/*.py"))
    sources = "".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    defined = set(re.findall(r"def (test_\w+)", sources))
    checks = rows_of(ROOT / "contributing/guarantee-checks.md")
    promised = [row[0] for row in rows_of(DOCS / "reference/guarantees.md")]
    assert promised and promised == [row[0] for row in checks]
    for guarantee, invariants, bug, tests in checks:
        assert all(name in simulator for name in re.findall(r'"(.+?)"', invariants)), guarantee
        has_bug = (ROOT / "sim/mutations" / f"{bug.strip('`')}.patch").exists()
        assert has_bug or invariants == "Not simulated", guarantee
        assert set() < set(re.findall(r"`(test_\w+)`", tests)) <= defined, guarantee
