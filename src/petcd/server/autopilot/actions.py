"""Logs and counts automatic actions, so that an operator can tell what a member did and why."""

from dataclasses import dataclass

from petcd.base.prometheus import Family, counter
from petcd.server.observability.log import LogLines


@dataclass(slots=True)
class Action:
    """One type of automatic action. `total` is how often this member has taken the action."""

    log: LogLines
    name: str
    message: str
    total: int = 0

    def record(self, reason: str, **fields: object) -> None:
        """Count the action, and write one log line with `reason` and `fields`."""
        self.total += 1
        self.log.info(self.message, action=self.name, reason=reason, **fields)


class Actions:
    """All types of automatic action of one member."""

    def __init__(self, log: LogLines) -> None:
        self._log = log
        self._by_name: dict[str, Action] = {}

    def declare(self, name: str, message: str) -> Action:
        """Add a type of action. Call this at startup, so that its metric starts at 0.

        `name` is the metric's `action` label, and `message` is the text of the log line.
        """
        assert name not in self._by_name, name
        self._by_name[name] = action = Action(self._log, name=name, message=message)
        return action

    def families(self) -> list[Family]:
        """Return the counter of automatic actions."""
        text = "The total number of automatic cluster operations that this member started."
        totals = [((name,), action.total) for name, action in sorted(self._by_name.items())]
        return [counter("petcd_automatic_actions_total", text, totals, by=("action",))]
