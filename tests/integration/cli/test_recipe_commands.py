"""`petcd queue` and `petcd topic` against a server."""

import io
import json
import os
import re
import select
import shlex
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from types import SimpleNamespace

import pytest
from prometheus_client.parser import text_string_to_metric_families

import petcd
from petcd.cli.ctl.console import Console
from petcd.cli.ctl.session import Session
from petcd.cli.framework.flags import FlagSet
from petcd.cli.petcd_runner import run
from petcd.cli.recipes import outages
from petcd.cli.recipes.worker import FLAGS, work
from testkit.polling import wait_until

Run = Callable[..., tuple[int, str, str]]


@pytest.fixture
def command(petcd_server: petcd.Server) -> Run:
    """`command("queue", "list", "mails")`: exit code, stdout, stderr."""

    def call(*words: str, stdin: bytes = b"") -> tuple[int, str, str]:
        out, err = io.BytesIO(), io.BytesIO()
        env = {"ETCDCTL_ENDPOINTS": petcd_server.endpoint}
        code = run(words, env, Console(io.BytesIO(stdin), out, err))
        return code, out.getvalue().decode(), err.getvalue().decode()

    return call


def test_jobs_are_pushed_listed_and_pulled_by_priority(command: Run) -> None:
    assert command("queue", "push", "mails", stdin=b"to ann\n\nto bob\r\n")[0] == 0
    assert command("queue", "push", "--priority=1", "mails", "to eve")[0] == 0
    listed = "1   waiting to eve\n5   waiting to ann\n5   waiting to bob\n"
    assert command("queue", "list", "mails") == (0, listed, "")
    assert command("queue", "pull", "mails") == (0, "to eve\n", "")
    words = ("queue", "pull", "--wait=1ms", "mails")
    assert command(*words, "--each") == (0, "to ann\nto bob\n", "")
    assert command(*words) == (1, "", "Error: timed out waiting for a job\n")


def test_a_job_is_done_when_its_command_succeeds(command: Run, tmp_path) -> None:
    done = tmp_path / "done"
    command("queue", "push", "mails", "to ann")
    code, _, err = command("queue", "pull", "mails", "--", "sh", "-c", "exit 7")
    assert (code, err) == (7, "Error: exit status 7\n")
    script = f'echo "$(cat) $PETCD_ATTEMPT" > {done}'
    assert command("queue", "pull", "mails", "--", "sh", "-c", script) == (0, "", "")
    assert done.read_text() == "to ann 2\n"
    assert command("queue", "list", "mails") == (0, "", "")


def test_a_job_that_fails_too_often_is_dead_until_it_is_revived(command: Run) -> None:
    command("queue", "push", "mails", "to ann")
    words = ("queue", "pull", "--each", "--attempts=2", "--wait=1ms", "mails", "--", "false")
    code, _, err = command(*words)
    assert (code, err) == (0, "exit status 1; the job can be redelivered\n" * 2)
    assert command("queue", "list", "mails")[1] == "5   dead    to ann\n"
    assert command("queue", "revive", "mails")[1] == "1\n"
    assert command("queue", "list", "mails")[1] == "5   waiting to ann\n"


def test_jobs_are_delayed_counted_and_purged(command: Run) -> None:
    command("queue", "push", "--delay=1h", "mails", "a")
    command("queue", "push", "mails", "b", "c")
    command("queue", "pull", "--attempts=1", "mails", "--", "false")
    listed = "5   waiting c\n5   delayed a\n5   dead    b\texit status 1\n"
    assert command("queue", "list", "--errors", "mails") == (0, listed, "")
    assert '"last_error":"exit status 1"' in command("queue", "list", "-w=json", "mails")[1]
    assert command("queue", "purge", "mails", "c")[0] == 128
    assert "cannot purge" in command("queue", "purge", "--states=running", "mails")[2]
    assert (
        command("queue", "status", "mails")[1] == "mails: waiting 1, delayed 1, running 0, dead 1\n"
    )
    assert command("queue", "purge", "mails")[1] == "2\n"
    assert command("queue", "purge", "--states=dead", "mails")[1] == "1\n"


