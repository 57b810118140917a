"""Runs the examples of the last release's manual against this checkout.

    ./dev exec python -m devtools.old_manual [PYTEST OPTION ...]

The pages and the tests that drive them come from the release's commit, and petcd comes from the
virtual environment. As in that release, blocks that are marked `Not run` do not run: they need real
hosts, containers or Kubernetes. `CHANGES` lists the examples that users must change.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from testkit.releases import LAST_RELEASE, RELEASES, ROOT, extract_commit


class Change(NamedTuple):
    """A text in a file of the release, and the text that this checkout needs in its place."""

    reason: str
    path: str
    old: str
    new: str


# The changelog names each change of a page.
CHANGES = (
    Change(
        "the v2 `auth enable` no longer creates the role `guest`, so there is nothing to revoke",
        "docs/reference/v2.md",
        "ETCDCTL_API=2 etcdctl -u root:PASSWORD role revoke guest --path '/*' --rw\n",
        "",
    ),
    *(
        Change(
            "a test helper imports an internal module that has moved",
            path,
            "petcd.server.start.revision_bump",
            "petcd.server.offline.revision_bump",
        )
        for path in ("tests/support/members/aged_server.py", "sim/rare_values.py")
    ),
)

TESTS = (
    "tests/smoke/test_curl_page.py",
    "tests/conformance/test_client_page.py",
    "tests/conformance/test_shell_pages.py",
    "tests/conformance/test_runbooks.py",
    "tests/integration/embedded/test_pytest_plugin.py::test_the_documented_examples_run_in_parallel",
    "tests/integration/storage/backup/test_copy_commands.py",
    "tests/robustness/test_embedding.py::test_three_programs_of_ten_lines_form_a_durable_cluster",
    "tests/robustness/test_embedding.py::test_the_examples_for_tls_and_asyncio_work",
    "tests/robustness/test_fastapi_guide.py",
)
_PATHS = (
    *("README.md", "pyproject.toml", "docs", "examples"),
    *("tests", "testkit", "bench", "faults", "sim"),
)


def prepare(directory: Path) -> None:
    """Fill `directory` with the release's files, except for its source, and apply `CHANGES`."""
    release = extract_commit(RELEASES[LAST_RELEASE], *_PATHS)
    for path in _PATHS:
        (release / path).copy(directory / path)
    # This checkout's etcd releases are already built.
    shutil.rmtree(directory / "tests/etcd_releases")
    (directory / "tests/etcd_releases").symlink_to(ROOT / "tests/etcd_releases")
    for change in CHANGES:
        text = (directory / change.path).read_text()
        assert change.old in text, change
        (directory / change.path).write_text(text.replace(change.old, change.new))
        print(f"changed {change.path}: {change.reason}")


def main() -> int:
    """Run the examples, and return pytest's exit code."""
    with tempfile.TemporaryDirectory() as directory:
        prepare(Path(directory))
        command = [sys.executable, "-m", "pytest", "-rs", *TESTS, *sys.argv[1:]]
        return subprocess.run(command, cwd=directory, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
