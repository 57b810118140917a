"""Carries a follower's proposals into the log of one term's leader: in order, and at most once.

    follower --TERM_PROP: batch 7, after 6----------> leader   has 6: appends 7
    follower --TERM_PROP: batch 9, after 8----------> leader   has 7: drops 9
    follower <--TERM_PROP_RESP: the last batch is 7-- leader
    follower --TERM_PROP: up to batch 9, after 7----> leader   has 7: appends 8 and 9

A process numbers its batches from 1 in each term. The leader remembers the last number that it has
appended for each process, and appends a message only if that number is the message's predecessor.
A term has one leader in one process, so that number covers every copy of a batch.

Only the leader's report of a gap causes a retransmission, so a slow link or disk causes none. An
empty probe behind the last batch makes the leader notice a gap at the end.

A retransmission merges batches into as few messages as possible. While a stream is down, messages
travel in parallel requests and overtake each other, so only a few get through between two gaps.
A retransmission also omits the proposals that nobody waits for. Their late copies are then dropped,
so no batch is ever appended after a later one.

A message has its last batch's number in `index`, its predecessor in `log_term`, the process in
`context` and the count of retransmissions in `commit`. A report echoes the last two. A follower of
0.7.0 sets neither a predecessor nor a count, and the leader appends each of its higher numbers.
"""

from collections.abc import Mapping

from petcd.core.raft.kinds import EntryType, MessageType
from petcd.core.raft.state import State
from petcd.core.raft.types import Entry, Message


class Sender:
    """The follower's side, within one term. The caller keeps the payloads of the open batches.

    Attributes:
        last: The number of the last batch.
        has_gap: Whether the leader has reported a gap, which `resend` must close.
    """

    def __init__(self, state: State, leader_id: int, origin: bytes) -> None:
        self.term = state.term
        self.last = 0
        self.has_gap = False
        self._state = state
        self._leader_id = leader_id
        self._origin = origin
        self._appended = 0  # according to the last report
        self._attempt = 0

    def send(self, payloads: list[bytes]) -> None:
        """Forward a new batch."""
        self.last += 1
        self._send(self.last, self.last - 1, payloads)

    def probe(self) -> None:
        """Make the leader report a gap if it lacks any batch."""
        self._send(0, self.last, [])

    def hear(self, report: Message) -> None:
        """Take note of a gap, unless a retransmission has followed the message that met the gap."""
        if report.context == self._origin and report.commit == self._attempt:
            self.has_gap, self._appended = True, report.index

    def resend(
        self, open_batches: Mapping[int, list[bytes]], *, count_max: int, bytes_max: int
    ) -> None:
        """Close the gap. `open_batches` has the payloads that are still wanted, by batch number.

        A message of several batches has at most `count_max` payloads and `bytes_max` bytes.
        """
        self.has_gap = False
        self._attempt += 1
        predecessor = self._appended
        merged: list[bytes] = []
        merged_bytes = 0
        for number in sorted(each for each in open_batches if each > self._appended):
            payloads = open_batches[number]
            size_bytes = sum(map(len, payloads))
            fits = len(merged) + len(payloads) <= count_max
            if merged and not (fits and merged_bytes + size_bytes <= bytes_max):
                self._send(number - 1, predecessor, merged)
                predecessor, merged, merged_bytes = number - 1, [], 0
            merged += payloads
            merged_bytes += size_bytes
        self._send(self.last, predecessor, merged)

    def _send(self, number: int, predecessor: int, payloads: list[bytes]) -> None:
        assert self._state.term == self.term, (self._state.term, self.term)
        batch = self._state.message(MessageType.TERM_PROP, self._leader_id)
        batch.index, batch.log_term = number, predecessor
        batch.context, batch.commit = self._origin, self._attempt
        batch.entries = [Entry(EntryType.NORMAL, 0, 0, data) for data in payloads]
        self._state.outbox.append(batch)


class Receiver:
    """The leader's side."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._appended: dict[bytes, int] = {}  # the last batch of each process

    def admit(self, batch: Message) -> bool:
        """Return whether the leader must append a batch now. Report a gap to its sender."""
        appended = self._appended.get(batch.context, 0)
        is_partly_appended = batch.commit > 0 and batch.log_term < appended < batch.index
        # A predecessor is missing, or a late batch has overtaken its retransmission.
        if batch.log_term > appended or is_partly_appended:
            report = self._state.message(MessageType.TERM_PROP_RESP, batch.from_)
            report.index, report.context, report.commit = appended, batch.context, batch.commit
            self._state.outbox.append(report)
            return False
        # A copy, a probe, or a batch that a retransmission has omitted.
        if batch.index <= appended:
            return False
        self._appended[batch.context] = batch.index
        return True
