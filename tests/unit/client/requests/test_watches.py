"""Encoding of watch requests, and conversion of their events."""

import pytest

from petcd.client.codecs import JSON, TEXT
from petcd.client.errors import BadValue
from petcd.client.requests.view import View
from petcd.client.requests.watches import events, watch_message
from petcd.wire.kv import Event, EventType, KeyValue
from petcd.wire.watch import FilterType

VIEW = View(TEXT, "n/")
BEFORE = KeyValue(key=b"n/a", create_revision=4, mod_revision=4, version=1, value=b"1")
NOW = KeyValue(key=b"n/a", create_revision=4, mod_revision=5, version=2, value=b"2")
GONE = KeyValue(key=b"n/a", mod_revision=6)


def test_a_watch_stays_inside_the_namespace() -> None:
    message = watch_message(VIEW, prefix="", revision=8, previous=True, only="delete")
    assert (message.key, message.range_end, message.start_revision) == (b"n/", b"n0", 8)
    assert message.prev_kv and message.filters == [FilterType.NOPUT]


def test_a_watch_knows_two_kinds_of_events() -> None:
    with pytest.raises(TypeError, match="'put' or 'delete'"):
        watch_message(VIEW, "a", only="create")  # type: ignore[arg-type]


def test_events_have_kind_key_value_and_revision() -> None:
    put, delete = events(
        VIEW, [Event(kv=NOW, prev_kv=BEFORE), Event(type=EventType.DELETE, kv=GONE)]
    )
    assert (put.kind, put.key, put.value, put.revision) == ("put", "a", "2", 5)
    assert put.previous is not None and put.previous.value == "1"
    assert (delete.kind, delete.key, delete.value, delete.revision) == ("delete", "a", None, 6)
    assert delete.previous is None


def test_a_deleted_key_has_no_value_to_read() -> None:
    [event] = events(View(JSON), [Event(type=EventType.DELETE, kv=GONE)])
    with pytest.raises(BadValue, match="was deleted"):
        assert event.kv.value
