"""Runs the commands of the runbook for a wrong delete, and compares the output with the page."""

from pathlib import Path

from tests.conformance.test_runbooks import local_cluster, runbook


def test_a_wrong_delete_is_undone(tmp_path: Path) -> None:
    with local_cluster(tmp_path) as shell:
        shell.check(runbook("undo.md", "Undo from a backup"))
        shell.check(runbook("undo.md", "Undo from the key history"))
        assert shell.run("etcdctl --endpoints $ENDPOINTS get greeting") == (0, "greeting\nhello\n")
