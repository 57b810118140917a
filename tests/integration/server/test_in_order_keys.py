"""POSTs to a v2 directory whose in-order keys have the higher names that etcd gave them."""

import asyncio
import json
import queue
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from http_calls import HttpCalls

import petcd
from petcd.api.v2.in_order import InOrderPosts


@pytest.fixture(scope="module")
def urls():
    with petcd.Server(members=3) as server:
        yield server.endpoints


def call(url, method, path, form=""):
    with closing(HttpCalls("127.0.0.1", urlsplit(url).port)) as http:
        kind = "application/x-www-form-urlencoded"
        reply = http(method, f"/v2/keys{path}", form.encode(), content_type=kind)
    return reply.status, json.loads(reply.body)


def listed(url, directory):
    return call(url, "GET", f"{directory}?sorted=true&quorum=true")[1]["node"]["nodes"]


@pytest.mark.parametrize("ahead", [4, 10**9])
def test_new_keys_follow_the_imported_keys(urls, ahead):
    directory = f"/queue-{ahead}"
    first = call(urls[0], "PUT", f"{directory}/readme", "value=")[1]["node"]["createdIndex"] + ahead
    for number, form in enumerate(("value=a", "value=b", "dir=true")):
        call(urls[0], "PUT", f"{directory}/{first + number:020d}", form)
    for url, value in zip(urls, "cde", strict=True):
        status, body = call(url, "POST", directory, f"value={value}&ttl=1000")
        assert (status, body["action"], body["node"]["ttl"] > 900) == (201, "create", True)
    values = [node.get("value") for node in listed(urls[0], directory)]
    assert values == ["a", "b", None, "c", "d", "e", ""]


@pytest.mark.parametrize("members", [1, 3])
def test_concurrent_posts_each_create_one_key_in_order(urls, members):
    directory = f"/busy-{members}"
    call(urls[0], "PUT", f"{directory}/{10**6:020d}", "value=-1")
    with ThreadPoolExecutor(12) as pool:
        results = pool.map(
            lambda n: call(urls[n % members], "POST", directory, f"value={n}"), range(60)
        )
        assert {status for status, _ in results} == {201}
    nodes = listed(urls[0], directory)
    assert sorted(int(node["value"]) for node in nodes) == list(range(-1, 60))
    assert nodes == sorted(nodes, key=lambda node: node["createdIndex"])


def test_a_delayed_post_does_not_sort_before_the_holder_of_a_lock(urls, monkeypatch):
    send, held = InOrderPosts._send, queue.Queue()

    def delay_first_attempt(self, post, *arguments):
        if post.request.Val == "late" and not post.attempts:
            held.put((asyncio.get_running_loop(), lambda: send(self, post, *arguments)))
        else:
            send(self, post, *arguments)

    monkeypatch.setattr(InOrderPosts, "_send", delay_first_attempt)
    imported = call(urls[0], "PUT", f"/lock/{10**6:020d}", "value=imported")[1]
    with ThreadPoolExecutor(1) as pool:
        late = pool.submit(call, urls[0], "POST", "/lock", "value=late")
        loop, release = held.get(timeout=60)
        released = call(urls[1], "POST", "/lock", "value=released")[1]
        call(urls[1], "POST", "/lock", "value=holder")
        for each in (imported, released):
            call(urls[1], "DELETE", each["node"]["key"])
        loop.call_soon_threadsafe(release)
        status, body = late.result()
    nodes = listed(urls[0], "/lock")
    assert [node["value"] for node in nodes] == ["holder", "late"]
    assert (status, body["node"]["key"]) == (201, nodes[1]["key"])


def test_other_names_leave_the_revision_as_the_name(urls):
    for name in ("007", "9" * 20, "00000000000000900000.bak"):
        call(urls[0], "PUT", f"/plain/{name}", "value=")
    node = call(urls[0], "POST", "/plain", "value=a")[1]["node"]
    assert node["key"] == f"/plain/{node['createdIndex']:020d}"
