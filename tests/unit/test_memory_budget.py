"""The accounts of the memory budget."""

import pytest

from petcd.api.errors import RESOURCE_EXHAUSTED, UNAVAILABLE, status_of
from petcd.memory_budget import BUDGET_BYTES_MIN, MIB, MemoryBudget


def total(budget):
    return sum(account.limit_bytes for account in budget.accounts)


def test_an_account_grants_up_to_its_limit_and_again_after_a_release():
    account = MemoryBudget(8 * MIB).responses
    assert account.try_reserve(MIB - 1) and account.try_reserve(1)
    assert not account.try_reserve(1)
    account.release(1)
    assert account.try_reserve(1)


def test_an_empty_account_grants_one_item_of_any_size():
    account = MemoryBudget(8 * MIB).requests
    assert account.try_reserve(100 * MIB)
    assert not account.try_reserve(1)


def test_a_full_account_does_not_affect_the_others():
    budget = MemoryBudget(8 * MIB)
    budget.watches.charge(100 * MIB)
    assert budget.requests.try_reserve(MIB) and budget.requests.try_reserve(MIB)


def test_the_budget_follows_the_free_memory_but_not_its_own_usage():
    free = [4000 * MIB]
    budget = MemoryBudget(64 * MIB, lambda: free[0])
    assert total(budget) == 64 * MIB
    free[0] = 128 * MIB
    budget.refresh()
    assert total(budget) == 32 * MIB
    budget.requests.charge(16 * MIB)
    free[0] -= 16 * MIB
    budget.refresh()
    assert total(budget) == 32 * MIB


def test_while_memory_is_short_only_requests_are_rejected():
    budget = MemoryBudget(64 * MIB, lambda: -1)
    assert not budget.requests.try_reserve(1)
    assert "almost out of memory" in str(budget.requests.rejection())
    assert budget.responses.limit_bytes == BUDGET_BYTES_MIN // 8
    assert budget.watches.try_reserve(1)


def test_a_rejection_is_counted_and_names_its_account():
    account = MemoryBudget(8 * MIB).responses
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
