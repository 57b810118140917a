"""The replay window, compared with a set of all admitted numbers."""

import random

import pytest

from petcd.core.raft.replay_window import WINDOW_MESSAGES, ReplayWindow


@pytest.mark.parametrize("spread", [3, 100, WINDOW_MESSAGES, 3 * WINDOW_MESSAGES])
def test_a_number_is_admitted_if_it_is_new_and_within_the_window(spread):
    chance, window, seen, highest = random.Random(spread), ReplayWindow(), [0], 0
    used = set(seen)
    for _ in range(5_000):
        nearby = max(0, highest + chance.randint(-2 * spread, spread))
        number = chance.choice(seen[-20:]) if chance.random() < 0.3 else nearby
        is_new = number not in used and highest - number < WINDOW_MESSAGES
        assert window.admit(number) is is_new, (number, highest)
        seen.append(number)
        used.add(number)
        highest = max(highest, number)


@pytest.mark.parametrize("highest", [WINDOW_MESSAGES + 1, 2**64 - 1])
def test_the_window_ends_exactly_at_its_size(highest):
    window, oldest = ReplayWindow(), highest - WINDOW_MESSAGES + 1
    numbers = (highest, oldest - 1, oldest, oldest, highest)
    assert [window.admit(number) for number in numbers] == [True, False, True, False, False]
