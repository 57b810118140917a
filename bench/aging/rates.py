"""Steady writes under a small quota, with the default retention.

Twelve hours of history exceed the quota at each rate, so petcd must compact earlier. It must reject
no write, and must keep the last `KEPT_S` of history for watchers. etcd compacts nothing by
default, and is not run.

The writes arrive in bursts of a fixed size. The rate decides how far the clock steps between them.
"""

import time
from bisect import bisect_right
from random import Random
from typing import NamedTuple

import petcd
from bench.aging.site import Layout, Site, running_site
from bench.aging.verdicts import Settings, Verdict

FLOOR_S = 300  # petcd accepts every write if the live data and this much history fit.
KEPT_S = 240
QUOTA_BYTES = 16_000_000
LIVE_SHARE = 0.45
BURST_SHARE = 0.01
BURSTS = 160  # enough to fill the free part of the quota three times
KEY_BYTES = 20
ROW_OVERHEAD_BYTES = 45  # as on the sizing page
PUTS_PER_TXN = 100


class Rate(NamedTuple):
    """A write rate, given as the share of the quota that `FLOOR_S` of its history takes."""

    floor_share: float
    value_bytes: int
    members: int = 1

    @property
    def row_bytes(self) -> int:
        return KEY_BYTES + self.value_bytes + ROW_OVERHEAD_BYTES

    def puts(self, share: float) -> int:
        """Return how many puts fill `share` of the quota."""
        return round(share * QUOTA_BYTES / self.row_bytes)


# With the live data, the first rate needs 99% of the quota.
RATES = (Rate(0.54, 1_000), Rate(0.02, 100), Rate(0.25, 80_000), Rate(0.54, 1_000, members=3))


async def _overwrite(client: petcd.AsyncClient[bytes], rate: Rate, numbers: list[int]) -> int:
    """Put the keys with these numbers, and return the revision."""
    batch, revision = min(PUTS_PER_TXN, rate.puts(BURST_SHARE)), 0
    puts = [petcd.Put(f"/{number:0{KEY_BYTES - 1}}", bytes(rate.value_bytes)) for number in numbers]
    for first in range(0, len(puts), batch):
        revision = (await client.transaction(then=puts[first : first + batch])).revision
    return revision


async def _write_steadily(site: Site, rate: Rate, seed: int) -> tuple[str, bool]:
    random, keys = Random(seed), range(rate.puts(LIVE_SHARE))
    burst = rate.puts(BURST_SHARE)
    interval_s = FLOOR_S * burst / rate.puts(rate.floor_share)
    times_s, revisions = list[float](), list[int]()
    shortest_s, peak_bytes = float("inf"), 0

    def now_s() -> float:
        return time.monotonic() + site.clock.now_s

    async with site.client() as client:
        await _overwrite(client, rate, list(keys))
        # The keys are old when the steady writes begin.
        await site.advance(2 * FLOOR_S)
        for number in range(BURSTS):
            times_s.append(began_s := now_s())
            try:
                revisions.append(await _overwrite(client, rate, random.sample(keys, burst)))
            except petcd.errors.ResourceExhausted:
                return f"a write was rejected after {number * interval_s / 60:.0f} minutes", False
            peak_bytes = max(peak_bytes, (await client.maintenance.status()).database_bytes_in_use)
            metrics = await site.metrics(site.cluster.members[0])
            compacted = metrics["etcd_debugging_mvcc_compact_revision"]
            # The bursts before `kept` cannot be watched anymore.
            if kept := bisect_right(revisions, compacted - 1):
                shortest_s = min(shortest_s, now_s() - times_s[kept - 1])
            if number == BURSTS // 2:
                await site.restart(is_crash=True)
                await site.change_leader()
            await site.advance(max(0.0, began_s + interval_s - now_s()))
    history = f"at least {shortest_s / 60:.1f} minutes of history"
    text = f"no write rejected, {history}, at most {peak_bytes / QUOTA_BYTES:.0%} of the quota"
    return text, shortest_s >= KEPT_S


async def steady_rates(settings: Settings) -> list[Verdict]:
    """Steady writes under a small quota, of which live data takes 45%."""
    verdicts = []
    for rate in RATES[:1] if settings.is_quick else RATES:
        flags = (f"--quota-backend-bytes={QUOTA_BYTES}",)
        layout = Layout(rate.members, flags, settings.python, has_backup=True)
        async with running_site("petcd", layout) as site:
            text, is_met = await _write_steadily(site, rate, settings.seed)
        members = "one member" if rate.members == 1 else f"{rate.members} members"
        floor = f"{FLOOR_S // 60} minutes fill {rate.floor_share:.0%}"
        verdicts.append(Verdict(f"{floor}, {rate.value_bytes:,} bytes, {members}", text, is_met))
    return verdicts
