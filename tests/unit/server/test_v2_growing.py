"""v2 writes while members are added whose kind is unknown until they start."""

import json

import pytest

from petcd.api.v2.endpoints import V2Endpoints
from petcd.core.raft.kinds import MessageType
from petcd.server.membership import publication
from petcd.server.peers.v2_entries import is_v2
from petcd.transport.http import HttpRequest
from petcd.wire.fast.hot import internal_request
from petcd.wire.v2request import Request
from tests.unit.server.membership.test_member_changes import V2, add_and_start, do

FORM = [(b"content-type", b"application/x-www-form-urlencoded")]


class Answer:
    """Keeps what a client is sent."""

    def __init__(self) -> None:
        self.closed, self.on_close, self.on_drain, self.queued_bytes = False, None, None, 0
        self.status, self.body = 0, {}

    def send(self, status, headers, body) -> None:
        self.status, self.body = status, json.loads(body)


class Writer:
    """Sets keys through the v2 API, each as soon as the previous write completes."""

    def __init__(self, cluster, name) -> None:
        self.answers: list[Answer] = []
        self._cluster, self._name = cluster, name
        self._endpoints = None
        self._write()

    def _write(self) -> None:
        node = self._cluster[self._name]
        engine = node.engine
        if self._endpoints is None:
            listeners = engine.watches.listeners
            self._endpoints = V2Endpoints(
                host=engine.runtime,
                watchers=listeners.v2,
                listings=listeners.listings,
                clock_ns=lambda: 10**18,
            )
        if not self.answers or self.answers[-1].status:
            self.answers.append(Answer())
            target = f"/v2/keys/dir/{len(self.answers)}"
            request = HttpRequest("PUT", target, FORM, b"value=1", "")
            self._endpoints.handle(request, self.answers[-1], ())
        self._cluster.loop.call_later(0.05, self._write)

    @property
    def done(self) -> int:
        return sum(answer.status == 201 for answer in self.answers)

    def assert_goes_on(self) -> None:
        before = self.done
        self._cluster.run_until(lambda: self.done > before + 5, 10.0)
        assert not [answer.body for answer in self.answers if answer.status not in (0, 201)]


def watch_appends(cluster, name) -> list[int]:
    """Collect the v2 entries that are sent to a member from now on."""
    seen: list[int] = []
    post = cluster.net.post

    def noting(sender, message):
        if message.type == MessageType.APP and message.to == cluster[name].id:
            seen.extend(entry.index for entry in message.entries if is_v2(entry))
        post(sender, message)

    cluster.net.post = noting
    return seen


def assert_alike(cluster, names) -> None:
    leader = cluster[cluster.leader()].member
    cluster.run_until(
        lambda: (
            len({cluster[name].member.applied_index for name in names}) == 1
            and leader.applied_index == leader.committed_index
        ),
        40.0,
    )
    hashes = {repr(cluster[name].member.store.hash_kv(0)[0]) for name in names}
    assert len(hashes) == 1


def test_a_cluster_grows_from_one_to_three_under_v2_writes(in_memory_cluster):
    cluster = in_memory_cluster("a")
    cluster.run(1.0)
    writer = Writer(cluster, "a")
    writer.assert_goes_on()
    for name in "bc":
        url = f"http://{name}:2380"
        added, members = do(cluster, "a", "add", [url], False)
        cluster.run(2.0)  # it has not started yet: of two members, one can decide nothing
        cluster.join(name, added, members)
        cluster.run_until(lambda name=name: cluster[name].published, 20.0)
        writer.assert_goes_on()
        cluster.run(6.0)  # healthy, and so another one may be added
    assert writer.done == len(writer.answers) or writer.answers[-1].status == 0
    assert_alike(cluster, "abc")


