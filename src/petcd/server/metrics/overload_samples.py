"""Metrics about overload protection."""

from petcd.api.service_host import Host
from petcd.api.tenants.limits import TenantLimits
from petcd.api.tenants.usage import BYTES, KEYS
from petcd.base.prometheus import Family, counter, gauge


def memory_families(host: Host) -> list[Family]:
    """Return the size, usage and rejections of each account of the memory budget."""
    budget = host.memory
    accounts, labels = budget.accounts, ("account",)
    return [
        gauge(
            "petcd_memory_budget_bytes",
            "The current size of each account of the memory budget.",
            [((account.name,), account.limit_bytes) for account in accounts],
            by=labels,
        ),
        gauge(
            "petcd_memory_budget_used_bytes",
            "The bytes in use in each account of the memory budget.",
            [((account.name,), account.used_bytes) for account in accounts],
            by=labels,
        ),
        counter(
            "petcd_memory_budget_rejections_total",
            "The total number of requests rejected for lack of memory.",
            [((account.name,), account.rejected_total) for account in accounts],
            by=labels,
        ),
        counter(
            "petcd_memory_budget_evictions_total",
            "The total number of stalled connections that were closed to free memory.",
            [((account.name,), account.evicted_total) for account in accounts],
            by=labels,
        ),
        gauge(
            "petcd_memory_free_bytes",
            "The memory that the process has left. The member rejects writes if this is negative.",
            budget.free_bytes,
        ),
        gauge(
            "petcd_large_responses_waiting",
            "The number of large responses that wait for memory.",
            host.large_responses.waiting_count + host.write_responses.waiting_count,
        ),
        counter(
            "petcd_large_responses_aborted_total",
            "The total number of connections closed because they did not read large responses.",
            budget.responses.evicted_total + budget.write_responses.evicted_total,
        ),
    ]


def tenant_families(limits: TenantLimits) -> list[Family]:
    """Return the limits and usage of each limited prefix, and the rejections of each tenant."""
    settings, usages, labels = limits.settings, limits.usage.prefixes, ("limit", "tenant")
    return [
        gauge(
            "petcd_tenant_limit",
            "The most bytes or keys that may be stored under a prefix.",
            [
                ((limit, prefix.decode("utf-8", "replace")), most)
                for limit, by_prefix in ((BYTES, settings.bytes_max), (KEYS, settings.keys_max))
                for prefix, most in by_prefix.items()
            ],
            by=labels,
        ),
        gauge(
            "petcd_tenant_usage",
            "The bytes or keys that are stored under a limited prefix.",
            [
                ((limit, prefix.decode("utf-8", "replace")), usage.stored[limit])
                for prefix, usage in sorted(usages.items())
                for limit in (BYTES, KEYS)
            ],
            by=labels,
        ),
        counter(
            "petcd_tenant_rejections_total",
            "The total number of requests rejected because a user or a prefix exceeded a limit.",
            sorted(limits.rejected_total.items()),
            by=labels,
        ),
    ]
