"""etcdctl in states that take some arranging: alarms, restarts under a watch, load."""

import asyncio
import contextlib
import os
import re
import signal
import subprocess
import threading
from collections.abc import Callable, Iterator

import pytest

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.wire.cluster import MemberListRequest, MemberListResponse
from petcd.wire.kv import PutRequest
from petcd.wire.maintenance import AlarmAction, AlarmRequest, AlarmType
from testkit.clusters import Cluster, fresh_members
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import Run, Seen, StartServer, Step, assert_same, program

pytestmark = pytest.mark.real_etcd
PERF_TIMEOUT_S = 150

STATUS_HIDDEN = (r"3\.5\.\d+, \d+(\.\d)? [kM]?B", r"\d+, \d+, (?=memberID)", r"\| +[^|]*B \|[^\n]*")
ALARMS = [
    Step("alarm list"),
    Step("alarm list -w json"),
    Step("alarm list -w fields"),
    Step("alarm list -w protobuf"),
    Step("endpoint status", hide=STATUS_HIDDEN),
    Step("endpoint health"),
    Step("endpoint health -w json"),
    Step("endpoint health -w fields"),
    Step("alarm disarm"),
    Step("alarm list"),
    Step("endpoint health"),
]


def raise_alarm(server: Server) -> None:
    channel = Channel(endpoints=[parse_endpoint(f"127.0.0.1:{server.port}")])
    body = channel.unary(methods.MEMBER_LIST, MemberListRequest().encode())
    member = MemberListResponse.decode(body).members[0].ID
    request = AlarmRequest(action=AlarmAction.ACTIVATE, memberID=member, alarm=AlarmType.CORRUPT)
    channel.unary(methods.ALARM, request.encode())
    channel.close()


def with_an_alarm(start_server: StartServer, ctl: str, server: str) -> list[Seen]:
    with contextlib.closing(start_server(server)) as started:
        run = Run(ctl, started)
        run.identities()
        raise_alarm(started)
        return run.play(ALARMS)


@pytest.fixture(scope="module")
def alarm_of_etcd(start_server: StartServer) -> list[Seen]:
    return with_an_alarm(start_server, "etcd", "etcd")


@pytest.mark.parametrize(
    ("ctl", "server"), [("petcd", "etcd"), ("etcd", "petcd"), ("petcd", "petcd")]
)
def test_an_alarm_is_shown_and_cleared_alike(
    start_server: StartServer, alarm_of_etcd: list[Seen], ctl: str, server: str
) -> None:
    assert_same(alarm_of_etcd, with_an_alarm(start_server, ctl, server))


# -- users ----------------------------------------------------------------------------------------


ACCESS = [
    Step("auth status"),
    Step("auth status -w json"),
    Step("auth status --user root:secret"),
    Step("auth status extra"),
]


def test_etcdctl_reports_disabled_authentication_as_on_etcd(start_server: StartServer) -> None:
    def told(server: str) -> list[Seen]:
        run = Run("etcd", start_server(server))
        run.identities()
        return run.play(ACCESS)

    assert_same(told("etcd"), told("petcd"))


# -- a watch resumes ------------------------------------------------------------------------------


class Watching:
    """An etcdctl watching at these servers; its lines can be waited for."""

    def __init__(self, servers: list[Server], *words: str, ctl: str = "petcd") -> None:
        env = {k: v for k, v in os.environ.items() if not k.startswith(("ETCDCTL_", "ETCD_"))}
        endpoints = ",".join(f"127.0.0.1:{server.port}" for server in servers)
        command = [*program(ctl), "--endpoints", endpoints, "watch", *words]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, env=env, text=True)

    def lines(self, count: int) -> list[str]:
        assert self.process.stdout is not None
        return [self.process.stdout.readline().rstrip("\n") for _ in range(count)]

    def end(self) -> int:
        self.process.send_signal(signal.SIGINT)
        assert self.process.stdout is not None
        with self.process.stdout:
            return self.process.wait(20)


