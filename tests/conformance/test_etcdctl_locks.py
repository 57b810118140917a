"""`etcdctl lock` and `elect`, ours and the real ones, and the Lock service exclude each other."""

import contextlib
import signal
import subprocess
import time
from collections.abc import Iterator

import pytest

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.endpoint import parse_endpoint
from petcd.wire.kv import RangeRequest, RangeResponse
from petcd.wire.lock import LockRequest, LockResponse, UnlockRequest
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import StartServer, program

pytestmark = pytest.mark.real_etcd


class Players:
    """Programs at one server."""

    def __init__(self, server: Server) -> None:
        self._endpoint = f"127.0.0.1:{server.port}"
        self._started: list[subprocess.Popen[str]] = []

    def start(self, ctl: str, *words: str) -> subprocess.Popen[str]:
        command = [*program(ctl), "--endpoints", self._endpoint, *words]
        player = subprocess.Popen(
            command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        )
        self._started.append(player)
        return player

    def channel(self) -> Channel:
        return Channel(endpoints=[parse_endpoint(self._endpoint)])

    def queue(self, count: int, ctl: str, *words: str) -> subprocess.Popen[str]:
        """Start a waiter, and wait until it is the last of `count` in the queue."""
        player = self.start(ctl, *words)
        request = RangeRequest(key=b"name/", range_end=b"name0", count_only=True).encode()
        with contextlib.closing(self.channel()) as channel:
            while RangeResponse.decode(channel.unary(methods.RANGE, request, 20.0)).count < count:
                time.sleep(0.05)
        return player

    def close(self) -> None:
        for player in self._started:
            player.kill()
            player.communicate()


@pytest.fixture(params=["etcd", "petcd"])
def players(request, start_server: StartServer) -> Iterator[Players]:
    with contextlib.closing(Players(start_server(request.param))) as players:
        yield players


def end(player: subprocess.Popen[str], number: int = signal.SIGINT) -> tuple[int, str]:
    """Exit code and stderr after a signal."""
    player.send_signal(number)
    _, complaint = player.communicate(timeout=20)
    return player.returncode, complaint


@pytest.mark.parametrize("command", ["lock", "elect"])
def test_both_etcdctl_implementations_acquire_in_queue_order(
    players: Players, command: str
) -> None:
    line = ("lock", "name") if command == "lock" else ("elect", "name", "me")
    turns = []
    for place, ctl in enumerate(("etcd", "petcd", "etcd", "petcd"), 1):
        turns.append(players.queue(place, ctl, *line))
    for number, player in enumerate(turns):
        assert player.stdout is not None
        assert player.stdout.readline().startswith("name/")
        assert all(later.poll() is None for later in turns[number:])
        assert end(player, signal.SIGTERM if number % 2 else signal.SIGINT) == (0, "")


def test_an_interrupted_waiter_leaves_the_queue(players: Players) -> None:
    holder = players.start("etcd", "lock", "name")
    assert holder.stdout is not None and holder.stdout.readline()
    impatient = players.queue(2, "petcd", "lock", "name", "true")
    last = players.queue(3, "petcd", "lock", "name", "echo", "mine")
    assert end(impatient) == (1, "Error: context canceled\n")
    assert last.poll() is None
    assert end(holder) == (0, "")
    assert last.communicate(timeout=5) == ("mine\n", "")


def test_a_command_keeps_the_lock_until_it_ends(players: Players) -> None:
    """This holds despite signals. The next holder is a client of the Lock service."""
    script = "trap '' TERM; echo begun; sleep 2; exit 7"
    player = players.start("petcd", "lock", "name", "--ttl", "1", "--", "sh", "-c", script)
    assert player.stdout is not None and player.stdout.readline() == "begun\n"
    for _ in range(2):
        player.send_signal(signal.SIGTERM)
        time.sleep(0.1)
    channel = players.channel()
    with contextlib.closing(channel):
        request = LockRequest(name=b"name").encode()
        answer = LockResponse.decode(channel.unary(b"/v3lockpb.Lock/Lock", request, 20.0))
        assert player.wait(10) == 7
        waits = players.queue(2, "petcd", "lock", "name", "true")
        assert waits.poll() is None
        channel.unary(b"/v3lockpb.Lock/Unlock", UnlockRequest(key=answer.key).encode(), 20.0)
        assert waits.wait(10) == 0


def test_a_holder_exits_with_an_error_when_its_key_is_deleted(players: Players) -> None:
    for words, complaint in (
        (("lock", "name"), "Error: session expired\n"),
        (("elect", "name", "me"), "Error: elect: session expired\n"),
    ):
        player = players.start("petcd", *words)
        assert player.stdout is not None
        key = player.stdout.readline().strip()
        assert players.start("petcd", "del", key).wait(10) == 0
        assert player.communicate(timeout=10)[1] == complaint
        assert player.returncode == 1
