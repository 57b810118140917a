"""Tells the user of a long-running command when its queue or topic stops working, and recovers."""

from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event, Thread

from petcd.cli.ctl.session import Session
from petcd.client.blocking.lifecycle import Stateful

POLL_S = 0.5
"""How often the recipe's error is read, which makes no request."""


@contextmanager
def reporting_outages(session: Session, recipe: Stateful) -> Iterator[None]:
    """Print each new kind of error that `recipe` retries, and each recovery, to stderr."""
    ended, name = Event(), session.args[0]

    def report() -> None:
        kinds: set[type] = set()
        while not ended.wait(POLL_S):
            if (error := recipe.error) is not None and type(error) not in kinds:
                session.console.error_line(f"cannot read {name!r}, retrying: {error}")
                kinds.add(type(error))
            elif kinds and recipe.state == "running":
                session.console.error_line(f"reading {name!r} again")
                kinds.clear()

    try:
        Thread(target=report, daemon=True).start()
        yield
    finally:
        ended.set()
