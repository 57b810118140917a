"""The options that determine a simulation run, and their command-line form."""

from collections.abc import Sequence
from typing import NamedTuple


class Options(NamedTuple):
    """The options of one simulation run. `HELP` describes the fields."""

    seed: int = 1
    members: int = 0
    duration_s: float = 120.0
    operations_per_s: float = 50.0
    clients: int = 10
    watchers: int = 3
    faults: bool = True
    kinds: str = ""
    interval_s: float = 0.0
    features: str = ""
    bounds: str = ""
    setups: str = ""
    search_factor: int = 1

    def text(self) -> str:
        """Format the seed and all non-default options as command-line flags."""
        words = [f"--seed {self.seed}"]
        for name, value, default in zip(self._fields[1:], self[1:], _DEFAULTS[1:], strict=True):
            if value != default:
                flag = name.replace("_", "-")
                shown = value if isinstance(value, str) else f"{value:g}"
                words.append(f"--no-{flag}" if value is False else f"--{flag} {shown}")
        return " ".join(words)

    @classmethod
    def parse(cls, words: Sequence[str]) -> Options:
        """The inverse of `text`. Raises ValueError."""
        found: dict[str, object] = {}
        rest = list(words)
        while rest:
            name = rest.pop(0).removeprefix("--").replace("-", "_")
            if name.startswith("no_"):
                found[name.removeprefix("no_")] = False
            elif name in cls._fields and rest:
                kind = type(cls._field_defaults[name])
                found[name] = kind(rest.pop(0))
            else:
                raise ValueError(f"unknown option --{name.replace('_', '-')}")
        return cls(**found)  # type: ignore[arg-type]


_DEFAULTS = tuple(Options._field_defaults.values())
HELP = {
    "seed": "seed of the first run; determines all random choices",
    "members": "number of members; 0 lets the seed choose, usually three",
    "duration_s": "simulated seconds of fault injection per run",
    "operations_per_s": "target number of requests per simulated second",
    "clients": "number of clients, each with one request in flight",
    "watchers": "number of watches on all keys",
    "kinds": "fault types, such as power-cut,split; if empty, the seed chooses",
    "interval_s": "average seconds between faults; 0 lets the seed choose",
    "features": "optional features, such as quota,v2, or none; if empty, the seed chooses",
    "bounds": "pinned bounds, such as production,snapshot_count=10; the seed chooses the others",
    "setups": "changes that make a rare situation frequent, such as slow-links,slow-steps",
    "search_factor": "multiplier for the checker's search limit",
}