def test_one_job_is_found_cancelled_and_revived_by_its_id(command: Run) -> None:
    first, second = command("queue", "push", "mails", "a", "b")[1].split()
    for _ in range(2):
        assert command("queue", "push", "--id=to eve", "mails", "c") == (0, "to eve\n", "")
    assert command("queue", "push", "--id=x", "mails", "d", "e")[0] == 128
    assert command("queue", "push", "--id=", "mails", "d")[0] != 0
    line = "id=to eve\tpriority=5\tstate=waiting\tattempts=0\tvalue=c\n"
    assert command("queue", "get", "mails", "to eve") == (0, line, "")
    for _ in range(2):
        command("queue", "pull", "--attempts=1", "mails", "--", "false")
    assert command("queue", "revive", "mails", second) == (0, "1\n", "")
    assert "it is waiting, not dead" in command("queue", "revive", "mails", second)[2]
    assert command("queue", "cancel", "mails", "to eve") == (0, "", "")
    for verb in ("get", "cancel", "revive"):
        code, _, err = command("queue", verb, "mails", "to eve")
        assert code == 1 and "has no job 'to eve'" in err
    jobs = map(json.loads, command("queue", "list", "-w=json", "mails")[1].splitlines())
    listed = [(job["id"], job["state"], job["attempts"]) for job in jobs]
    assert listed == [(second, "waiting", 0), (first, "dead", 1)]


def test_a_running_job_shows_its_worker_and_cannot_be_cancelled(command: Run, petcd_client) -> None:
    command("queue", "push", "--id=x", "mails", "a")
    with petcd_client.queue("mails") as queue, queue.pull(0):
        job = json.loads(command("queue", "get", "-w=json", "mails", "x")[1])
        assert (job["host"], job["pid"], job["attempts"]) == (socket.gethostname(), os.getpid(), 1)
        assert abs(datetime.fromisoformat(job["started"]).timestamp() - time.time()) < 60
        assert f"pid={os.getpid()}\tstarted=" in command("queue", "list", "--long", "mails")[1]
        assert "because it is running" in command("queue", "cancel", "mails", "x")[2]


def test_all_queues_are_listed_with_the_age_of_their_oldest_job(command: Run, petcd_server) -> None:
    assert command("queue", "status") == (0, "", "")
    command("queue", "push", 'say "hi"', "a")
    petcd_server.clock.advance(3600)
    command("queue", "push", 'say "hi"', "b")
    command("queue", "push", "--delay=1h", "later", "c")
    later, waiting = command("queue", "status")[1].splitlines()
    assert later == "later: waiting 0, delayed 1, running 0, dead 0"
    assert re.fullmatch(r'say "hi": waiting 2, .*, oldest 36\d\ds', waiting)
    families = text_string_to_metric_families(command("queue", "status", "-w=prometheus")[1])
    values = {(x.name, *x.labels.values()): x.value for each in families for x in each.samples}
    assert values["petcd_queue_jobs", 'say "hi"', "waiting"] == 2
    assert values["petcd_queue_oldest_job_age_seconds", 'say "hi"'] // 100 == 36
    assert values["petcd_queue_oldest_job_age_seconds", "later"] == 0
    assert "must be table, json or prometheus" in command("queue", "status", "-w=xml")[2]


def test_the_lag_and_the_skipped_messages_of_a_group_are_shown(command: Run) -> None:
    position = command("topic", "publish", "t", "read")[1].strip()
    command("topic", "pull", "--after=0", "t", "g")
    command("topic", "publish", "--max-messages=2", "t", *"abcde")
    line = "g: waiting 2, delayed 0, running 0, dead 0, lag 2, skipped 3\n"
    assert command("topic", "status", "t") == (0, line, "")
    assert command("queue", "status", "t/groups/g")[1] == f"t/groups/{line}"
    metric = 'petcd_queue_skipped_messages_total{queue="t/groups/g"} 3\n'
    assert metric in command("topic", "status", "-w=prometheus", "t")[1]
    assert "no consumer group 'h'" in command("topic", "status", "t", "h")[2]
    words = ("topic", "subscribe", f"--after={position}", "--count=1", "-w=json", "t")
    assert '"skipped":3' in command(*words)[1]


