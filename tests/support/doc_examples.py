"""Runs the shell examples of the documentation and compares their output with the page.

An example is a fenced `console` block. A line that starts with `$ ` is a command, and a trailing
backslash continues the command on the next line. The lines up to the next command are the expected
output (stdout and stderr together), in which `...` matches any text. A command must exit with 0,
unless it ends with the comment `# exit code N`. Blocks with another language tag are not run.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple, Self

DOCS = Path(__file__).resolve().parents[2] / "docs"
COMMAND_TIMEOUT_S = 60

_BLOCK = re.compile(r"^( *)```console\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
_COMMAND = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
_EXIT_CODE = re.compile(r"# exit code (\d+)$")


class Example(NamedTuple):
    """One command of a page, with the output and exit code that the page shows."""

    command: str
    output: str
    exit_code: int


def section(markdown: str, heading: str) -> str:
    """Return the text under `heading`, up to the next heading of the same or a higher level."""
    found = re.search(rf"^(##+) {re.escape(heading)}\n", markdown, re.MULTILINE)
    assert found, f"the page has no heading {heading!r}"
    return re.split(rf"^#{{2,{len(found[1])}}} ", markdown[found.end() :], flags=re.MULTILINE)[0]


def examples(markdown: str) -> list[Example]:
    """Return the commands of all `console` blocks in order, including blocks inside lists."""
    found = []
    for indent, block in _BLOCK.findall(markdown):
        for command, output in _COMMAND.findall(re.sub(rf"(?m)^{indent}", "", block)):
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
        self._cleanup = contextlib.ExitStack()
        self._state = Path(self._cleanup.enter_context(tempfile.TemporaryDirectory()))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def run(self, command: str) -> tuple[int, str]:
        """Run one command, and return its exit code and output."""
        saved = self._state / "environment"
        script = f"set -a\ntrap 'env -0 > \"{saved}\"' EXIT\n{self._replaced(command)}"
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
                    self._cleanup.callback(_signal_group, process.pid, signal.SIGKILL)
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
            code, output = self.run(example.command)
            shown = f"$ {example.command}\n{output}(exit code {code})\nexpected:\n{example.output}"
            assert code == example.exit_code, shown
            assert matches(self._replaced(example.output), output), shown

    def _replaced(self, text: str) -> str:
        for old, new in self._replace.items():
            text = text.replace(old, new)
        return text


def _signal_group(group: int, number: int) -> bool:
    """Send a signal to a process group, and return whether the group still exists."""
    try:
        os.killpg(group, number)
    except (ProcessLookupError, PermissionError):
        return False
    return True
