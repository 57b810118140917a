"""What clients that wait for an event are sent."""

import json
from types import SimpleNamespace

import pytest

from petcd.api.v2.keys_request import KeysRequest
from petcd.api.v2.watching import QUEUED_BYTES_MAX, Watching
from petcd.core.auth.identity import NOBODY
from petcd.core.member.v2.nodes import Event, Node
from petcd.transport.http import HttpRequest

SECOND = 1_000_000_000


class WaitingClient:
    """A client, as a responder."""

    def __init__(self) -> None:
        self.on_close = None
        self.queued_bytes = 0
        self.lines: list[bytes] = []
        self.ended = 0

    def start(self, status, headers) -> None:
        assert status == 200

    def write(self, data: bytes) -> None:
        self.lines.append(data)

    def end(self) -> None:
        self.ended += 1


class WatchedTree:
    """Watching, with `tell` in the place of the member's watchers."""

    def __init__(self) -> None:
        self.now_ns = 0
        self._told = []
        answers = SimpleNamespace(headers=lambda index, more: [])
        store = SimpleNamespace(revision=1)
        self._watching = Watching(
            watchers=self,
            store=store,
            responses=answers,
            clock_ns=lambda: self.now_ns,
            access=SimpleNamespace(
                as_watcher=lambda who, event: event, password_hash=lambda who: None
            ),
        )

    def add(self, path, recursive, stream, since, deliver, told) -> object:
        self._told.append(deliver)
        return SimpleNamespace(told=0, split_revision=0)

    def remove(self, watch) -> None:
        pass

    def wait(self, query: bytes) -> WaitingClient:
        client = WaitingClient()
        request = HttpRequest("GET", "/v2/keys/k", [], b"", "")
        self._watching.watch(KeysRequest(request, b"/k", query), client, [], NOBODY)
        return client

    def tell(self, event: Event | None) -> None:
        for deliver in self._told:
            deliver(event)


@pytest.fixture
def tree() -> WatchedTree:
    return WatchedTree()


def event(value: bytes, expiration_ns: int = 0) -> Event:
    return Event("set", Node(b"/k", value, False, 2, 2, expiration_ns), None, 2)


def test_all_watchers_of_an_event_get_the_same_bytes(tree: WatchedTree):
    clients = [tree.wait(b"wait=true") for _ in range(3)]
    tree.tell(event(b"v"))
    assert clients[0].lines == [
        b'{"action":"set","node":{"key":"/k","value":"v","modifiedIndex":2,"createdIndex":2}}\n'
    ]
    assert all(client.lines[0] is clients[0].lines[0] for client in clients)
    assert [client.ended for client in clients] == [1, 1, 1]


@pytest.mark.parametrize(("index", "errors"), [(2, [401]), (3, [])])
def test_a_slow_stream_that_ends_within_a_revision_says_so(tree: WatchedTree, index, errors):
    client = tree.wait(b"wait=true&stream=true&recursive=true")
    tree.tell(event(b"1"))
    client.queued_bytes = QUEUED_BYTES_MAX + 1
    tree.tell(Event("set", Node(b"/k/2", b"", False, index, index), None, index))
    assert [json.loads(line)["errorCode"] for line in client.lines[1:]] == errors
    assert client.ended == 1


def test_each_event_of_a_stream_has_its_own_value_and_ttl(tree: WatchedTree):
    client = tree.wait(b"wait=true&stream=true")
    for value in (b"1", b"2", b"2"):
        tree.now_ns += SECOND
        tree.tell(event(value, 10 * SECOND))
    shown = [json.loads(line)["node"] for line in client.lines]
    assert [(node["value"], node["ttl"]) for node in shown] == [("1", 9), ("2", 8), ("2", 7)]
    tree.tell(None)
    assert (len(client.lines), client.ended) == (3, 1)
