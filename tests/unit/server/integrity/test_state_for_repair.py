"""Who gives its state to a member whose database is damaged, and to how many at a time."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from petcd.core.cluster import MemberInfo
from petcd.server.integrity.state_for_repair import StateForRepair
from petcd.transport.http import Header, HttpRequest

OF_MEMBER = {b"x-etcd-cluster-id": b"9", b"x-server-from": b"2", b"host": b"m1:2380"}


class Answer:
    """What the other member gets."""

    closed = False
    queued_bytes = 0
    on_close: Any = None
    on_drain: Any = None

    def __init__(self) -> None:
        self.status = 0
        self.body = b""
        self.has_ended = False

    def send(self, status: int, headers: list[Header], body: bytes) -> None:
        self.status, self.body = status, body

    def start(self, status: int, headers: list[Header]) -> None:
        self.status = status

    def write(self, data: bytes) -> None:
        self.body += data

    def end(self) -> None:
        self.has_ended = True


class Leader:
    """A member with a state of six bytes; `confirm` says that it leads."""

    def __init__(self, is_leader: bool = True) -> None:
        members = {number: MemberInfo(number, (f"http://m{number}:2380",)) for number in (1, 2)}
        membership = SimpleNamespace(cluster_id=9, get=members.get, local=members[1])
        self.member = SimpleNamespace(is_leader=is_leader, membership=membership)
        self.maintenance = self
        self.confirm: Any = None
        self.exported: Any = None
        self.given_back = 0
        self.requests = StateForRepair(cast(Any, self))

    def read(self, serve: Any, context: Any) -> None:
        self.confirm = lambda refusal=None: serve(context, refusal)

    def export(self, finish: Any, context: Any) -> None:
        self.exported = lambda: finish(context, SimpleNamespace(size_bytes=6, digest=b"!"))

    def read_export(self, export: Any, size: int, finish: Any, context: Any) -> None:
        finish(context, b"abcdef"[:size])

    def end_export(self, export: Any) -> None:
        self.given_back += 1

    def ask(self, headers: dict[bytes, bytes] = OF_MEMBER) -> Answer:
        answer = Answer()
        request = HttpRequest("GET", "/members/state", list(headers.items()), b"", "")
        self.requests.handle(request, cast(Any, answer))
        return answer


def test_only_a_confirmed_leader_gives_its_state() -> None:
    follower = Leader(is_leader=False).ask()
    assert (follower.status, follower.body) == (503, b"not the leader\n")
    leader = Leader()
    answer = leader.ask()
    assert answer.status == 0
    leader.confirm()
    assert (answer.status, answer.body) == (200, b"")  # a large state takes minutes to write
    leader.exported()
    assert (answer.body, answer.has_ended) == (b"abcdef!", True)
    assert leader.given_back == 1
    answer = leader.ask()
    leader.confirm(TimeoutError("no majority"))
    assert (answer.status, answer.body) == (503, b"no majority\n")


@pytest.mark.parametrize(
    "headers",
    [
        {},
        OF_MEMBER | {b"x-etcd-cluster-id": b"a"},
        OF_MEMBER | {b"x-server-from": b"3"},
        OF_MEMBER | {b"host": b"evil.example:2380"},
    ],
    ids=["anybody", "another cluster", "no member", "a name that leads here"],
)
def test_only_members_get_the_state(headers: dict[bytes, bytes]) -> None:
    answer = Leader().ask(headers)
    assert (answer.status, answer.body) == (403, b"only cluster members may fetch the state\n")


def test_one_member_is_repaired_at_a_time() -> None:
    leader = Leader()
    first = leader.ask()
    assert leader.ask().body == b"another member is being repaired\n"
    first.on_close()
    second = leader.ask()
    leader.confirm()
    assert second.status == 200
    second.on_close()
    assert leader.ask().status == 503  # the file for the second is still being made
    leader.exported()
    assert leader.given_back == 1 and leader.ask().status == 0
