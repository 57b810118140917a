"""Corrupts a database file in place, so that a process that has mapped the file sees it too."""

import mmap
from pathlib import Path
from random import Random

PAGE_BYTES = mmap.PAGESIZE
# A page starts with its header and its row offsets, and a meta page with the roots of the trees.
STRUCTURE_BYTES = 160


def corrupt(path: Path, random: Random) -> str:
    """Flip one bit or zero one page, and return what was done. Unused space is mostly avoided."""
    with path.open("r+b", buffering=0) as file:
        data = file.readall()
        pages = [at for at in range(0, len(data), PAGE_BYTES) if any(data[at : at + PAGE_BYTES])]
        start = random.choice(pages)
        if random.random() < 0.25:
            file.seek(start)
            file.write(bytes(PAGE_BYTES))
            return f"zeroed page {start // PAGE_BYTES}"
        end = start + random.choice((16, STRUCTURE_BYTES, PAGE_BYTES, PAGE_BYTES))
        used = [at for at in range(start, end) if any(data[at : at + 8])]
        offset, bit = random.choice(used or [start]), random.randrange(8)
        file.seek(offset)
        file.write(bytes([data[offset] ^ 1 << bit]))
        return f"flipped bit {bit} of byte {offset - start} in page {start // PAGE_BYTES}"