def test_an_outage_and_its_end_are_reported_once(monkeypatch) -> None:
    monkeypatch.setattr(outages, "POLL_S", 0.001)
    err = io.BytesIO()
    flags = FlagSet(FLAGS)
    flags.parse(["q"])
    session = Session(flags, (), {}, Console(io.BytesIO(), io.BytesIO(), err))
    recipe = SimpleNamespace(state="recovering", error=OSError("down"))
    with outages.reporting_outages(session, recipe):
        wait_until(err.getvalue)
        recipe.error, recipe.state = None, "running"
        wait_until(lambda: b"again" in err.getvalue())
    assert err.getvalue() == b"cannot read 'q', retrying: down\nreading 'q' again\n"


class LateQueue:
    """Has one job, which is lost while it is worked on."""

    value, error = b"to ann", None

    def __init__(self) -> None:
        self.jobs = [self]

    def pull(self, timeout: float | None) -> LateQueue | None:
        return self.jobs.pop() if self.jobs else None

    def done(self) -> bool:
        return False


def test_a_job_that_was_done_too_late_is_reported() -> None:
    flags = FlagSet(FLAGS)
    flags.parse(["--each"])
    out, err = io.BytesIO(), io.BytesIO()
    work(Session(flags, (), {}, Console(io.BytesIO(), out, err)), LateQueue(), [])
    assert out.getvalue() == b"to ann\n"
    assert err.getvalue() == (
        b"the job finished after this worker's claim on it had expired; "
        b"the job can be redelivered\n"
    )


@pytest.mark.parametrize("is_taken", [True, False])
def test_a_command_outlives_its_claim_until_another_worker_has_the_job(
    command: Run, petcd_server, petcd_client, tmp_path, is_taken
) -> None:
    queue, started, value = petcd_client.queue("mails"), tmp_path / "started", "x" * 200_000
    queue.push(value)
    script = f"touch {started}; sleep {60 if is_taken else 2.5}; test $(wc -c) = {len(value)}"

    def end_claim() -> None:
        wait_until(started.exists)
        petcd_server.clock.advance(3)
        assert not is_taken or queue.pull(30).attempts == 2

    with ThreadPoolExecutor() as pool:
        ending = pool.submit(end_claim)
        result = command("queue", "pull", "--ttl=2s", "mails", "--", "sh", "-c", script)
        ending.result()
    assert (result[0], "the command was terminated" in result[2]) == (is_taken, is_taken)


def test_no_job_is_taken_for_a_command_that_does_not_exist(command: Run, petcd_server) -> None:
    command("queue", "push", "mails", "to ann")
    code, _, err = command("queue", "pull", "--each", "mails", "--", "no-such-program")
    assert (code, err) == (128, "Error: no-such-program: command not found\n")
    with petcd.Client(petcd_server.endpoint) as client:
        assert client.range(prefix="mails/jobs/")[0].version == 1


def test_a_push_to_a_full_queue_reports_how_many_jobs_were_accepted(command: Run) -> None:
    code, _, err = command("queue", "push", "--max-jobs=2", "mails", "a", "b", "c")
    assert code == 1
    assert "the queue is full" in err
    assert err.endswith("; 2 earlier job(s) were pushed\n")


def test_subscribers_receive_messages_from_a_given_position(command: Run) -> None:
    positions = command("topic", "publish", "prices", "apples 3", "apples 4")[1].split()
    _, out, _ = command("topic", "subscribe", "--after=0", "--count=2", "--positions", "prices")
    assert out == f"{positions[0]} apples 3\n{positions[1]} apples 4\n"
    words = ("topic", "subscribe", f"--after={positions[0]}", "--count=1", "prices")
    assert command(*words) == (0, "apples 4\n", "")


