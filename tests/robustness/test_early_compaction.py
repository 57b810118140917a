"""Real members compact early, but only the history that their backups have stored."""

import asyncio
import io
import re
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack, suppress
from functools import partial

import pytest

import petcd
from petcd.cli import etcdctl, petcd_runner
from petcd.cli.ctl.console import Console
from petcd.client import methods
from petcd.errors import ClientError, ResourceExhausted
from petcd.server import retention
from petcd.wire.member_report import REPORT_PATH, MemberReport
from petcd.wire.retention import BACKUP_HEADER
from testkit.clusters import Cluster
from testkit.member import Member
from testkit.polling import wait_until

pytestmark = pytest.mark.timeout(240)

FLAGS = (
    "--quota-backend-bytes=4000000",
    "--unsafe-no-fsync",
    "--bcrypt-cost=4",
    "--log-level=info",
)
VALUE = "x" * 100_000
WAIT_S = 60.0
eventually = partial(wait_until, timeout_s=WAIT_S, interval_s=0.2)


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def start(stack, *members):
    """Start a cluster, and return a client of its first member."""
    cluster = Cluster(list(members))
    stack.callback(cluster.close)
    asyncio.run(cluster.start())
    return stack.enter_context(petcd.Client(f"127.0.0.1:{members[0].port}", timeout=WAIT_S))


def report(member):
    with urllib.request.urlopen(member.peer_url + REPORT_PATH, b"", WAIT_S) as response:
        return MemberReport.decode(response.read())


def log_of(member):
    return (member.folder / "log").read_text()


def held(member):
    return [hold.revision for hold in report(member).holds]


def store(client, reader):
    """Write a quarter of the quota, and return its revision once the backup has stored it."""
    revision = [client.put("key", VALUE) for _ in range(10)][-1].revision
    eventually(lambda: held(reader) == [revision])
    return revision


def accepts_writes(client, value=""):
    with suppress(ResourceExhausted):
        return client.put("key", value).revision > 0
    return False


def fill_and_age(client, member, members):
    """Raise the NOSPACE alarm, and let all history pass the floor."""
    while accepts_writes(client, VALUE):
        pass
    eventually(lambda: (ages := report(member).ages_ms) and ages[-1] > 2000)
    assert report(member).compact_revision == 0
    for each in members:
        each.set_faults(aged_s=400, clock_s=-86_400)


def assert_compaction_stops_at(member, revision):
    eventually(lambda: report(member).compact_revision)
    aged_ms = report(member).ages_ms[-1]
    eventually(lambda: report(member).ages_ms[-1] > aged_ms + 3000)
    assert report(member).compact_revision == revision


def test_a_followers_backup_has_no_gap_after_its_directory_was_unavailable(stack, tmp_path):
    directory = tmp_path / "backup"
    first = Member("petcd", *FLAGS, "--leader-priority=5", name="m1")
    writer = Member("petcd", *FLAGS, "--leader-priority=0", f"--backup-dir={directory}", name="m2")
    client = start(stack, first, writer)
    stored = store(client, writer)
    directory.rename(tmp_path / "away")
    directory.touch()
    eventually(lambda: "cannot write to the backup directory" in log_of(writer))
    fill_and_age(client, first, [first, writer])
    assert_compaction_stops_at(first, stored)
    directory.unlink()
    (tmp_path / "away").rename(directory)
    eventually(lambda: "continued the backup from the store's history" in log_of(writer))
    eventually(lambda: accepts_writes(client))
    assert "has a gap" not in log_of(writer)
    assert retention.EARLY in log_of(first) + log_of(writer)


def test_a_paused_backup_command_has_no_gap(stack, tmp_path):
    member = Member("petcd", *FLAGS)
    client = start(stack, member)
    words = ["backup", "run", f"--endpoints=127.0.0.1:{member.port}", str(tmp_path / "backup")]
    output = stack.enter_context((tmp_path / "log").open("w"))
    agent = subprocess.Popen([sys.executable, "-m", "petcd", *words], stdout=output, stderr=output)
    stack.callback(agent.wait)
    stack.callback(agent.kill)
    stored = store(client, member)
    agent.send_signal(signal.SIGSTOP)
    fill_and_age(client, member, [member])
    assert_compaction_stops_at(member, stored)
    agent.send_signal(signal.SIGCONT)
    eventually(lambda: held(member) == [max(report(member).revisions)])
    assert agent.poll() is None and "gap" not in (tmp_path / "log").read_text()


def accepts_v2_set(member):
    url, body = f"http://127.0.0.1:{member.port}/v2/keys/beat", f"value={VALUE}".encode()
    try:
        urllib.request.urlopen(
            urllib.request.Request(url, body, method="PUT"), None, WAIT_S
        ).close()
    except urllib.error.HTTPError as error:
        error.close()
        return False
    return True


def test_a_migrated_cluster_that_uncounted_v2_sets_have_filled_accepts_writes_again(stack):
    member = Member("etcd", *FLAGS)
    start(stack, member)

    def restart(*flags):
        member.stop()
        member.kind, member.flags = "petcd", (*FLAGS, *flags)
        asyncio.run(member.start())

    restart("--take-over", "--auto-compaction-retention=0")
    while accepts_v2_set(member):
        pass
    restart()
    eventually(lambda: accepts_v2_set(member))
    assert retention.EARLY in log_of(member)


def test_doctor_reports_the_time_until_a_set_retention_fills_the_quota(stack):
    member = Member("petcd", *FLAGS, "--auto-compaction-retention=12h")
    client, output = start(stack, member), io.BytesIO()
    for _ in range(34):
        client.put("key", VALUE)
    words = ["doctor", f"--endpoints=127.0.0.1:{member.port}"]
    petcd_runner.run(words, {}, console := Console(output, output, output))
    console.flush()
    assert re.search(rb"time\s+until\s+full:\s+\d", output.getvalue()), output.getvalue()
    wait_until(lambda: retention.WARNING in log_of(member))


def test_only_root_can_hold_history(stack):
    member = Member("petcd", *FLAGS)
    url = f"127.0.0.1:{member.port}"
    start(stack, member)
    for line in ("user add root:secret", "user add reader:secret", "auth enable"):
        output = io.BytesIO()
        etcdctl.run([*line.split(), f"--endpoints={url}"], {}, Console(output, output, output))
    root = stack.enter_context(petcd.Client(url, user="root", password="secret", timeout=WAIT_S))
    other = stack.enter_context(petcd.Client(url, user="reader", password="secret", timeout=WAIT_S))
    for client, text in ((other, b"a 1"), (root, b"b -1"), (root, b"c"), (root, b"d 2")):
        with suppress(ClientError):
            client._calls.channel.unary(methods.STATUS, b"", WAIT_S, ((BACKUP_HEADER, text),))
    assert held(member) == [2]
