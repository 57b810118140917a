"""The flags for overload protection.

The `flag_table` module includes these flags and explains the fields of each declaration.
"""

from petcd.memory_budget import DEFAULT_BYTES
from petcd.server.config.flag import Flag, Kind

OVERLOAD = (
    Flag(
        "memory-budget-bytes",
        Kind.UINT,
        str(DEFAULT_BYTES),
        "Maximum memory for buffered requests, responses and watch events. The budget shrinks "
        "automatically to a quarter of the free memory.",
        note="petcd only",
    ),
)
