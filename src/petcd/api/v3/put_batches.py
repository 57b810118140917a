"""Plain puts that one read of a socket brings, proposed together.

Each stays an entry and a request of its own, with its own outcome and time limit. A batch is taken
only when `KvService.put` would propose every put of it as it is.
"""

from typing import Final

from petcd.api.service_host import Finish, Host
from petcd.member.quota import PUT_OVERHEAD_BYTES
from petcd.transport.call import Call
from petcd.wire.hot_puts import internal_puts, parse_plain_puts

# More than an entry's data has beside the value: a short key, tags, lengths, the id.
BESIDE_VALUE_BYTES: Final = 160


class PutBatches:
    """`finish` gets the context (call, body) and the outcome of each put."""

    def __init__(self, host: Host, finish: Finish) -> None:
        self._host = host
        self._finish = finish
        self._applier = host.member.applier

    def take(self, calls: list[Call], bodies: list[bytes]) -> bool:
        """See `Method.take_many`."""
        host = self._host
        if self._applier.users.enabled:
            return False
        room_bytes = min(host.room_bytes - PUT_OVERHEAD_BYTES, host.max_request_bytes)
        puts = parse_plain_puts(bodies, room_bytes - BESIDE_VALUE_BYTES)
        if puts is None:
            return False
        first_id = host.next_request_ids(len(bodies))
        payloads = internal_puts(first_id, bodies)
        self._applier.put_runs.remember_batch(first_id, payloads, puts)
        host.propose_each(first_id, payloads, self._finish, zip(calls, bodies, strict=True))
        return True
