"""Stand-ins for `ssh` and `sudo` that run their command on this machine."""

import os
from pathlib import Path

import pytest

from tests.support.harness.external_tools import require_tool

_SSH = """[ "$1" != -G ] || exit 255
while [ "$1" != -- ]; do shift; done
[ "$2" != down ] || { echo "ssh: No route to host" >&2; exit 255; }
printf 'a greeting\\nof the login shell'
echo 'stdin: is not a tty' >&2
exec "${LOGIN_SHELL:-sh}" -c "exec $3"
"""


class Programs:
    """A directory at the start of PATH. The login is an ordinary user with passwordless sudo."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        require_tool("bash")
        self.directory = directory
        monkeypatch.setenv("PATH", f"{directory}{os.pathsep}{os.environ['PATH']}")
        self.write("ssh", _SSH)
        self.write("id", "echo 1000")
        self.write("sudo", 'shift; exec "$@"')

    def write(self, name: str, script: str) -> None:
        """Add or replace a program."""
        (self.directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.directory / name).chmod(0o755)
