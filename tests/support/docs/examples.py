"""Runs the shell examples of the documentation and compares their output with the page.

In a `console` block, a line that starts with `$ ` is a command, and a trailing backslash continues
it. The lines up to the next command are the expected output (stdout and stderr together), in which
`...` matches any text. An `sh` block has only commands, whose output is not compared. A command
must exit with 0, unless it ends with the comment `# exit code N`.

A block is skipped after the line `<!-- Not run: REASON -->` or `<!-- Run by TEST_FILE -->`.
`pages` runs whole pages, and tests/tooling/test_doc_examples.py finds blocks that no test runs.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import textwrap
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple, Self

DOCS = Path(__file__).resolve().parents[3] / "docs"
COMMAND_TIMEOUT_S = 60

# An `sh` block with another program, such as `apt`, must not change the host by accident.
PROGRAMS = ("etcd", "petcd", "ETCDCTL_", "curl ", "env ", "openssl ", "pytest ", "set ", "uvicorn ")

_BLOCK = re.compile(
    r"(?m)^(?: *<!-- ((?:Not run:|Run by) .+) -->\n)?( *)```(\w*)\n((?s:.*?))^\2```$"
)
_COMMAND = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
_EXIT_CODE = re.compile(r"# exit code (\d+)$")


class Example(NamedTuple):
    """One command of a page, with the output and exit code that the page shows."""

    command: str
    output: str
    exit_code: int


class Block(NamedTuple):
    """A fenced block, with the comment that exempts it from the run of its page."""

    language: str
    text: str
    exemption: str


def blocks(markdown: str) -> list[Block]:
    """Return all fenced blocks in order, including blocks inside lists."""
    return [
        Block(language, textwrap.dedent(text), exemption)
        for exemption, _, language, text in _BLOCK.findall(markdown)
    ]


def programs(name: str) -> list[str]:
    """Return the Python blocks of the page `name`. The caller must run all of them."""
    found = blocks((DOCS / name).read_text())
    return [block.text for block in found if block.language == "python" and not block.exemption]


def section(markdown: str, heading: str) -> str:
    """Return the text under `heading`, up to the next heading of the same or a higher level."""
    found = re.search(rf"^(##+) {re.escape(heading)}\n", markdown, re.MULTILINE)
    assert found, f"the page has no heading {heading!r}"
    return re.split(rf"^#{{2,{len(found[1])}}} ", markdown[found.end() :], flags=re.MULTILINE)[0]


def examples(markdown: str) -> list[Example]:
    """Return the commands of all `console` and `sh` blocks in order."""
    found = []
    for language, text, exemption in blocks(markdown):
        if exemption or language not in ("console", "sh"):
            continue
        if language == "sh":
            commands = [(line, "...") for line in re.findall(r"(?:.*\\\n)*.+", text)]
            assert all(line.startswith(PROGRAMS) for line, _ in commands), f"not run:\n{text}"
        else:
            commands = _COMMAND.findall(text)
        for command, output in commands:
            code = _EXIT_CODE.search(command)
            found.append(Example(command, output, int(code[1]) if code else 0))
    return found


def matches(expected: str, actual: str) -> bool:
    """Compare outputs, ignoring blank space at line ends. `...` in `expected` matches any text."""
    expected, actual = (re.sub(r"(?m)[ \r]+$", "", text).strip() for text in (expected, actual))
    pattern = ".*?".join(map(re.escape, expected.split("...")))
    return re.fullmatch(pattern, actual, re.DOTALL) is not None


class Shell:
    """Runs examples with bash in `directory`, with this checkout's commands first in PATH.

    Variables persist from one command to the next. `replace` maps text on the page (such as a
    port) to the text to use in commands and expected output. Background processes that the
    examples start are killed when the `with` block exits.
    """

    def __init__(
        self,
        directory: Path,
        *,
        replace: Mapping[str, str] | None = None,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self._directory = directory
        self._replace = dict(replace or {})
        self._environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("ETCD")},
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "no_proxy": "*",
            **(environment or {}),
        }
        self.cleanup = contextlib.ExitStack()
        self._state = Path(self.cleanup.enter_context(tempfile.TemporaryDirectory()))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.cleanup.close()

    def run(self, command: str) -> tuple[int, str]:
        """Run one command, and return its exit code and output."""
        saved = self._state / "environment"
        script = f"set -a\ntrap 'env -0 > \"{saved}\"' EXIT\n{self.replaced(command)}"
        # A file instead of a pipe, which a background process would keep open.
        with tempfile.TemporaryFile() as output:
            process = subprocess.Popen(
                ["bash", "-o", "pipefail", "-c", script],
                cwd=self._directory,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
            try:
                code = process.wait(COMMAND_TIMEOUT_S)
            finally:
                if _signal_group(process.pid, 0):
                    self.cleanup.callback(_signal_group, process.pid, signal.SIGKILL)
            output.seek(0)
            text = output.read().decode(errors="replace")
        variables = (entry.partition("=") for entry in saved.read_text().split("\0") if entry)
        self._environment = {name: value for name, _, value in variables}
        return code, text

    def check(self, markdown: str) -> None:
        """Run all examples in `markdown`, and fail at the first that differs from the page."""
        found = examples(markdown)
        assert found, "there is no console block to run"
        for example in found:
            self.check_example(example)

    def check_example(self, example: Example) -> None:
        code, output = self.run(example.command)
        shown = f"$ {example.command}\n{output}(exit code {code})\nexpected:\n{example.output}"
        assert code == example.exit_code, shown
        assert matches(self.replaced(example.output), output), shown

    def replaced(self, text: str) -> str:
        """Apply `replace` in one pass, because a free port can look like another page's port."""
        pattern = "|".join(map(re.escape, self._replace))
        return re.sub(pattern, lambda old: self._replace[old[0]], text) if pattern else text


def _signal_group(group: int, number: int) -> bool:
    """Send a signal to a process group, and return whether the group still exists."""
    try:
        os.killpg(group, number)
    except ProcessLookupError, PermissionError:
        return False
    return True
