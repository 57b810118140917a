"""Lowers size limits, so that a hundred keys or requests behave as a million do in production.

Blocks of keys are split and merged, reads take many steps, and bounded records overflow. None of
these limits is `Final`, so compiled modules read the lowered values too.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from types import ModuleType
from unittest.mock import patch

from petcd.base import steps
from petcd.core.lease import attached_keys, lessor
from petcd.core.mvcc import (
    compaction,
    history,
    key_map,
    key_queue,
    row_sums,
    sorted_keys,
    turnover,
    walk,
)
from petcd.server import timers
from petcd.server.cycle import mailbox, pending_requests

# The values from which a run draws each limit.
Sizes = dict[tuple[ModuleType, str], tuple[int, ...]]
# A smaller sample makes a loaded index's blocks depend on the process's hash seed.
WHOLE_SAMPLE: Sizes = {
    (key_map, "SAMPLE_SHARDS"): (key_map.SHARDS,),
    (key_map, "SAMPLE_SHARE"): (1,),
}
SIZES: Sizes = {
    (steps, "STEP_KEYS"): (3, 7, 20, 50),
    (steps, "STEP_ROWS"): (2, 5, 20, steps.STEP_ROWS),
    (sorted_keys, "RUN_KEYS"): (8, 16, 16, 32),
    (sorted_keys, "GROUP_RUNS"): (2, 3),
    (sorted_keys, "BATCH_RUNS"): (2, 3),
    (sorted_keys, "FEW_KEYS"): (1, 4),
    (walk, "FEW_KEYS"): (2, 5),
    (turnover, "RECORDS_MAX"): (4, 30, 300),
    (row_sums, "BLOCK_ROWS"): (2, 4, 8),
    (row_sums, "SCAN_BLOCKS"): (2, 3),
    (key_queue, "BLOCK_KEYS"): (1, 5),
    (compaction, "KEY_ROWS_MAX"): (1, 3),
    (history, "FOUND_MAX"): (2, 8, 1024),
    (attached_keys, "LIST_KEYS_MAX"): (2, 10),
    **WHOLE_SAMPLE,
}
SERVER_SIZES: Sizes = {
    (pending_requests, "PENDING_MAX"): (40, 100),
    (mailbox, "FORWARDED_MAX"): (2, 4),
    (lessor, "EXAMINED_MAX"): (3, 10),
    (timers, "CHECKPOINTS_MAX"): (20, 30),
}
# The modules whose limits are imported by name, and the importers in which they are lowered.
_EXPORTERS = (steps, walk, key_map)
_IMPORTERS = ("petcd.core.mvcc.", "petcd.core.member.v2.", "petcd.api.v2.listing")


@contextmanager
def small_sizes(seed: int, sizes: Sizes = SIZES) -> Iterator[None]:
    """Lower the limits. A store must be created and used within one such context."""
    random = Random(f"sizes {seed}")
    importers = [module for name, module in sys.modules.items() if name.startswith(_IMPORTERS)]
    with ExitStack() as stack:
        for (owner, name), values in sizes.items():
            normal, small = getattr(owner, name), random.choice(values)
            holders = [] if owner is steps else [owner]  # a later import must not keep the value
            if owner in _EXPORTERS:
                holders += [
                    module
                    for module in importers
                    if vars(module).get(name) == normal and (module, name) not in SIZES
                ]
            for module in holders:
                stack.enter_context(patch.object(module, name, small))
        yield
