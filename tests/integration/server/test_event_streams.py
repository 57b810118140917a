"""Watches as Server-Sent Events, as a browser sees them."""

import json
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from petcd.api.json_gateway.event_streams import RETRY
from petcd.api.json_gateway.plain_mode import WATCH
from petcd.server.config.settings import default_config
from tests.support.members.running_member import Running
from tests.support.protocols.http_calls import EventSource, HttpCalls


@pytest.fixture(scope="module")
def member(tmp_path_factory) -> Iterator[Running]:
    auth = replace(default_config("").auth, bcrypt_cost=4)
    running = Running(str(tmp_path_factory.mktemp("events") / "m"), auth=auth)
    yield running
    running.stop()


@pytest.fixture
def curl(member) -> Iterator[HttpCalls]:
    calls = HttpCalls(*member.address)
    yield calls
    calls.close()


@pytest.fixture
def listen(member) -> Iterator[Callable[..., EventSource]]:
    """`listen(target, last_id=0)`"""
    made: list[EventSource] = []

    def listen(target: str, last_id: int = 0) -> EventSource:
        made.append(EventSource(*member.address, target, last_id))
        return made[-1]

    yield listen
    for source in made:
        source.close()


def put(curl: HttpCalls, key: str, value: str) -> int:
    return int(json.loads(curl("PUT", f"/v3/keys/{key}", value.encode()).body)["revision"])


def transaction(curl: HttpCalls, *puts: tuple[str, str]) -> int:
    """Several keys in one revision."""
    operations = [{"request_put": {"key": key, "value": value}} for key, value in puts]
    body = json.dumps({"success": operations}).encode()
    return int(json.loads(curl("POST", "/v3/kv/txn?plain", body).body)["header"]["revision"])


def changes(source: EventSource) -> tuple[int, dict[str, str]]:
    """The next message: its revision, and the values that it brings."""
    message = source.next()
    assert message is not None and message.data is not None, message
    assert message.data["revision"] == str(message.id)
    return message.id, {one["kv"]["key"]: one["kv"]["value"] for one in message.data["events"]}


def test_a_message_is_a_revision(curl, listen) -> None:
    source = listen("/v3/keys/a/?prefix&watch")
    assert source.answer.getheader("Content-Type") == "text/event-stream"
    begun = source.next()
    assert begun is not None and begun.data is None
    first = put(curl, "a/1", "größe")
    both = transaction(curl, ("a/1", "2"), ("b", "no"), ("a/2", "3"))
    curl("DELETE", "/v3/keys/a/1")
    assert changes(source) == (first, {"a/1": "größe"})
    assert changes(source) == (both, {"a/1": "2", "a/2": "3"})
    deleted = source.next()
    assert deleted.data["events"][0]["type"] == "DELETE" and deleted.id == both + 1


def test_a_resumed_stream_misses_no_event(curl, listen) -> None:
    source = listen("/v3/keys/r/?prefix&watch")
    source.next()
    source.close()  # before there was a message
    missed = [transaction(curl, ("r/1", str(n)), ("r/2", str(n))) for n in range(5)]
    seen = []
    for _ in missed:
        source = listen("/v3/keys/r/?prefix&watch", source.last_id)
        seen.append(changes(source))
        source.close()
    assert seen == [(revision, {"r/1": str(n), "r/2": str(n)}) for n, revision in enumerate(missed)]


def test_a_watch_can_start_at_a_past_revision_and_include_previous_values(curl, listen) -> None:
    first = put(curl, "p", "1")
    put(curl, "p", "2")
    source = listen(f"/v3/keys/p?watch&rev={first}&prev_kv")
    assert changes(source) == (first, {"p": "1"})
    message = source.next()
    assert message.data["events"][0]["prev_kv"]["value"] == "1"


def test_a_compaction_sends_a_reset_event_and_the_stream_continues(curl, listen) -> None:
    last = put(curl, "c", "1")
    revision = put(curl, "c", "2")
    curl("POST", "/v3/kv/compaction?plain", json.dumps({"revision": revision}).encode())
    for known, compacted in ((last - 1, revision), (revision + 1000, 0)):
        source = listen("/v3/keys/c?watch", known)
        reset = source.next()
        assert reset.event == "reset" and reset.id == revision
        assert reset.data == {"revision": str(revision), "compact_revision": str(compacted)}
        revision = put(curl, "c", "3")
        assert changes(source) == (revision, {"c": "3"})


def test_progress_moves_the_id_of_a_quiet_watch(member, curl, listen) -> None:
    source = listen("/v3/keys/quiet?watch")
    source.next()
    revision = put(curl, "other", "1")

    async def tick() -> None:
        for _ in range(2):
            member.server.engine.watches.hub.progress_tick()

    member.on_loop(tick())
    assert source.next() == (revision, "message", None)


def test_a_member_without_a_leader_asks_a_browser_to_retry(member, listen, monkeypatch) -> None:
    """It gets a stream that ends, and tries again."""

    def refuse(call) -> None:
        call.finish(14, "etcdserver: no leader")

    monkeypatch.setattr(
        member.server._resources.client_ports.listener.router.find(WATCH), "handler", refuse
    )
    source = listen("/v3/keys/a?watch")
    assert (source.answer.status, source.answer.read()) == (200, RETRY)


def test_a_stream_ends_with_its_member_and_with_its_client(start) -> None:
    running = start()
    hub = running.server.engine.watches.hub
    sources = [EventSource(*running.address, "/v3/keys/a?watch") for _ in range(2)]
    for source in sources:
        source.next()
    assert hub.stream_count == 2
    sources[0].close()
    curl = HttpCalls(*running.address)
    for _ in range(1000):
        if hub.stream_count == 1:
            break
        curl("GET", "/v3/keys/a")
    assert hub.stream_count == 1
    curl.close()
    running.stop()
    assert sources[1].next() is None
    sources[1].close()


def test_a_response_in_several_parts_still_has_one_message_per_revision(curl, listen) -> None:
    """The watch catches up on all revisions at once, and a part ends inside a revision."""
    written = [{f"big/{r}/{n}": "[x" * 1000 for n in range(50)} for r in range(3)]
    revisions = [transaction(curl, *values.items()) for values in written]
    source = listen("/v3/keys/big/?prefix&watch", revisions[0] - 1)
    assert [changes(source) for _ in written] == list(zip(revisions, written, strict=True))
