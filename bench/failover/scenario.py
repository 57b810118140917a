"""The input and the result of a failover scenario."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple


class Setup(NamedTuple):
    """What a scenario runs against. The scenario starts and stops its own members.

    Attributes:
        kind: The kind of `testkit.servers.Server` to start: `petcd` or `etcd`.
        is_quick: Whether to use small sizes, which only show that the scenario works.
    """

    kind: str
    is_quick: bool

    @property
    def is_petcd(self) -> bool:
        return self.kind == "petcd"


class Result(NamedTuple):
    """What a scenario measured.

    Attributes:
        figures: The measurements, as one line of text.
        targets: Whether the server met each target, by the target's description.
    """

    figures: str
    targets: dict[str, bool]


class Skipped(Exception):
    """The scenario cannot run on this machine or against this server. The message says why."""


# The docstring of a scenario is its one-line description in the output and in `--help`.
Scenario = Callable[[Setup], Awaitable[Result]]
