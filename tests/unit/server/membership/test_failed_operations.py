"""A membership operation that fails neither stops the member nor leaves a reference cycle."""

import gc
from types import SimpleNamespace

import pytest

from petcd.core.member.errors import LearnerNotReady
from petcd.server.autopilot.reconciler import REPLACE_PATH
from petcd.server.integrity.learner_check import MISMATCH_VALID_S
from petcd.server.peers.links import LINKS_PATH
from petcd.wire.join_request import JoinRequest
from tests.unit.server.membership.test_member_changes import add_and_start, do


@pytest.fixture
def trio(in_memory_cluster):
    cluster = in_memory_cluster("a", "b", "c")
    cluster.run(8.0)
    return cluster


def test_invalid_peer_requests_get_a_response(trio):
    join = JoinRequest(name="a", peerURLs=["http://["], replaces=trio["a"].id)
    requests = [
        (REPLACE_PATH, b"\xff"),
        (REPLACE_PATH, b""),
        (REPLACE_PATH, join.encode()),
        (LINKS_PATH, b"\xff -1 " + b"9" * 5000),
        ("/members/promote/" + "9" * 20, b""),
    ]
    statuses = []
    for path, body in requests:
        handle = trio[trio.leader()].engine.peer_requests.handle
        handle(path, body, lambda status, _: statuses.append(status))
        trio.run(0.1)
    assert statuses == [400, 409, 409, 200, 404]


def test_a_learner_is_not_promoted_while_its_hash_cannot_be_compared(trio):
    add_and_start(trio, "d", is_learner=True)
    trio.run(1.0)
    trio.stop("d")
    assert isinstance(do(trio, trio.leader(), "promote", trio["d"].id), LearnerNotReady)
    trio.start("d")
    trio.run(MISMATCH_VALID_S / 2)  # unlike a mismatch, the failure is not remembered
    assert isinstance(do(trio, trio.leader(), "promote", trio["d"].id), list)


def test_the_leader_and_the_learner_hash_at_the_same_time(trio):
    add_and_start(trio, "d", is_learner=True)
    trio.run(1.0)
    check, events = trio[trio.leader()].engine.management.promotions._learners, []
    store, ask = check._store, check._ask_hash

    def hash_kv_steps(revision):
        found = yield from store.hash_kv_steps(revision)
        events.append("hashed")
        return found

    check._ask_hash = lambda *arguments: events.append("asked") or ask(*arguments)
    check._store = SimpleNamespace(
        revision=store.revision,
        compact_revision=store.compact_revision,
        hash_kv_steps=hash_kv_steps,
    )
    assert isinstance(do(trio, trio.leader(), "promote", trio["d"].id), list)
    assert events == ["asked", "hashed"]


def test_rejected_operations_leave_no_reference_cycles(trio):
    gc.collect()
    gc.disable()
    try:
        for name in trio.nodes:
            for method in ("remove", "promote", "move_leader"):
                assert isinstance(do(trio, name, method, 7), Exception)
        trio.run(2.0)
        assert gc.collect() == 0
    finally:
        gc.enable()
