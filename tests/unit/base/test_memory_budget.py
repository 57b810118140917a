"""The accounts of the memory budget."""

import math

import pytest

from petcd.api.errors import RESOURCE_EXHAUSTED, UNAVAILABLE, status_of
from petcd.base.memory_budget import BUDGET_BYTES_MIN, MIB, MemoryBudget


def total(budget):
    return sum(account.limit_bytes for account in budget.accounts)


def test_a_full_account_admits_only_the_guaranteed_share_of_each_connection():
    account = MemoryBudget(40 * MIB).responses
    assert account.admits("slow", 8 * MIB)
    account.charge("slow", 100 * MIB)
    assert not account.admits("slow", 1)
    assert account.admits("other", 2 * MIB) and not account.admits("other", 2 * MIB + 1)
    account.charge("slow", -100 * MIB)
    assert account.admits("other", 8 * MIB)


@pytest.mark.parametrize("holders", [2, 100, 20_000])
def test_guaranteed_shares_exceed_an_account_by_the_documented_factor_at_most(holders):
    account = MemoryBudget().requests
    account.charge(0, account.limit_bytes)
    for holder in range(1, holders):
        account.charge(holder, account.share_of(holder))
        assert not account.admits(holder, 1)
    assert account.used_bytes <= account.limit_bytes * (1 + math.log(holders) / 2)


def test_the_largest_stalled_holders_are_evicted_only_when_their_memory_is_needed():
    budget = MemoryBudget(100 * MIB)
    for holder, size in {"tiny": 1, "medium": 10, "large": 40, "reading": 10}.items():
        budget.requests.charge(holder, size * MIB)
    stalled = ["tiny", "medium", "large"]
    assert not budget.choose_evictions(stalled)
    budget.requests.rejection()
    assert list(budget.choose_evictions(stalled)) == ["large"]
    budget.requests.charge("reading", 100 * MIB)
    assert not budget.choose_evictions(stalled)
    budget.requests.rejection()
    assert list(budget.choose_evictions(stalled)) == ["large", "medium"]


def test_the_budget_follows_the_free_memory_but_not_its_own_usage():
    free = [4000 * MIB]
    budget = MemoryBudget(60 * MIB, lambda: free[0])
    assert total(budget) == 60 * MIB
    free[0] = 120 * MIB
    budget.refresh()
    assert total(budget) == 30 * MIB
    budget.requests.charge("a", 16 * MIB)
    free[0] -= 16 * MIB
    budget.refresh()
    assert total(budget) == 30 * MIB


def test_while_memory_is_short_only_requests_are_rejected():
    budget = MemoryBudget(60 * MIB, lambda: -1)
    assert not budget.requests.admits("a", 1)
    assert "almost out of memory" in str(budget.requests.rejection())
    assert budget.responses.limit_bytes == BUDGET_BYTES_MIN // 10 * 2
    assert budget.watches.admits("a", 1)


def test_a_rejection_is_counted_and_names_its_account():
    account = MemoryBudget(5 * MIB).responses
    assert status_of(account.rejection()) == (
        RESOURCE_EXHAUSTED,
        "petcd: the member's memory budget for responses (1.0 MiB) is exhausted; retry later",
    )
    assert account.rejected_total == 1


@pytest.mark.parametrize("error", [MemoryError(), KeyError(), AssertionError(), OSError()])
def test_no_error_has_an_empty_message(error):
    assert status_of(error)[1].startswith("petcd: ")


def test_running_out_of_memory_does_not_claim_that_a_write_had_no_effect():
    assert status_of(MemoryError())[0] == UNAVAILABLE
