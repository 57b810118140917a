"""The checkers of the fault runs reject a history in which one write was applied twice."""

import pytest

from faults.duplicates import AT_MOST_ONCE, duplicate_writes
from faults.go_client import CLIENTS
from faults.verdict import verdict_of
from sim.check.checkers import check_history as check_linearizability
from sim.check.history import Event, History, KeyValue, Message, Put, PutResponse, Txn, Watch

pytestmark = pytest.mark.slow

PUT = Put(b"k", b"unique")


def history_of(requests, times_applied):
    """Requests of unknown outcome, and two watchers that see the same value put repeatedly."""
    history = History()
    for number, request in enumerate(requests, 1):
        history.begin(number, number, 0, 0.1, request)
    for client in (100, 101):
        watcher = history.watch(client, client, 1, Watch(b"\0", b"\0", start_revision=1))
        watcher.messages.append(Message("created", 0.0, 1))
        for version in range(1, times_applied + 1):
            event = Event("put", KeyValue(PUT.key, PUT.value, 2, 1 + version, version))
            watcher.messages.append(Message("events", 1.0 + version, 1 + version, (event,)))
    return history


@pytest.mark.parametrize("write", [PUT, Txn((), (PUT,))])
def test_a_write_that_timed_out_may_be_applied_once_but_not_twice(write):
    assert not verdict_of(history_of([write], 0)).violations
    assert not verdict_of(history_of([write], 1)).violations
    (duplicate,) = verdict_of(history_of([write], 2)).violations
    assert str(duplicate) == f"{AT_MOST_ONCE}: b'k' = b'unique' at revisions [2, 3]"
    assert check_linearizability(history_of([write], 2)).violations


def test_a_write_whose_retry_was_acknowledged_is_a_duplicate():
    history = history_of([PUT], 2)
    history.end(history.operations[0], 5.0, PutResponse(), revision=3)
    assert verdict_of(history).violations[0].invariant == AT_MOST_ONCE


@pytest.mark.parametrize("second", [PUT, Put(b"k", b"", ignore_value=True)])
def test_a_value_that_clients_wrote_twice_is_not_a_duplicate(second):
    assert not duplicate_writes(history_of([PUT, second], 2))


def test_timed_out_writes_of_the_go_client_are_resolved_from_watch_events():
    history = history_of([], 1)
    history.begin(CLIENTS[0], 1, 0, 0.1, PUT)
    for number in range(2, 5_000):
        history.begin(CLIENTS[1], number, 0, 0.1, Put(b"k", b"%d" % number))
    verdict = verdict_of(history)
    assert (verdict.unknown, verdict.violations) == (4_999, [])
    assert all(operation.response is None for operation in history.operations)


def test_resolving_does_not_hide_a_partly_applied_transaction():
    history = history_of([], 1)
    unseen = Put(b"other", b"unseen")
    for puts in ((PUT, unseen), (unseen, PUT)):
        history.operations.clear()
        history.begin(CLIENTS[0], 1, 0, 0.1, Txn((), puts))
        assert verdict_of(history, alive=[1], final_revision=2).violations
