"""Steady writes under a small quota, with the default retention.

Twelve hours of history exceed the quota at each rate, so petcd must compact earlier. It must reject
no write, and must keep the last `KEPT_S` of history for watchers. etcd compacts nothing by
default, and is not run.

The writes arrive in bursts of a fixed size. The rate decides how far the clock steps between them.
"""

import contextlib
import time
from bisect import bisect_left
from collections.abc import Sequence
from random import Random
from typing import NamedTuple

import petcd
from bench.aging.site import Layout, Site, database_file, running_site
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

    def text(self) -> str:
        members = "one member" if self.members == 1 else f"{self.members} members"
        floor = f"{FLOOR_S // 60} minutes fill {self.floor_share:.0%}"
        return f"{floor}, {self.value_bytes:,}-byte values, {members}"

    def puts(self, share: float) -> int:
        """Return how many puts fill `share` of the quota."""
        return round(share * QUOTA_BYTES / self.row_bytes)


# With the live data, the first rate needs 99% of the quota.
RATES = (Rate(0.54, 1_000), Rate(0.02, 100), Rate(0.25, 80_000))


async def _overwrite(client: petcd.AsyncClient[bytes], rate: Rate, numbers: list[int]) -> int:
    """Put the keys with these numbers, and return the revision."""
    batch, revision = min(PUTS_PER_TXN, rate.puts(BURST_SHARE)), 0
    puts = [petcd.Put(f"/{number:0{KEY_BYTES - 1}}", bytes(rate.value_bytes)) for number in numbers]
    for first in range(0, len(puts), batch):
        revision = (await client.transaction(then=puts[first : first + batch])).revision
    return revision


async def _finish_compaction(client: petcd.AsyncClient[bytes]) -> None:
    """Wait for a running compaction and a commit. The first revision has nothing to discard.

    Otherwise, milliseconds of work would last for many steps on a busy machine.
    """
    with contextlib.suppress(petcd.errors.Compacted):
        await client.compact(1, physical=True)


async def _check_formula(site: Site, rate: Rate) -> Verdict:
    """Write the live data, and compare its size with the formula of the sizing page."""
    keys = rate.puts(LIVE_SHARE)
    async with site.client() as client:
        await _overwrite(client, rate, list(range(keys)))
        await _finish_compaction(client)
        counted = (await client.maintenance.status()).database_bytes_in_use / keys
    text = f"{counted:,.0f} bytes per revision, {rate.row_bytes:,} by the formula"
    return Verdict("formula", text, abs(counted / rate.row_bytes - 1) <= 0.05)


async def _write_steadily(site: Site, rate: Rate, seed: int) -> Verdict:
    random, keys = Random(seed), range(rate.puts(LIVE_SHARE))
    burst, member = rate.puts(BURST_SHARE), site.cluster.members[0]
    interval_s = FLOOR_S * burst / rate.puts(rate.floor_share)
    times_s, revisions = list[float](), list[int]()
    shortest_s, peak_bytes = float("inf"), 0.0

    def now_s() -> float:
        return time.monotonic() + site.clock.now_s

    await site.advance(2 * FLOOR_S)  # The live data is old when the steady writes begin.
    async with site.client() as client:
        for number in range(BURSTS):
            times_s.append(began_s := now_s())
            try:
                revisions.append(await _overwrite(client, rate, random.sample(keys, burst)))
            except petcd.errors.ResourceExhausted:
                text = f"one was rejected after {number * interval_s / 60:.1f} minutes"
                return Verdict("writes", text, False)
            metrics = await site.metrics(member)
            peak_bytes = max(peak_bytes, metrics["etcd_mvcc_db_total_size_in_use_in_bytes"])
            # The compacted bursts cannot be watched anymore.
            if compacted := bisect_left(revisions, metrics["etcd_debugging_mvcc_compact_revision"]):
                shortest_s = min(shortest_s, now_s() - times_s[compacted - 1])
            if number == BURSTS // 2:
                await site.restart(is_crash=True)
                await site.change_leader()
            await site.advance(max(0.0, began_s + interval_s - now_s()))
            await _finish_compaction(client)
    file_share = database_file(member).stat().st_size / QUOTA_BYTES
    text = (
        f"none rejected; at least {shortest_s / 60:.1f} minutes of history; data at most "
        f"{peak_bytes / QUOTA_BYTES:.0%} and file {file_share:.0%} of the quota"
    )
    return Verdict("writes", text, shortest_s >= KEPT_S)


async def _run_rates(rates: Sequence[Rate], settings: Settings) -> list[Verdict]:
    verdicts = []
    for rate in rates:
        flags = (f"--quota-backend-bytes={QUOTA_BYTES}",)
        layout = Layout(rate.members, flags, settings.python, has_backup=True)
        async with running_site("petcd", layout) as site:
            found = [
                await _check_formula(site, rate),
                await _write_steadily(site, rate, settings.seed),
            ]
        verdicts += [each._replace(name=f"{rate.text()}, {each.name}") for each in found]
    return verdicts


async def steady_rates(settings: Settings) -> list[Verdict]:
    """Steady writes to one member with a small quota, of which live data takes 45%."""
    return await _run_rates(RATES[:1] if settings.is_quick else RATES, settings)


async def cluster_rate(settings: Settings) -> list[Verdict]:
    """The highest steady rate on three members, with TLS and authentication."""
    return await _run_rates([RATES[0]._replace(members=3)], settings)
