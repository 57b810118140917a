"""Months of the sizing page's example load, with default settings, on disks of the documented size.

The quota, the load and the disks are scaled down by the same factor. The clock steps only between
the bursts of writes, so a backup's age is the real time until its files have the last write.
"""

import asyncio
import sys

import petcd
from bench.aging.limited_site import COMMON, OWN, QUOTA_BYTES, SCALE, SHARED, Disks, limited_site
from bench.aging.site import HOUR_S, Layout
from bench.aging.verdicts import Settings, Verdict
from testkit.polling import WaitTimeout
from testkit.servers import ServerFailed

STEP_S = 12 * HOUR_S
CHECK_S = 1.1  # more than the interval of a member's checks for compaction
URGENT_SHARE = 0.9  # From this share of the quota, the retention `auto` always compacts.
FLOOR_S = 300.0  # the history that it keeps
VALUE_BYTES, PUTS_PER_S, PUTS_PER_TXN = 1_000, 33, 50
STEP_PUTS = PUTS_PER_S * STEP_S * SCALE
KEYS = QUOTA_BYTES // 6 // VALUE_BYTES  # The keys grow until they and their history near the quota.
AGE_S_MAX = 60.0
LAYOUTS = (
    Disks(1, SHARED, "ext4"),
    Disks(1, OWN),
    Disks(3, SHARED),
    Disks(3, COMMON, "ext4"),
)


async def live_on(disks: Disks, settings: Settings) -> Verdict:
    steps, age_s, puts = settings.days * 24 * HOUR_S // STEP_S, 0.0, 0
    async with limited_site("petcd", disks, Layout(python=settings.python)) as site:
        members = site.cluster.members

        async def is_backed_up() -> bool:
            return all(map(site.is_backed_up, members))

        async def has_room() -> bool:
            async with site.client() as client:
                used_bytes = (await client.maintenance.status()).database_bytes_in_use
            return used_bytes < URGENT_SHARE * QUOTA_BYTES

        async def let_compaction_run(span_s: float) -> None:
            """In real time, the automatic compaction has hours to keep ahead of the writes."""
            await site.advance(CHECK_S)  # History ages only once a member has sampled it.
            await site.advance(span_s + CHECK_S)
            await site.wait(f"the compaction after {puts} puts", has_room)

        for step in range(steps):
            key_count = PUTS_PER_TXN + KEYS * step // steps
            async with site.client() as client:
                for _ in range(round(STEP_PUTS / PUTS_PER_TXN)):
                    keys = [b"/%d" % ((puts + n) % key_count) for n in range(PUTS_PER_TXN)]
                    await site.put(client, keys, VALUE_BYTES)
                    await asyncio.sleep(0.05)
                    puts += PUTS_PER_TXN
                    if not await has_room():
                        await let_compaction_run(FLOOR_S)
            age_s = max(age_s, await site.wait(f"the backup at step {step}", is_backed_up))
            if step % 20 == 10:
                await site.restart(is_crash=True)
            await let_compaction_run(STEP_S)
        found = [await site.read_keys(member) for member in members]
        found += await site.restore_keys(members)
        lost = sum(map(site.wrong_keys, found))
    text = f"backup at most {age_s:.1f} s old, {lost} keys lost"
    return Verdict(str(disks), text, age_s < AGE_S_MAX and not lost)


async def planned_disks(settings: Settings) -> list[Verdict]:
    """Months with default settings on disks of the documented size. Needs root."""

    async def run(disks: Disks) -> Verdict:
        try:
            verdict = await live_on(disks, settings)
        except (ServerFailed, petcd.errors.ClientError, WaitTimeout) as error:
            verdict = Verdict(str(disks), repr(error), False)
        print(f"  finished {disks}: {verdict.text}", file=sys.stderr, flush=True)
        return verdict

    return await asyncio.gather(*map(run, LAYOUTS[: 1 if settings.is_quick else None]))
