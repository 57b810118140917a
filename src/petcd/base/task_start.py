"""Functions with which request handlers start tasks of the scheduler."""

from collections.abc import Callable
from typing import Any

from petcd.base.scheduler import Done, Share, Steps, Wakeup


def created_later(create: Callable[..., Steps], *arguments: object) -> Steps:
    """Return the steps of `create(*arguments)`, but call `create` only in the first step.

    Use this if `create` captures state, such as the current revision, that could be outdated by the
    time that a queued task starts.
    """
    return (yield from create(*arguments))


def run_for(caller: object, steps: Steps, done: Done, context: Any, *, name: str) -> None:
    """Like `Scheduler.run`, on the scheduler of the caller's connection.

    If `caller` has no connection, all steps run inside this call, and `steps` must not wait.
    """
    share: Share | None = getattr(caller, "share", None)
    if share is not None:
        share.scheduler.run(steps, done, context, name=name, caller=caller)
        return
    outcome: object
    try:
        while True:
            yielded = next(steps)
            assert not isinstance(yielded, Wakeup), f"{name} waits, but has no scheduler"
    except StopIteration as end:
        outcome = end.value
    except Exception as error:  # the caller receives the error as the outcome
        outcome = error
    done(context, outcome)
