"""Metrics about overload protection."""

from petcd.memory_budget import MemoryBudget
from petcd.prometheus import Family


def memory_families(budget: MemoryBudget) -> list[Family]:
    """Return the size, usage and rejections of each account of the memory budget."""
    accounts, labels = budget.accounts, ("account",)
    return [
        Family(
            "petcd_memory_budget_bytes",
            "The current size of each account of the memory budget.",
            "gauge",
            labels,
            [((account.name,), account.limit_bytes) for account in accounts],
        ),
        Family(
            "petcd_memory_budget_used_bytes",
            "The bytes in use in each account of the memory budget.",
            "gauge",
            labels,
            [((account.name,), account.used_bytes) for account in accounts],
        ),
        Family(
            "petcd_memory_budget_rejections_total",
            "The total number of requests rejected for lack of memory.",
            "counter",
            labels,
            [((account.name,), account.rejected_total) for account in accounts],
        ),
        Family(
            "petcd_memory_free_bytes",
            "The memory that the process has left. The member rejects writes if this is negative.",
            "gauge",
            (),
            [((), budget.free_bytes)],
        ),
    ]
