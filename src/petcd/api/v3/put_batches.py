"""Proposes and responds to plain puts in batches, one batch per socket read.

Each put remains its own request and its own Raft entry. The responses are sent together only if the
whole batch is applied contiguously. A batch is accepted only if `KvService.put` would propose each
of its puts unchanged.
"""

from itertools import repeat
from typing import Any, Final

from petcd.api.service_host import Finish, Host
from petcd.member.put_runs import Revisions
from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.transport.http2.call import Call
from petcd.wire.hot_puts import internal_puts, parse_plain_puts
from petcd.wire.hot_responses import HeaderFields

# An upper bound on an entry's size without the value: a short key, tags, lengths and the ID.
ENTRY_OVERHEAD_BYTES: Final = 160


class PutBatches:
    """Batches puts. `finish_one` receives the context (call, body) and the outcome of each put that
    is applied or rejected separately from its batch."""

    def __init__(self, host: Host, finish_one: Finish) -> None:
        self._host = host
        self._finish_one = finish_one
        self._applier = host.member.applier
        self._header_fields = HeaderFields(host.header_prefix)

    def take(self, calls: list[Call], bodies: list[bytes]) -> bool:
        """Propose the puts as a batch, or return False to decline (`Method.take_many`)."""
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

        If the batch was applied contiguously, the outcome of its first put has the revisions of all
        its puts.
        """
        if not isinstance(outcome, Revisions):
            self._finish_one(context[:2], outcome)
            return
        first_id, calls = context[2]
        self._host.forget_each(first_id + 1, len(calls) - 1)
        term = self._host.member.node.raft.term
        responses = self._header_fields.counting(outcome.first, len(calls), term)
        calls[0].engine.reply_many(calls, responses)
