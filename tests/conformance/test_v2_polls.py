"""A v2 long poll gets all events of a revision, or an error. Each poll has its own connection."""

import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from http.client import HTTPResponse
from typing import Any

import pytest

import petcd
from petcd.client.v2.cluster import Cluster, Settings
from petcd.client.v2.keys import Keys

KEYS = ["/d/1", "/d/2", "/d/3"]


@pytest.fixture(scope="module")
def server() -> Iterator[petcd.Server]:
    with petcd.Server() as server:
        yield server


@pytest.fixture
def client(server: petcd.Server) -> Iterator[petcd.Client[str]]:
    with server.client() as client:
        client.delete(prefix="/d/")
        client.transaction(then=[petcd.Put(key, "v") for key in KEYS])
        yield client


def poll(server: petcd.Server, index: int, seen: int | None = None) -> HTTPResponse:
    """Return the response as soon as its headers have arrived."""
    url = f"{server.endpoint}/v2/keys/d?wait=true&recursive=true&waitIndex={index}"
    headers = {} if seen is None else {"X-Petcd-Events-Seen": str(seen)}
    try:
        return urllib.request.urlopen(urllib.request.Request(url, None, headers), timeout=30)
    except urllib.error.HTTPError as error:
        return error


def body(response: HTTPResponse) -> Any:
    with response:
        return json.load(response)


@pytest.mark.parametrize("count", [0, 3000], ids=["small", "large"])
@pytest.mark.parametrize("has_index", [False, True])
def test_a_waiting_poll_is_woken_and_its_successor_fails(server, client, has_index, count):
    for first in range(0, count, 100):
        client.transaction(then=[petcd.Put(f"/d/k{first + n}", "") for n in range(100)])
    index = client.put("/other", "").revision + 1
    waiting = poll(server, index * has_index)
    client.delete(prefix="/d/")
    assert body(waiting)["node"] == {"key": "/d", "dir": True, "modifiedIndex": index - 1}
    response = poll(server, index)
    error = body(response)
    assert (response.status, error["errorCode"], error["index"]) == (400, 401, index)

    waiting = poll(server, error["index"] + 1)  # as after reading the directory again
    client.put("/d/4", "")
    assert body(waiting)["node"]["key"] == "/d/4"


def test_a_transaction_with_one_event_for_the_poll_is_delivered(server, client):
    index = client.put("/other", "").revision
    waiting = poll(server, index)  # It has history to read, but no event there.
    client.transaction(then=[petcd.Put(key, "") for key in ("/a", "/d/_hidden", "/d/1", "/e")])
    for response in (waiting, poll(server, index)):
        assert body(response)["node"]["key"] == "/d/1"


def test_a_poll_skips_the_seen_events_of_an_index_that_the_member_has_not_reached(server, client):
    waiting = poll(server, client.put("/other", "").revision + 2, seen=2)
    client.delete(prefix="/d/")
    assert body(waiting)["node"]["key"] == "/d/3"


def test_petcds_client_gets_every_event(server, client, request):
    index = client.put("/other", "").revision + 1
    client.delete(prefix="/d/")
    client.put("/d/4", "")
    cluster, received = Cluster([server.endpoint], Settings()), []
    request.addfinalizer(cluster.close)
    keys = Keys(cluster)
    while "/d/4" not in received:
        node = keys.next_event("/d", index, recursive=True).node
        received.append(node.key)
        index = node.modified_index + 1
    assert received == [*KEYS, "/d/4"]
