"""The temporary copy of the checkout in which mutants run. The checkout itself is never changed."""

import contextlib
import fcntl
import importlib.util
import itertools
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from devtools.mutation.mutant import Mutant, MutationError

MEMORY_BYTES_MAX = 4 << 30  # per process; a mutant may allocate in an endless loop
STOP_TIMEOUT_S = 2
NOT_COPIED = (".*", "build", "dist", "site", "*.etcd")  # in the top directory
# With CI set, Hypothesis generates the same examples in every run.
VARIABLES = {"PYTHONUNBUFFERED": "1", "PYTHONHASHSEED": "0", "CI": "1"}


class Workspace:
    """A copy of the checkout in `root`. `cache` is a directory that outlives the copy."""

    def __init__(self, root: Path, cache: Path) -> None:
        self.root = root
        self.cache = cache

    @contextlib.contextmanager
    def mutated(self, mutant: Mutant) -> Iterator[dict[str, str]]:
        """Applies `mutant`, and yields the original text of its files."""
        originals = {path: (self.root / path).read_text() for path in mutant.sources}
        try:
            self._write(mutant.sources)
            yield originals
        finally:
            self._write(originals)

    def _write(self, sources: dict[str, str]) -> None:
        for path, source in sources.items():
            (self.root / path).write_text(source)
            # Python would reuse the bytecode of a file with the same size from the same second.
            Path(importlib.util.cache_from_source(str(self.root / path))).unlink(missing_ok=True)

    @contextlib.contextmanager
    def start(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Starts Python in the copy. Leaving the context kills the process and its children."""
        path = f"{self.root / 'src'}{os.pathsep}{self.root}"
        with (
            tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch,
            subprocess.Popen(
                [sys.executable, *arguments],
                cwd=self.root,
                env=dict(os.environ, PYTHONPATH=path, TMPDIR=scratch, **VARIABLES),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
                process_group=0,
                preexec_fn=prepare_child,
            ) as process,
        ):
            try:
                yield process
            finally:
                stop_group(process)

    def run(self, *arguments: str) -> tuple[int, str]:
        """Runs Python in the copy, and returns the exit code and the output."""
        with self.start(*arguments) as process:
            output, _ = process.communicate()
            return process.returncode, output

    def check_is_imported(self) -> None:
        _, output = self.run("-c", "import petcd; print(petcd.__file__)")
        if not output.startswith(str(self.root)):
            raise MutationError(f"Python does not import petcd from {self.root}: {output}")

    def check_is_valid(self, mutant: Mutant, *, imports: bool) -> None:
        """Raises `MutationError` for invalid syntax or names, or if `imports` and one fails."""
        paths = [path for path in mutant.sources if path.endswith(".py")]
        lint = ["-m", "ruff", "check", "-qn", "--select=F821", "--output-format=concise", *paths]
        commands = [lint, ["-c", f"import {', '.join(mutant.modules())}"]] if imports else [lint]
        with self.mutated(mutant):
            for command in commands if paths else ():
                code, output = self.run(*command)
                if code:
                    raise MutationError(f"the patched code is invalid:\n{last_lines(output)}")


def stop_group(process: subprocess.Popen[str]) -> None:
    """Interrupts first, so that a simulator run can remove its files from /dev/shm."""
    for number in (signal.SIGINT, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError, PermissionError, subprocess.TimeoutExpired):
            os.killpg(process.pid, number)
            process.wait(STOP_TIMEOUT_S)


def prepare_child() -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # a shell's `&` ignores it
    with contextlib.suppress(ValueError, OSError):  # macOS does not support the limit
        resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))


def last_lines(output: str) -> str:
    return "\n".join(output.splitlines()[-12:])


@contextlib.contextmanager
def temporary_copy(checkout: Path) -> Iterator[Workspace]:
    """Copies the working tree, with uncommitted changes and without compiled modules."""
    cache = checkout / ".cache" / "mutation"
    cache.mkdir(parents=True, exist_ok=True)

    def ignored(directory: str, names: list[str]) -> set[str]:
        patterns = NOT_COPIED if Path(directory) == checkout else ("*.so", "*-pytest-*.pyc")
        return shutil.ignore_patterns(*patterns)(directory, names)

    with unused_directory(cache) as root:
        shutil.copytree(checkout, root, symlinks=True, ignore=ignored)
        workspace = Workspace(root, cache)
        workspace.check_is_imported()
        yield workspace


@contextlib.contextmanager
def unused_directory(cache: Path) -> Iterator[Path]:
    """Reuses the same few paths, because PYTHONPYCACHEPREFIX stores bytecode by path."""
    for number in itertools.count():
        with open(cache / f"copy-{number}.lock", "w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
            root = cache / f"copy-{number}"
            shutil.rmtree(root, ignore_errors=True)
            try:
                yield root
            finally:
                shutil.rmtree(root, ignore_errors=True)
            return
