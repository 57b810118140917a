"""Handles puts in batches: the puts that arrive in one socket read are proposed together.

Only puts that set no options are batched. Each put remains its own request and its own Raft entry.
The responses are sent together only if the batch's entries are applied together, with no other
entry between them. Otherwise each put gets its response separately. Puts are batched only if they
are certain to pass every check in `KvService.put`, such as the permission, size and quota checks.
"""

from itertools import repeat
from typing import Any, Final

from petcd.api.service_host import Finish, Host
from petcd.member.put_runs import Revisions
from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.transport.http2.call import Call
from petcd.wire.hot_puts import internal_puts, parse_plain_puts
from petcd.wire.hot_responses import HeaderFields

# The Raft entry of a batched put is at most this many bytes larger than the put's value. This
# overhead covers a key of less than 128 bytes, the protobuf tags and lengths, and the request ID.
ENTRY_OVERHEAD_BYTES: Final = 160


class PutBatches:
    """Proposes puts in batches and responds to them.

    If a put is applied or rejected separately from the rest of its batch, the callback
    `finish_one((call, body), outcome)` is called to respond to that put.
    """

    def __init__(self, host: Host, finish_one: Finish) -> None:
        self._host = host
        self._finish_one = finish_one
        self._applier = host.member.applier
        self._header_fields = HeaderFields(host.header_prefix)

    def take(self, calls: list[Call], bodies: list[bytes]) -> bool:
        """Propose the puts as one batch and return True. Implements `Method.take_many`.

        Returns False, and proposes nothing, if the puts must be handled one at a time.
        """
        host = self._host
        if self._applier.users.enabled:
            return False
        headroom_bytes = min(host.headroom_bytes - PUT_OVERHEAD_BYTES, host.max_request_bytes)
        puts = parse_plain_puts(bodies, headroom_bytes - ENTRY_OVERHEAD_BYTES)
        if puts is None:
            return False
        first_id = host.next_request_ids(len(bodies))
        payloads = internal_puts(first_id, bodies)
        self._applier.put_runs.remember_batch(first_id, payloads, puts)
        contexts = zip(calls, bodies, repeat((first_id, calls)), strict=False)
        host.propose_each(first_id, payloads, self._finish, contexts)
        return True

    def _finish(self, context: tuple[Any, ...], outcome: object) -> None:
        """Respond to one put, or to a whole batch.

        If the batch's entries were applied together, this method is called only for the first put,
        and `outcome` is a `Revisions` object that covers all puts of the batch.
        """
        if not isinstance(outcome, Revisions):
            self._finish_one(context[:2], outcome)
            return
        first_id, calls = context[2]
        self._host.forget_each(first_id + 1, len(calls) - 1)
        term = self._host.member.node.raft.term
        responses = self._header_fields.counting(outcome.first, len(calls), term)
        calls[0].engine.reply_many(calls, responses)
