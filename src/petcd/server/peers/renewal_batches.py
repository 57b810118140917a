"""Forwards lease renewals to the leader, in batches once too many requests are in flight.

A forwarded renewal occupies a connection for two round trips, and a member has a limited number of
connections to each peer. With one request per renewal, slow links would let only a few dozen
renewals per second reach the leader, and the other leases would expire.

    request     BATCH, then the body of each single request
    response    the HTTP status (2 bytes) and the body of each single response, in the same order

Each part follows its length (1 byte). `BATCH` is not valid protobuf, so a leader that does not know
batches rejects the request, and the renewals are retried.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Callable
from functools import partial
from typing import Final

from petcd.base import steps
from petcd.core.member import Member
from petcd.server.peers.network import PeerCalls

RENEW_PATH = "/leases"
BATCH = b"\x00\x00batch"
# The leader rejects a larger batch.
BATCH_PARTS_MAX: Final = 128
# Half of the connections to a peer, so that other requests still find a connection.
IN_FLIGHT_MAX = 64

Respond = Callable[[int, bytes], None]


class RenewalBatches:
    """The renewals that a follower is forwarding. `timeout_s` is the timeout of a batch."""

    def __init__(self, member: Member, calls: PeerCalls, timeout_s: float) -> None:
        self._member = member
        self._calls = calls
        self._timeout_s = timeout_s
        # Both are by leader, so that a leader that hangs delays no request to its successor.
        self._in_flight: Counter[int] = Counter()
        self._waiting: defaultdict[int, deque[tuple[bytes, Respond]]] = defaultdict(deque)

    def ask(self, leader_id: int, body: bytes, timeout_s: float, done: Respond) -> None:
        """Like `PeerCalls.ask`, for one renewal."""
        is_petcd = self._member.membership.kind_of(leader_id)
        if self._in_flight[leader_id] >= IN_FLIGHT_MAX and is_petcd:
            self._waiting[leader_id].append((body, done))
        else:
            self._send(leader_id, body, timeout_s, done)

    def _send(self, leader_id: int, body: bytes, timeout_s: float, done: Respond) -> None:
        self._in_flight[leader_id] += 1
        self._calls.ask(
            leader_id, RENEW_PATH, body, timeout_s, partial(self._ended, leader_id, done)
        )

    def _ended(self, leader_id: int, done: Respond, status: int, body: bytes) -> None:
        self._in_flight[leader_id] -= 1
        waiting = self._waiting[leader_id]
        while waiting and leader_id != self._member.leader_id:
            waiting.popleft()[1](0, b"")
        if waiting:
            count = min(len(waiting), steps.STEP_REQUESTS, BATCH_PARTS_MAX)
            batch = [waiting.popleft() for _ in range(count)]
            request = BATCH + _join([single for single, _ in batch])
            distribute = partial(_distribute, [callback for _, callback in batch])
            self._send(leader_id, request, self._timeout_s, distribute)
        done(status, body)


def _distribute(callbacks: list[Respond], status: int, body: bytes) -> None:
    parts = _split(body) if status == 200 else []
    if len(parts) != len(callbacks):
        parts = [b""] * len(callbacks)  # status 0: no response
    for done, part in zip(callbacks, parts, strict=True):
        done(int.from_bytes(part[:2], "big"), part[2:])


def serve_batch(body: bytes, serve: Callable[[bytes, Respond], None], respond: Respond) -> None:
    """Pass each renewal of a batch to `serve`, and respond once all of them have ended."""
    requests = _split(body.removeprefix(BATCH))
    responses: dict[int, bytes] = {}

    def ended(position: int, status: int, response: bytes) -> None:
        responses[position] = status.to_bytes(2, "big") + response
        if len(responses) == len(requests):
            respond(200, _join([responses[each] for each in range(len(requests))]))

    if not requests:
        respond(400, b"malformed batch of renewals\n")
    for position, request in enumerate(requests):
        serve(request, partial(ended, position))


def _join(parts: list[bytes]) -> bytes:
    return b"".join(bytes([len(part)]) + part for part in parts)


def _split(data: bytes) -> list[bytes]:
    """Reverse `_join`. Return no parts if `data` is truncated or has too many parts."""
    parts: list[bytes] = []
    position = 0
    while position < len(data) and len(parts) < BATCH_PARTS_MAX:
        start = position + 1
        position = start + data[position]
        parts.append(data[start:position])
    return parts if position == len(data) else []
