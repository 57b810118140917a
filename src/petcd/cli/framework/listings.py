"""The `--write-out` flag of the `petcd` subcommands that list something."""

import json
from collections.abc import Mapping

from petcd.cli.framework.commands import UsageError
from petcd.cli.framework.flags import STRING, Flag, FlagSet
from petcd.tools.keys.lines import json_bytes

WRITE_OUT = Flag(
    "write-out", STRING, "table", "output format: table (or simple), json", "w", guard=None
)


def wants_json(flags: FlagSet) -> bool:
    """Return whether `--write-out` selects JSON. Raises UsageError."""
    output = flags.string("write-out")
    if output not in ("table", "simple", "json"):
        raise UsageError(f"--write-out must be table or json, not {output!r}")
    return output == "json"


def json_record(fields: Mapping[str, object]) -> str:
    """Format one line of JSON. Keys and values have the format of `petcd dump`."""
    return json.dumps(fields, default=json_bytes, separators=(",", ":"))
