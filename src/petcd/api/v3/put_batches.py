"""Plain puts that one read of a socket brings, proposed and answered together.

Each stays an entry and a request of its own, and is finished alone unless the log has the batch
whole. A batch is taken only when `KvService.put` would propose every put of it as it is.
"""

from itertools import repeat
from typing import Any, Final

from petcd.api.service_host import Finish, Host
from petcd.member.put_runs import Revisions
from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.transport.http2.call import Call
from petcd.wire.hot_answers import HeaderFields
from petcd.wire.hot_puts import internal_puts, parse_plain_puts

# More than an entry's data has beside the value: a short key, tags, lengths, the id.
BESIDE_VALUE_BYTES: Final = 160


class PutBatches:
    """`finish_one` gets the context (call, body) and the outcome of a put that is applied, or
    refused, apart from the others."""

    def __init__(self, host: Host, finish_one: Finish) -> None:
        self._host = host
        self._finish_one = finish_one
        self._applier = host.member.applier
        self._header_fields = HeaderFields(host.header_prefix)

    def take(self, calls: list[Call], bodies: list[bytes]) -> bool:
        """See `Method.take_many`."""
        host = self._host
        if self._applier.users.enabled:
            return False
        headroom_bytes = min(host.headroom_bytes - PUT_OVERHEAD_BYTES, host.max_request_bytes)
        puts = parse_plain_puts(bodies, headroom_bytes - BESIDE_VALUE_BYTES)
        if puts is None:
            return False
        first_id = host.next_request_ids(len(bodies))
        payloads = internal_puts(first_id, bodies)
        self._applier.put_runs.remember_batch(first_id, payloads, puts)
        contexts = zip(calls, bodies, repeat((first_id, calls)), strict=False)
        host.propose_each(first_id, payloads, self._finish, contexts)
        return True

    def _finish(self, context: tuple[Any, ...], outcome: object) -> None:
        """Of a batch that is applied whole, the first put is told the revisions of all."""
        if not isinstance(outcome, Revisions):
            self._finish_one(context[:2], outcome)
            return
        first_id, calls = context[2]
        self._host.forget_each(first_id + 1, len(calls) - 1)
        term = self._host.member.node.raft.term
        answers = self._header_fields.counting(outcome.first, len(calls), term)
        calls[0].engine.reply_many(calls, answers)