def test_messages_are_deleted_only_above_a_limit_that_was_given(
    command: Run, petcd_server: petcd.Server
) -> None:
    command("topic", "publish", "prices", "1", "2")
    command("topic", "publish", "--max-messages=0", "prices", "3")
    with petcd.Client(petcd_server.endpoint) as client:
        assert client.range(prefix="prices/messages/", count_only=True).count == 3
        command("topic", "publish", "--max-messages=1", "prices", "4")
        assert [message.value for message in client.range(prefix="prices/messages/")] == ["4"]


def test_a_full_topic_names_the_command_that_deletes_its_group(command: Run) -> None:
    command("topic", "pull", "--wait=1ms", "prices", "old billing")
    code, out, err = command("topic", "publish", "--capacity=2", "prices", *"abcde")
    assert (code, len(out.split())) == (1, 3)
    deleting = shlex.split(err.partition("with: petcd ")[2].partition(" (")[0])
    assert deleting == ["topic", "delete-group", "prices", "old billing"]
    assert command(*deleting) == (0, "", "")
    assert command(*deleting)[0] == 1 and command("topic", "status", "prices") == (0, "", "")
    assert command("topic", "publish", "--capacity=2", "prices", "f")[0] == 0


def test_members_of_a_group_share_messages(command: Run) -> None:
    command("topic", "publish", "prices", "apples 3", "apples 4")
    assert command("topic", "pull", "--after=0", "prices", "billing")[1] == "apples 3\n"
    assert command("topic", "pull", "prices", "billing", "--", "grep", "-q", "apples 4")[0] == 0


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (("queue", "push"), "the name of the queue is missing"),
        (("queue", "push", "--max-age=1ms", "mails", "a"), "--max-age must be at least 1s"),
        (("queue", "pull", "--ttl=0s", "mails"), "--ttl must be at least 1s"),
        (("queue", "pull", "--attempts=0", "mails"), "--attempts must be at least 1"),
        (("topic", "pull", "prices"), "the name of the consumer group is missing"),
    ],
)
def test_invalid_arguments_give_a_one_line_error(
    command: Run, words: tuple[str, ...], complaint: str
) -> None:
    assert command(*words) == (128, "", f"Error: {complaint}\n")


def test_tls_flags_do_not_prevent_a_plaintext_connection(petcd_server: petcd.Server) -> None:
    env = {"ETCDCTL_ENDPOINTS": petcd_server.endpoint.removeprefix("http://")}
    words = ("--insecure-skip-tls-verify", "queue", "list", "mails")
    assert run(words, env, Console(io.BytesIO(), io.BytesIO(), io.BytesIO())) == 0


def test_an_unreachable_cluster_is_reported_within_the_timeout() -> None:
    err = io.BytesIO()
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))  # and does not listen
        words = (f"--endpoints=127.0.0.1:{deaf.getsockname()[1]}", "--command-timeout=200ms")
        code = run([*words, "queue", "pull", "mails"], {}, Console(io.BytesIO(), io.BytesIO(), err))
    assert code == 2
    assert err.getvalue().startswith(b"Error: ")
    assert err.getvalue().count(b"\n") == 1


@pytest.mark.parametrize("program", [(), ("--", "awk", "1")])
@pytest.mark.parametrize("words", [("queue", "pull", "q"), ("topic", "pull", "q", "g")])
@pytest.mark.skipif(sys.platform != "linux", reason="needs the number of bytes in a pipe")
def test_only_a_job_that_was_read_from_the_pipe_is_acknowledged(
    command: Run, petcd_server, words: tuple[str, ...], program: tuple[str, ...]
) -> None:
    name = "q" if words[0] == "queue" else "q/groups/g"
    command(*words, "--wait=1ms")
    command(words[0], "push" if words[0] == "queue" else "publish", "q", *"abcde")
    flags = [f"--endpoints={petcd_server.endpoint}", "--each", "--attempts=1"]
    pulling = [sys.executable, "-m", "petcd.cli.petcd", *words, *flags, *program]
    with subprocess.Popen(pulling, stdout=subprocess.PIPE, bufsize=0) as worker:
        assert worker.stdout.readline() == b"a\n"
        assert select.select([worker.stdout], [], [], 60)[0]  # The next job is in the pipe.
        worker.stdout.close()
    assert worker.returncode == -signal.SIGPIPE
    rest = command(*words, "--each", "--attempts=1", "--wait=1ms")[1]
    assert rest.split() == list("bcde") and "dead 0" in command("queue", "status", name)[1]


