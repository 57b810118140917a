"""Other encodings of a message, which petcd's decoder reads as the same message.

At every depth, numbers are padded or overflow, and fields are reordered, overridden, split, unknown
or written although they have their default value.
"""

import random
from collections.abc import Iterator

from petcd.wire import auth, rpcs
from petcd.wire.codec import BOOL, BYTES, ENUM, IMPLICIT, MESSAGE, Field, Message
from petcd.wire.maintenance import AlarmAction, AlarmRequest
from petcd.wire.varint import MASK_64, uvarint
from petcd.wire.walking import text_bytes
from tests.support.comparison.random_histories import History

UNKNOWN_NUMBERS = (15, 77, 2047, (1 << 29) - 1)


def varied(message: Message, chance: random.Random) -> bytes:
    """Returns an encoding with a few or with many variations."""
    return _Encoder(chance, chance.choice((0.02, 0.1, 0.5))).encode(message)


def requests(chance: random.Random, count: int) -> Iterator[tuple[str, Message]]:
    """Yields (path, request) for each kind of v3 request that a client can get into the log."""
    history = History(chance)
    makers = (history.put, history.txn, history.delete, history.grant, history.revoke)
    for number in range(count):
        step = chance.choices(makers, (8, 12, 2, 2, 1))[0]()
        yield step.path, step.request
        if number % 50 == 49:
            yield from _rare_requests(f"name{number}", compact_revision=number // 25)


def _rare_requests(name: str, *, compact_revision: int) -> Iterator[tuple[str, Message]]:
    permission = auth.Permission(permType=1, key=b"a")
    for rpc, fields in (
        (rpcs.KV["Compact"], {"revision": compact_revision}),
        (rpcs.AUTH["RoleAdd"], {"name": name}),
        (rpcs.AUTH["RoleGrantPermission"], {"name": name, "perm": permission}),
        (rpcs.AUTH["RoleRevokePermission"], {"role": name, "key": b"a"}),
        (rpcs.AUTH["UserAdd"], {"name": name, "options": auth.UserAddOptions(no_password=True)}),
        (rpcs.AUTH["UserGrantRole"], {"user": name, "role": name}),
    ):
        yield rpc.path.decode(), rpc.request(**fields)
    yield rpcs.MAINTENANCE["Alarm"].path.decode(), AlarmRequest(action=AlarmAction.GET)


class _Encoder:
    def __init__(self, chance: random.Random, probability: float) -> None:
        self._chance = chance
        self._probability = probability

    def _varies(self) -> bool:
        return self._chance.random() < self._probability

    def encode(self, message: Message) -> bytes:
        return b"".join(self._records(message))

    def _records(self, message: Message) -> list[bytes]:
        """Returns the encoded fields. Those of one field, or of one oneof, keep their order."""
        groups = [self._occurrences(message, field) for field in message.FIELDS]
        if self._varies():
            groups.append([self._unknown_field()])
        turns = [group for group in groups for _ in group]
        if self._varies():
            self._chance.shuffle(turns)
        return [group.pop(0) for group in turns]

    def _occurrences(self, message: Message, field: Field) -> list[bytes]:
        value = getattr(message, field.name)
        if field.repeated():
            return [self._field(field, element) for element in value]
        if value is None:
            return []
        if field.kind == MESSAGE and field.mode == IMPLICIT and self._varies():
            return [self._delimited(field.number, part) for part in [b"", *self._records(value)]]
        if field.mode == IMPLICIT and field.kind != MESSAGE and not value and not self._varies():
            return []
        if not self._varies():
            return [self._field(field, value)]
        rivals = [one for one in message.FIELDS if field.oneof and one.oneof == field.oneof]
        return [self._overridden(self._chance.choice(rivals or [field])), self._field(field, value)]

    def _overridden(self, field: Field) -> bytes:
        if field.kind < BYTES:
            return self._number(field.number << 3) + self._number(1)
        return self._delimited(field.number, b"" if field.kind == MESSAGE else b"\0")

    def _field(self, field: Field, value) -> bytes:
        if field.kind == MESSAGE:
            return self._delimited(field.number, self.encode(value))
        if field.kind >= BYTES:
            data = value if field.kind == BYTES else text_bytes(value)
            return self._delimited(field.number, data)
        number = value & MASK_64
        if field.kind == BOOL and value and self._varies():
            number = self._chance.choice((2, 128, 1 << 32, 1 << 63))
        elif field.kind == ENUM and self._varies():
            number ^= 1 << self._chance.randrange(32, 64)
        return self._number(field.number << 3) + self._number(number)

    def _delimited(self, number: int, data: bytes) -> bytes:
        return self._number(number << 3 | 2) + self._number(len(data)) + data

    def _number(self, number: int) -> bytes:
        shortest = uvarint(number)
        if not self._varies():
            return shortest
        size = self._chance.choice((min(len(shortest) + 1, 10), 10))
        groups = [number >> 7 * index & 127 for index in range(size)]
        if size == 10 and self._chance.random() < 0.5:
            groups[9] |= 2 << self._chance.randrange(6)  # a bit beyond the 64th
        return bytes([group | 128 for group in groups[:-1]] + groups[-1:])

    def _unknown_field(self) -> bytes:
        tag = self._chance.choice(UNKNOWN_NUMBERS) << 3
        return self._chance.choice(
            (
                self._number(tag) + self._number(5),
                self._number(tag | 1) + bytes(8),
                self._delimited(tag >> 3, b"\x12\0"),
                self._number(tag | 3) + b"\x08\1" + self._number(tag | 4),
                self._number(tag | 5) + bytes(4),
            )
        )
