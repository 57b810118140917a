"""The defragmented file for values of one size, including those that fill LMDB's pages worst."""

import asyncio

import petcd
from bench.aging.site import ETCD, Layout, running_site
from bench.aging.verdicts import Settings, Verdict, megabytes

# A value of 4,060, 8,160 or 12,260 bytes is just too large for one, two or three 4 KiB pages.
VALUE_BYTES = (0, 100, 500, 1_000, 3_000, 4_060, 6_200, 8_160, 12_260, 100_000)
STORE_BYTES = 4_000_000
KEYS_MAX = 20_000
TRANSACTION_BYTES = 1_000_000
PUTS_PER_TXN = 128


async def smallest_files(kind: str, settings: Settings) -> list[int]:
    sizes = []
    async with running_site(kind, Layout(python=settings.python)) as site, site.client() as client:
        for value_bytes in VALUE_BYTES:
            count = min(KEYS_MAX, STORE_BYTES // (value_bytes + 1)) // (
                4 if settings.is_quick else 1
            )
            puts = [petcd.Put(f"/values/{n:08}", bytes(value_bytes)) for n in range(count)]
            batch = min(PUTS_PER_TXN, TRANSACTION_BYTES // (value_bytes + 1))
            for first in range(0, count, batch):
                await client.transaction(then=puts[first : first + batch])
            sizes.append(await site.smallest_file_bytes())
            await client.delete(prefix="/values/")
    return sizes


async def value_sizes(settings: Settings) -> list[Verdict]:
    """The defragmented file for values of one size. This scenario has no target."""
    async with asyncio.TaskGroup() as group:
        ours, theirs = (group.create_task(smallest_files(k, settings)) for k in ("petcd", ETCD))
    return [
        Verdict(
            f"values of {value_bytes:,} bytes",
            f"{megabytes(size)}, etcd {megabytes(etcd_size)}: {size / etcd_size:.2f} times",
        )
        for value_bytes, size, etcd_size in zip(
            VALUE_BYTES, ours.result(), theirs.result(), strict=True
        )
    ]
