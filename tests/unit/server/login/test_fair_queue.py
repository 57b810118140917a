"""Whose password is checked next, and what wrong ones cost."""

from petcd.server.login import fair_queue as module
from petcd.server.login.failures import FREE_NAMES, LONGEST_S, RESET_AFTER_S, Failures
from petcd.server.login.fair_queue import FairQueue


def drain(queue):
    """Dequeue every login, as if every password were correct."""
    seen = []
    while (queued := queue.take()) is not None:
        seen.append(queued[2])
        queue.release(queued[0], queued[1])
    return seen


def test_addresses_and_their_users_are_served_round_robin():
    queue = FairQueue()
    for number in range(3):
        queue.add("crowd", "ann", f"ann{number}")
        queue.add("crowd", "bob", f"bob{number}")
    queue.add("other", "eve", "eve0")
    assert drain(queue) == ["ann0", "eve0", "bob0", "ann1", "bob1", "ann2", "bob2"]
    assert len(queue) == 0 and not queue._addresses


def test_a_users_next_login_from_the_same_address_waits_for_the_first():
    queue = FairQueue()
    queue.add("here", "ann", 1)
    queue.add("here", "ann", 2)
    queue.add("there", "ann", 3)
    assert [queue.take()[2], queue.take()[2], queue.take()] == [1, 3, None]
    assert not queue.is_idle("here", "ann") and queue.is_idle("here", "bob")
    queue.release("here", "ann")
    assert queue.take()[2] == 2


def test_a_held_address_does_not_block_other_addresses():
    queue = FairQueue()
    queue.add("bad", "a", 1)
    queue.take()
    queue.hold_address("bad")
    queue.release("bad", "a")
    queue.add("bad", "b", 2)
    queue.add("good", "b", 3)
    assert queue.take()[2] == 3 and queue.take() is None
    queue.release_address("bad")
    assert queue.take()[2] == 2


def test_an_address_cannot_fill_the_queue_for_others(monkeypatch):
    monkeypatch.setattr(module, "ADDRESS_MAX", 2)
    queue = FairQueue()
    assert [queue.add("crowd", "ann", number) for number in range(3)] == [True, True, False]
    assert queue.add("other", "ann", 4)


def test_failures_cost_twice_as_much_each_time_up_to_a_limit():
    failures = Failures()
    costs = [failures.add("here", "ann", 0.0)[0] for _ in range(8)]
    assert costs == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, LONGEST_S, LONGEST_S]
    assert failures.add("there", "ann", 0.0) == (0.1, 0.0)
    failures.reset("here", "ann")
    assert failures.add("here", "ann", 0.0)[0] == 0.1


def test_an_address_that_tries_many_names_waits_as_a_whole():
    failures = Failures()
    costs = [failures.add("here", f"user{n}", 0.0)[1] for n in range(FREE_NAMES + 2)]
    assert costs[:FREE_NAMES] == [0.0] * FREE_NAMES and costs[-2:] == [0.1, 0.2]


def test_a_client_with_an_old_password_holds_up_no_others_at_its_address():
    failures = Failures()
    assert {failures.add("here", "ann", 0.0)[1] for _ in range(10 * FREE_NAMES)} == {0.0}


def test_failures_are_forgotten():
    failures = Failures()
    failures.add("here", "ann", 0.0)
    failures.add("here", "ann", 1.0)
    assert failures.add("there", "bob", 1.0 + RESET_AFTER_S) == (0.1, 0.0)
    assert len(failures) == 2
