"""Generates the blocking client, `petcd/client/blocking/`, from `petcd/client/aio/`.

    ./dev exec python -m devtools.generators.blocking

The generator removes `async` and `await` and replaces the names in `REPLACEMENTS`, in docstrings as
well as in code:

    async def get(...): return await self.unary(...)   ->   def get(...): return self.unary(...)

The modules in `HANDWRITTEN` do the actual I/O, so each package has its own version of them.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "src" / "petcd" / "client" / "aio"
TARGET = SOURCE.parent / "blocking"

HANDWRITTEN = {"__init__.py", "connection.py", "io.py", "items.py", "pool.py"}
"""Paths relative to either package. All other modules in `TARGET` are generated."""

HEADER = """\
# Generated from petcd/client/aio/{name}. Do not edit.
# Edit that file, then run: ./dev exec python -m devtools.generators.blocking
"""

REPLACEMENTS = {
    "AsyncClient": "Client",
    "AsyncLease": "Lease",
    "AsyncIterable": "Iterable",
    "AsyncIterator": "Iterator",
    "AsyncGenerator": "Generator",
    "StopAsyncIteration": "StopIteration",
    "asynccontextmanager": "contextmanager",
    "aclosing": "closing",
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "__aiter__": "__iter__",
    "__anext__": "__next__",
    "anext": "next",
}
_REPLACED_NAME = re.compile(r"\b(" + "|".join(REPLACEMENTS) + r")\b")
_ASYNC_KEYWORD = re.compile(r"\b(?:async(?= (?:def|with|for)\b)|await(?= [\w(]))\s+")
_AWAITABLE = re.compile(r"\b(?:Awaitable|Entered)\[((?:[^\[\]]|\[[^\[\]]*\])*)\]")
_SOURCE_NOTE = re.compile(r"\n*`petcd\.client\.blocking\.[\w.]+` is generated from this file\.")


def to_blocking(name: str, source: str) -> str:
    """Return the unformatted blocking version of `source`, the asyncio module at path `name`."""
    text = _SOURCE_NOTE.sub("", source)
    text = _ASYNC_KEYWORD.sub("", text)
    text = _AWAITABLE.sub(r"\1", text)
    text = re.sub(r"\bEntered(?=\()", "", text)
    text = _REPLACED_NAME.sub(lambda found: REPLACEMENTS[found[0]], text)
    text = text.replace("petcd.client.aio", "petcd.client.blocking")
    return HEADER.format(name=name) + text


def convertible_modules(package: Path) -> dict[str, Path]:
    """Return the modules of `SOURCE` or `TARGET` that are not handwritten, by relative path."""
    paths = {path.relative_to(package).as_posix(): path for path in sorted(package.rglob("*.py"))}
    return {name: path for name, path in paths.items() if name not in HANDWRITTEN}


def generate() -> dict[str, str]:
    """Return the formatted text of every generated module, by relative path."""
    ruff = [sys.executable, "-m", "ruff"]
    settings = ["--quiet", "--config", str(ROOT / "pyproject.toml")]
    ours = 'lint.isort.known-first-party = ["petcd"]'
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        for name, source in convertible_modules(SOURCE).items():
            (directory / name).parent.mkdir(exist_ok=True)
            (directory / name).write_text(to_blocking(name, source.read_text()))
        for command in (
            ["check", "--fix-only", "--unsafe-fixes", "--select", "I,F401,UP028", "--config", ours],
            ["format"],
        ):
            subprocess.run([*ruff, *command, *settings, temporary], check=True)
        return {name: path.read_text() for name, path in convertible_modules(directory).items()}


def update(target: Path) -> None:
    """Write the generated modules to `target`, and delete those whose source no longer exists."""
    modules = generate()
    for name, path in convertible_modules(target).items():
        if name not in modules:
            path.unlink()
    for name, text in modules.items():
        (target / name).parent.mkdir(exist_ok=True)
        (target / name).write_text(text)


if __name__ == "__main__":
    update(TARGET)
