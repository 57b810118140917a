"""Copies the sources of the sdist, and adds the repository's address for PyPI.

The repository does not contain its own address. GitHub Actions passes it in environment variables.
"""

import os
import re
import shutil
from pathlib import Path

from devtools.builds import WHEEL_SOURCES
from devtools.environment import ROOT
from devtools.output import DevError, say

# An attribute in rendered HTML that has no scheme, and does not point into the same page.
RELATIVE_ATTRIBUTE = re.compile(r'<\w+ [^>]*\b(?:href|src)="(?!#|\w+:)([^"]*)"')


def repository_url() -> str | None:
    """Returns the repository's address in GitHub Actions, and None elsewhere."""
    if "GITHUB_REPOSITORY" not in os.environ:
        return None
    if not {"GITHUB_SERVER_URL", "GITHUB_SHA"} <= os.environ.keys():
        raise DevError("GITHUB_REPOSITORY is set; also set GITHUB_SERVER_URL and GITHUB_SHA")
    return f"{os.environ['GITHUB_SERVER_URL']}/{os.environ['GITHUB_REPOSITORY']}"


def with_absolute_links(markdown: str, repository: str, commit: str) -> str:
    """Points relative pictures to their raw files, and relative links to their pages."""
    relative = r"(?!#|\w+:)"
    markdown = re.sub(rf"(!\[[^\]]*\]\(){relative}", rf"\1{repository}/raw/{commit}/", markdown)
    return re.sub(rf"\]\({relative}", f"]({repository}/blob/{commit}/", markdown)


def with_project_urls(pyproject: str, repository: str, commit: str) -> str:
    """Adds the links of PyPI's sidebar."""
    heading = "[project.urls]\n"
    urls = {
        "Source": repository,
        "Issues": f"{repository}/issues",
        "Documentation": f"{repository}/blob/{commit}/docs/README.md",
        "Changelog": f"{repository}/blob/{commit}/CHANGELOG.md",
    }
    lines = "".join(f'{name} = "{url}"\n' for name, url in urls.items())
    return pyproject.replace(heading, heading + lines)


def copy_sources(copy: Path) -> None:
    """Fills the empty directory `copy`. The checkout does not change."""
    for name in WHEEL_SOURCES:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(ROOT / name, copy)
    repository = repository_url()
    if repository is None:
        say("GITHUB_REPOSITORY is not set, so the README's links stay relative")
        return
    for name, rewrite in ("README.md", with_absolute_links), ("pyproject.toml", with_project_urls):
        text = (copy / name).read_text(encoding="utf-8")
        text = rewrite(text, repository, os.environ["GITHUB_SHA"])
        (copy / name).write_text(text, encoding="utf-8")


def check_links(html: str) -> None:
    """Raises DevError if the rendered README has a link or picture that would break on PyPI."""
    if found := RELATIVE_ATTRIBUTE.search(html):
        raise DevError(f"the README's link to {found[1]} would break on PyPI; write [TEXT](PATH)")
