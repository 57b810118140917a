"""Every warning and error that a member can log is a condition, or is declared to be none."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from petcd.doctor.texts import FINDINGS
from petcd.server.observability.conditions import CONDITIONS, QUIET, Conditions, end_condition
from petcd.server.observability.log import Logger

SOURCE = Path(__file__).parents[2] / "src/petcd"
SCANNED = (
    *("server/**/*.py", "api/interceptors/*.py", "transport/rejections.py"),
    *("cli/etcd_member.py", "cli/serving.py", "storage/backup/shortage.py"),
)
# The files in which a message is a variable, with the functions that are called with the text.
INDIRECT = {
    "cli/etcd_member.py": (),
    "server/backup/service.py": ("_report", "_count_failure"),
    "server/backup/stream.py": ("_fail", "failed"),
    "server/cycle/slow_requests.py": (),
    "server/health/disks.py": (),
    "server/membership/cluster_version.py": ("_report_once",),
    "server/observability/cluster_events.py": (),
    "server/observability/rejected_callers.py": ("_note",),
    "server/process/needed_files.py": (),
    "server/peers/rafthttp/prober.py": ("_report",),
    "server/retention.py": (),
}
HOW = """
Add each message to src/petcd/server/observability/conditions.py:
  to CONDITIONS if an operator should act on it, so that petcd doctor reports it (and add a new
    code to docs/operating/doctor.md), or
  to QUIET if nothing needs doing, or if another finding shows the problem.
"""
DECLARED = [*CONDITIONS, *(message for group in QUIET.values() for message in group)]


@cache
def messages() -> list[tuple[str, int, str | None]]:
    """Return the file, the line and the text of each warning. A variable text is None."""
    paths = (path for pattern in SCANNED for path in SOURCE.glob(pattern))
    return [each for path in paths for each in _messages_in(path)]


def _messages_in(path: Path) -> Iterator[tuple[str, int, str | None]]:
    file, source = str(path.relative_to(SOURCE)), path.read_text()
    if "warn(" not in source and ".error(" not in source:
        return
    nodes = list(ast.walk(ast.parse(source)))
    constants = {
        ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target): node.value
        for node in nodes
        if isinstance(node, ast.Assign | ast.AnnAssign) and isinstance(node.value, ast.Constant)
    }
    for call in (node for node in nodes if isinstance(node, ast.Call) and node.args):
        name = getattr(call.func, "attr", None) or getattr(call.func, "id", "")
        names_row = any(each.arg == "condition" for each in call.keywords)
        if name in ("warn", "_warn", "error", *INDIRECT.get(file, ())) and not names_row:
            text = constants.get(ast.unparse(call.args[0]), call.args[0])
            yield file, call.lineno, text.value if isinstance(text, ast.Constant) else None


def test_every_warning_is_a_condition_or_quiet() -> None:
    new = [
        f"{file}:{line}: {text}" for file, line, text in messages() if text not in (None, *DECLARED)
    ]
    assert not new, "\n".join(["these warnings are not declared:", *new, HOW])


def test_a_variable_message_names_its_row() -> None:
    new = [f"{f}:{line}" for f, line, text in messages() if text is None and f not in INDIRECT]
    assert not new, f'{new}: log a constant, or pass condition="ROW OF CONDITIONS" or None'


def test_every_declared_message_is_logged_and_declared_once() -> None:
    unseen = {*DECLARED, *(each.until for each in CONDITIONS.values())} - {
        "",
        *(m[2] for m in messages()),
    }
    sources = [path.read_text() for path in SOURCE.rglob("*.py") if path.name != "conditions.py"]
    assert not [text for text in unseen if not any(text in source for source in sources)]
    assert len(DECLARED) == len(set(DECLARED))


def test_a_quiet_message_names_only_findings_that_exist() -> None:
    codes = {word for reason in QUIET for word in reason.split() if "_" in word}
    assert codes <= {*FINDINGS, *(each.code for each in CONDITIONS.values())}


def test_a_condition_counts_from_its_repetition_until_it_stops_recurring() -> None:
    now_s = 0.0
    conditions = Conditions(lambda: now_s)
    for now_s, peers in (0, []), (4, [0xA]), (100, []), (104, [0xA]):  # noqa: B007
        conditions.observe("prober found high clock drift", {"remote_peer_id": "a"})
        assert [each.peer for each in conditions.active()] == peers
    conditions.observe("prober detected unhealthy status", {"remote_peer_id": "b"})
    assert conditions.active()
    now_s = 200
    assert not conditions.active()


def test_the_streams_that_one_outage_breaks_count_once() -> None:
    now_s = 0.0
    conditions = Conditions(lambda: now_s)
    for now_s in 0, 0, 1, 1, 10, 10, 11, 20, 30:
        conditions.observe(
            "lost TCP streaming connection with remote peer", {"remote_peer_id": "a"}
        )
        assert bool(conditions.active()) == (now_s == 30)


def test_a_condition_ignores_the_log_level_and_shows_only_its_declared_fields() -> None:
    log = Logger(level="fatal", style="json", outputs=())
    log.error("cannot write the audit log", error="https://ann:secret@host", user="secret")
    log.warn("the backup hook command failed", error="secret")
    assert len(log.conditions.active()) == 2 and "secret" not in repr(log.conditions.active())
    end_condition(log, "cannot write the audit log")
    assert [each.code for each in log.conditions.active()] == ["backup_hook_failing"]