def test_a_draining_worker_finishes_its_job_on_sigterm(command: Run, petcd_server) -> None:
    command("queue", "push", "mails", "first", "second")
    words = ["queue", "pull", f"--endpoints={petcd_server.endpoint}", "--each", "--drain", "mails"]
    job = ["sh", "-c", "kill -TERM $PPID; sleep 0.1; cat"]
    assert (
        subprocess.check_output([sys.executable, "-m", "petcd.cli.petcd", *words, "--", *job])
        == b"first"
    )
    assert command("queue", "list", "mails")[1].split() == ["5", "waiting", "second"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_a_job_list_is_read_in_any_saved_form(command: Run, encoding: str, ending: str) -> None:
    jobs = f"ann{ending}{ending}zoë{ending}".encode(encoding)
    assert command("queue", "push", "mails", stdin=jobs)[0] == 0
    assert command("queue", "list", "mails")[1] == "5   waiting ann\n5   waiting zoë\n"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.parametrize(
    ("script", "log"),
    [
        ("sh child; true", ["child"]),
        ("env -i sh child & wait", ["child"]),
        ("(sh child &); sleep 20", ["child"]),
        (
            "trap 'sleep 0.3 && echo handler >> log; exit' TERM; sh child & wait",
            ["handler", "child"],
        ),
    ],
)
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_an_interrupted_worker_ends_its_commands_children_before_it_requeues_the_job(
    command: Run, petcd_server, tmp_path, script: str, log: list[str], number: int
) -> None:
    (tmp_path / "child").write_text(
        "trap 'sleep 0.3 && echo child >> log; exit' TERM; sleep 20 & touch log; wait"
    )
    command("queue", "push", "mails", "first")
    words = ["queue", "pull", f"--endpoints={petcd_server.endpoint}", "mails", "--", "sh", "-c"]
    with subprocess.Popen(
        [sys.executable, "-m", "petcd.cli.petcd", *words, script], cwd=tmp_path
    ) as worker:
        wait_until((tmp_path / "log").exists)
        worker.send_signal(number)
        wait_until(lambda: "waiting" in command("queue", "list", "mails")[1])
        assert (tmp_path / "log").read_text().split() == log


def test_a_group_that_does_not_exist_is_an_error_but_an_empty_queue_is_not(command: Run) -> None:
    assert command("queue", "status", "t/groups/typo")[0] == 0
    command("topic", "publish", "t", "a")
    command("topic", "pull", "--wait=1ms", "silent", "g")
    for topic in ("t", "silent"):
        error = f"Error: the topic {topic!r} has no consumer group 'typo'\n"
        for verb in ("status", "purge"):
            assert command("queue", verb, f"{topic}/groups/typo") == (1, "", error)
    command("queue", "push", "t/groups/plain", "a")
    assert "waiting 1" in command("queue", "status", "t/groups/plain")[1]


@pytest.mark.parametrize(("topic", "group"), [("t", "groups/x"), ("t/groups/a", "b")])
def test_a_name_with_several_groups_has_its_true_lag(command: Run, topic: str, group: str) -> None:
    command("topic", "pull", "--wait=1ms", topic, group)
    command("topic", "publish", topic, "a", "b")
    assert "waiting 2" in command("queue", "status", f"{topic}/groups/{group}")[1]


@pytest.mark.parametrize("words", [("queue", "push"), ("topic", "publish")])
def test_the_help_says_that_empty_lines_are_skipped(command: Run, words: tuple[str, str]) -> None:
    assert "Empty lines are skipped" in " ".join(command(*words, "--help")[1].split())