def test_v2_writes_continue_before_a_fourth_member_starts(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(8.0)
    writer = Writer(cluster, "b")
    added, members = do(cluster, cluster.leader(), "add", ["http://d:2380"], False)
    writer.assert_goes_on()
    cluster.join("d", added, members)
    writer.assert_goes_on()
    cluster.run_until(lambda: cluster["d"].published, 10.0)
    assert_alike(cluster, "abcd")


def test_a_new_petcd_member_restores_the_quorum_before_it_is_published(in_memory_cluster):
    """It introduces itself to the leader, which could commit nothing without it."""
    cluster = in_memory_cluster("a", "b")
    cluster.run(8.0)
    leader, other = cluster.leader(), cluster.followers()[0]
    added, members = do(cluster, leader, "add", ["http://c:2380"], False)
    writer = Writer(cluster, leader)
    writer.assert_goes_on()
    cluster.stop(other)
    cluster.run(0.5)  # what is written now waits in the leader's log
    cluster.join("c", added, members)
    cluster.run_until(lambda: cluster["c"].published, 20.0)
    assert cluster["c"].member.store.get(b"/dir/1") is not None


@pytest.mark.parametrize("names", ["a", "abc"])
def test_a_new_etcd_member_gets_the_data_but_no_v2_entry(in_memory_cluster, monkeypatch, names):
    cluster = in_memory_cluster(*names)
    cluster.run(8.0)
    writer = Writer(cluster, names[-1])
    writer.assert_goes_on()
    added, members = do(cluster, cluster.leader(), "add", ["http://d:2380"], False)
    if names == "abc":
        writer.assert_goes_on()
    monkeypatch.setattr(publication, "kind_of_petcd", lambda version: "")
    cluster._place("d", added, ())
    seen = watch_appends(cluster, "d")
    cluster["d"].start(members)
    cluster.run_until(lambda: cluster["d"].published, 60.0)
    cluster.run(1.0)
    refused = writer.answers[-2]
    assert (refused.status, refused.body["errorCode"]) == (400, 107)
    assert_alike(cluster, names + "d")
    assert len(cluster["d"].member.store.keys_below(b"/dir/")) == writer.done + 1  # and its marker
    assert not seen


def test_a_v2_entry_in_flight_reaches_an_etcd_member_only_as_data(in_memory_cluster, monkeypatch):
    """Another member handed it to the leader before it knew of etcd."""
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(8.0)
    monkeypatch.setattr(publication, "kind_of_petcd", lambda version: "")
    add_and_start(cluster, "d")
    seen = watch_appends(cluster, "d")
    leader = cluster[cluster.leader()].engine
    request = Request(Method="PUT", Path="/1/late", Val="x")
    leader.member.propose([internal_request(1, V2, request.encode())])
    leader.context.trigger.request()
    cluster.run_until(lambda: cluster["d"].member.store.get(b"/late") is not None, 60.0)
    assert_alike(cluster, "abcd")
    assert not seen


@pytest.mark.parametrize("leads", [False, True])
@pytest.mark.parametrize("is_dir", [False, True])
def test_v2_nodes_also_expire_on_etcd_members(in_memory_cluster, monkeypatch, is_dir, leads):
    """They do not know v2 TTLs, so a v3 request deletes an expired node."""
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(8.0)
    node = cluster[cluster.leader()]
    listeners = node.engine.watches.listeners
    now_ns = cluster.wall_start_ns + int(cluster.loop.now_s * 1e9)
    endpoints = V2Endpoints(
        host=node.engine.runtime,
        watchers=listeners.v2,
        listings=listeners.listings,
        clock_ns=lambda: now_ns,
    )
    made = Answer()
    body = b"dir=true&ttl=20" if is_dir else b"value=1&ttl=20"
    endpoints.handle(HttpRequest("PUT", "/v2/keys/t", FORM, body, ""), made, ())
    cluster.run_until(lambda: made.status == 201)
    if is_dir:
        child = Answer()
        endpoints.handle(HttpRequest("PUT", "/v2/keys/t/x", FORM, b"value=1", ""), child, ())
        cluster.run_until(lambda: child.status == 201)
    monkeypatch.setattr(publication, "kind_of_petcd", lambda version: "")
    add_and_start(cluster, "d")
    seen = watch_appends(cluster, "d")
    store = cluster["d"].member.store
    assert store.any_below(b"/t")
    if leads:
        do(cluster, cluster.leader(), "move_leader", cluster["d"].id)
    cluster.run(25.0)
    assert not store.any_below(b"/t")
    assert_alike(cluster, "abcd")
    assert not seen
