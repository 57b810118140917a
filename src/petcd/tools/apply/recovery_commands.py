"""The commands that `petcd apply --recover` runs on a host. All of them raise ToolError."""

import json
import shlex

from petcd.tools import ToolError
from petcd.tools.apply import remote
from petcd.tools.apply.remote import Files, Report
from petcd.tools.apply.ssh import Login
from petcd.tools.recover.copies import Backup, Copies

_RECOVER = "petcd recover --ignore-backup"
"""The caller has compared the survivor with the backups on all hosts, not only with its own."""
_LONG_TIMEOUT_S = 6 * 3600.0
"""Covers reading a backup of the largest database from a slow network file system."""


def copies(login: Login, files: Files | None, backup_dir: str) -> Copies:
    """Return the host's copies of the data. Without `files`, the installed files count."""
    words = ["petcd", "install", "--copies", f"--backup-dir={backup_dir}"]
    if files:
        output = login.run(shlex.join([*words, "-"]), remote.archive(files))
    else:
        output = login.run(shlex.join(words))
    try:
        return Copies.parse(json.loads(output))
    except (ValueError, LookupError, TypeError) as error:
        raise ToolError(f"{login.host}: cannot read the list of its copies: {error}") from None


def stop(login: Login, report: Report) -> None:
    """Stop the member."""
    login.run("systemctl stop etcd", report=report)


def set_aside(login: Login, report: Report) -> None:
    """Move the stopped member's data to a subdirectory."""
    login.run("etcdutl set-aside", report=report)


def check_recovery(login: Login, report: Report) -> None:
    """Fail if `recover` would fail. Changes nothing."""
    login.run(f"{_RECOVER} --dry-run", timeout_s=_LONG_TIMEOUT_S)


def recover(login: Login, report: Report) -> None:
    """Turn the stopped member into a new cluster, or complete an interrupted attempt."""
    output = login.run(f"systemctl stop etcd; {_RECOVER}", timeout_s=_LONG_TIMEOUT_S)
    for line in output.splitlines():  # The rest describes the steps by hand.
        if line.startswith(("Recovered ", "The original data ", "Completed ")):
            report(line)


def verify(backup: Backup, key_file: str, login: Login, report: Report) -> None:
    """Fail unless the backup can be restored. Changes nothing."""
    words = ["petcd", "backup", "verify", *_selection(backup), f"--key-file={key_file}"]
    login.run(shlex.join(words), report=report, timeout_s=_LONG_TIMEOUT_S)


def restore(backup: Backup, login: Login, report: Report) -> None:
    """Create the stopped member's data from the backup."""

    def report_progress(line: str) -> None:
        if not line.startswith("Next, "):
            report(line)

    words = ["petcd", "backup", "restore", *_selection(backup)]
    login.run(shlex.join(words), report=report_progress, timeout_s=_LONG_TIMEOUT_S)


def start(login: Login, report: Report) -> None:
    """Start the member, and wait until it serves clients."""
    login.run("systemctl reset-failed etcd || true; systemctl start --no-block etcd")
    report("waiting for the member to serve clients")
    remote.await_start(login)


def _selection(backup: Backup) -> list[str]:
    words = [f"--timeline={backup.timeline}"]
    return [backup.directory, *words] if backup.directory else words
