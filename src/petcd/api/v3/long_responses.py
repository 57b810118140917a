"""Builds and encodes a response with long lists in steps."""

from collections.abc import Generator

from petcd.api.errors import status_of
from petcd.base.task_start import run_for
from petcd.transport.http2.call import UnaryCall
from petcd.wire.codec import Message
from petcd.wire.stepwise import encode_parts_steps, release_steps

Building = Generator[None, None, Message]
"""A generator that returns a response, or raises the error to respond with."""


def reply_in_steps(call: UnaryCall, building: Building, name: str) -> None:
    """Run `building`, encode its result and respond. `name` identifies the work in log lines."""
    run_for(call, _encoded(building), _reply, call, name=name)


def _encoded(building: Building) -> Generator[None, None, list[bytes]]:
    response = yield from building
    parts = yield from encode_parts_steps(response)
    if len(parts) > 1:
        yield from release_steps(response)
    return parts


def _reply(call: UnaryCall, outcome: object) -> None:
    if isinstance(outcome, Exception):
        call.fail(*status_of(outcome))
        return
    assert isinstance(outcome, list), outcome
    if len(outcome) == 1:
        call.reply(outcome[0])
    else:
        call.reply_parts(outcome)