@pytest.mark.parametrize(
    ("ctl", "kind"), [("petcd", "etcd"), ("petcd", "petcd"), ("etcd", "petcd")]
)
def test_a_watch_resumes_after_a_server_restart(
    start_server: StartServer, ctl: str, kind: str
) -> None:
    server = start_server(kind)
    run = Run("petcd", server)
    run.do(Step("put w 1"))
    watching = Watching([server], "w", "--rev", "1", ctl=ctl)
    assert watching.lines(3) == ["PUT", "w", "1"]
    server.stop()
    asyncio.run(server.start())
    run.do(Step("put w 2"))
    assert watching.lines(3) == ["PUT", "w", "2"]
    server.kill()
    asyncio.run(server.start())
    run.do(Step("del w"))
    assert watching.lines(3) == ["DELETE", "w", ""]
    assert watching.end() == -signal.SIGINT


def test_a_rolling_restart_is_not_noticed_by_watches_and_writers() -> None:
    """No watch closes and no write fails while each member restarts in turn."""
    members = fresh_members(["petcd"] * 3)
    with contextlib.ExitStack() as stack:
        for member in members:
            stack.callback(member.close)
        asyncio.run(Cluster(members).start())
        watching = [
            Watching(members, "--prefix", "w", "--rev", "1", ctl=ctl) for ctl in ("etcd", "petcd")
        ]
        for one in watching:
            stack.callback(one.process.communicate, timeout=20)
            stack.callback(one.process.terminate)
        channel = Channel(
            endpoints=[parse_endpoint(f"127.0.0.1:{member.port}") for member in members]
        )
        stack.callback(channel.close)
        for member in members:
            for state in ("runs", "is down"):
                put = PutRequest(key=b"w", value=f"{member.name} {state}".encode())
                channel.unary(methods.PUT, put.encode())
                wanted = ["PUT", "w", f"{member.name} {state}"]
                assert [one.lines(3) for one in watching] == [wanted] * 2
                member.stop()
            asyncio.run(member.start())


# -- check perf -----------------------------------------------------------------------------------


@pytest.fixture
def side_by_side() -> Iterator[Callable[[list[Callable[[], Seen]]], list[Seen]]]:
    """Runs things at the same time, for each takes a minute and little else."""
    threads: list[threading.Thread] = []

    def run(works: list[Callable[[], Seen]]) -> list[Seen]:
        results: list[Seen | None] = [None] * len(works)

        def one(number: int) -> None:
            results[number] = works[number]()

        threads.extend(threading.Thread(target=one, args=(n,)) for n in range(len(works)))
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join(150)
        return [result for result in results if result is not None]

    yield run
    with contextlib.suppress(RuntimeError):
        for thread in threads:
            thread.join(1)


# How each verdict is worded when the machine is too slow for it at this moment.
SLOW = {
    "FAIL: Throughput too low:": "PASS: Throughput is",
    "Slowest request took too long:": "PASS: Slowest request took",
    "Stddev too high:": "PASS: Stddev is",
}


def verdict_of(text: str) -> list[str]:
    """The output without the progress bar, which etcdctl keeps drawing between the lines.

    All speed verdicts are normalized to a pass, because they depend on the machine's load.
    """
    text = re.sub(r"\r? \d+ / 60 +\d+\.\d+%( \w+)?", "\n", text)
    for slow, well in SLOW.items():
        text = text.replace(slow, well)
    text = re.sub(r"revision \d+|is \d+ writes", "N", text)
    lines = [line for line in text.splitlines() if line.strip()]
    assert lines[-1] in ("PASS", "FAIL"), text
    return lines[:-1]


@pytest.mark.slow
@pytest.mark.timeout(200)
def test_check_perf_prints_the_same_report_in_both_implementations(
    start_server: StartServer, side_by_side
) -> None:
    step = Step("check perf --auto-compact --auto-defrag --prefix /p/", hide=(r"\d\.\d{6}s",))
    runs = [
        Run(ctl, start_server(server)) for ctl, server in (("etcd", "etcd"), ("petcd", "petcd"))
    ]
    seen = side_by_side([lambda run=run: run.do(step, PERF_TIMEOUT_S) for run in runs])
    texts = [verdict_of(one.out) for one in seen]
    for one in seen:
        assert one.code == int(one.out.rstrip().endswith("FAIL")), one
    assert texts[0] == texts[1]
