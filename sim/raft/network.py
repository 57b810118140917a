"""A network that loses, duplicates, reorders and delays messages, and whose links can be cut."""

from random import Random
from typing import NamedTuple

from petcd.core.raft.types import Message, MessageType

# The next message to arrive is one of this many oldest ones.
REORDERED_MAX = 4
_RARE_TYPES = (MessageType.VOTE_RESP, MessageType.SNAP)


class Packet(NamedTuple):
    """A message in flight. A forwarded message does not name its sender."""

    sender_id: int
    message: Message
    is_lost: bool


class Network:
    """The messages in flight. Lost ones stay in the queue, so that their senders can be told.

    Attributes:
        cut: The links, as (sender, receiver), that lose all messages.
        loss: The probability that another link loses a message.
        copying: The probability of a duplicate, and also of a copy that is delayed for long.
    """

    def __init__(self, rng: Random) -> None:
        self.in_flight: list[Packet] = []
        self.cut: set[tuple[int, int]] = set()
        self.loss = rng.choice([0.0, 0.02, 0.1])
        self.copying = rng.choice([0.0, 0.03, 0.1, 0.1])
        self._rng = rng
        self._reordered_max = REORDERED_MAX
        # One per receiver, type and use of the context, so that rare messages are not displaced.
        self._delayed: dict[int, dict[tuple[int, bool], Packet]] = {}

    def send(self, sender_id: int, message: Message) -> None:
        """Put a message in flight."""
        random = self._rng.random
        is_lost = (sender_id, message.to) in self.cut or random() < self.loss
        packet = Packet(sender_id, message, is_lost)
        self.in_flight.append(packet)
        kind = (message.type, bool(message.context))
        is_rare = message.type in _RARE_TYPES or bool(message.context)
        if random() < self.copying * (5 if is_rare else 1):
            copy = Packet(sender_id, message, is_lost=False)
            self._delayed.setdefault(message.to, {})[kind] = copy
        if random() < self.copying / 2:
            self.in_flight.append(packet)

    def release_delayed(self, receiver_id: int) -> None:
        """Let about half of the delayed copies for a node arrive next."""
        delayed = self._delayed.get(receiver_id, {})
        for kind in list(delayed):
            if self._rng.random() < 0.5:
                self.in_flight.insert(0, delayed.pop(kind))

    def take(self) -> Packet:
        """Remove one of the oldest packets."""
        count = min(len(self.in_flight), self._reordered_max)
        return self.in_flight.pop(int(self._rng.random() * count))

    def end_faults(self) -> None:
        """Deliver all further messages once, and in order."""
        self.cut, self.loss, self.copying, self._reordered_max = set(), 0.0, 0.0, 1
