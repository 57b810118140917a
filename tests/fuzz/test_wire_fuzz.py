"""Wire messages on hostile bytes.

There are two invariants. Any bytes decode to a message or raise ``DecodeError``, and what decoded
survives another round trip.  And each reader of ``wire.fast.hot`` gives what the general codec
gives, be it a value or the error.

The bytes are messages built field by field with everything that can be wrong or unusual about them,
then cut or changed.  A failure names the seed and shows the bytes in hex; both repeat it.
"""

import importlib
import pkgutil
import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import petcd.wire
from petcd.wire import codec
from petcd.wire.codec import DecodeError, Field, Message
from petcd.wire.fast import hot
from petcd.wire.internal import InternalRaftRequest
from petcd.wire.kv import KeyValue, PutRequest, RangeRequest
from petcd.wire.raftpb import Entry
from petcd.wire.walpb import Record

ROUNDS = 60  # inputs per message class
HOT_ROUNDS = 4000  # inputs per hot function


def message_classes() -> Iterator[type[Message]]:
    for info in pkgutil.iter_modules(petcd.wire.__path__):
        module = importlib.import_module(f"petcd.wire.{info.name}")
        for cls in vars(module).values():
            declared_here = isinstance(cls, type) and cls.__module__ == module.__name__
            if declared_here and issubclass(cls, Message) and cls is not Message:
                yield cls


CLASSES = sorted(message_classes(), key=lambda cls: (cls.__module__, cls.__name__))


class Soup:
    """Makes bytes that are nearly messages."""

    def __init__(self, seed: str) -> None:
        self.rng = random.Random(seed)

    def number(self) -> int:
        """An integer of any length, often at the edge of one."""
        n = self.rng.getrandbits(self.rng.choice((1, 3, 7, 8, 14, 15, 21, 28, 32, 35, 63, 64)))
        return self.rng.choice((n, n, 0, 1, (1 << 64) - 1, 1 << 63))

    def varint(self, n: int) -> bytes:
        """``n``, sometimes padded with zero bytes, and sometimes longer than allowed."""
        out = bytearray()
        while n > 127:
            out.append(n & 127 | 128)
            n >>= 7
        out.append(n)
        if self.rng.random() < 0.02:
            out[-1] |= 128
            out += b"\x80" * self.rng.randrange(10) + self.rng.choice((b"\0", b"\x02", b"\x7f"))
        return bytes(out)

    def length(self, data: bytes) -> bytes:
        return self.varint(len(data)) + data

    def blob(self) -> bytes:
        size = self.rng.choice((0, 1, 3, 3, 20, 127, 128, 300))
        return self.rng.choice((b"k", b"\xff", b"\xc3\xa9\0")) * size

    def unknown(self, number: int, depth: int = 0) -> bytes:
        """A field of any wire type, groups and illegal ones included."""
        wire_type = self.rng.choice((0, 0, 1, 2, 2, 3, 3, 4, 5, 6, 7))
        head = self.varint(number << 3 | wire_type)
        if wire_type == 0:
            return head + self.varint(self.number())
        if wire_type == 1:
            return head + b"\x55" * 8
        if wire_type == 2:
            return head + self.length(self.blob())
        if wire_type == 3 and depth < 3:
            inner = b"".join(self.unknown(self.any_number(), depth + 1) for _ in range(2))
            end = number if self.rng.random() < 0.9 else number + 1
            return head + self.rng.choice((b"", inner)) + self.varint(end << 3 | 4)
        if wire_type == 5:
            return head + b"\x55" * 4
        return head

    def any_number(self) -> int:
        return self.rng.choice((0, 1, 2, 15, 16, 99, 2047, 2048, 70000, (1 << 29) - 1, 1 << 29))

    def value(self, f: Field, cls: type[Message], depth: int) -> bytes:
        """A field's tag and a value of its kind."""
        head = self.varint(f.number << 3 | f.wire_type)
        if f.kind == codec.MESSAGE:
            target: Any = f.target
            if isinstance(target, str):
                target = getattr(importlib.import_module(cls.__module__), target)
            return head + self.length(self.message(target, depth - 1) if depth else b"")
        if f.mode == codec.PACKED:
            return head + self.length(b"".join(self.varint(self.number()) for _ in range(3)))
        if f.wire_type == 0:
            return head + self.varint(self.number())
        if f.kind == codec.BYTES:
            return head + self.length(self.blob())
        text = self.rng.choice((b"", b"name", "né".encode(), b"\xed\xa0\x80", b"\xff"))
        return head + self.length(text)

    def message(self, cls: type[Message], depth: int) -> bytes:
        fields = sorted(cls.FIELDS, key=lambda f: f.number)
        chosen = [f for f in fields if self.rng.random() < 0.6][:8]
        if self.rng.random() < 0.3 and fields:
            chosen += [self.rng.choice(fields) for _ in range(2)]
        if self.rng.random() < 0.2:
            self.rng.shuffle(chosen)
        parts = [self.value(f, cls, depth) for f in chosen]
        if self.rng.random() < 0.15:
            known = [f.number for f in fields]
            number = self.rng.choice([*known, self.any_number(), self.any_number()])
            parts.insert(self.rng.randrange(len(parts) + 1), self.unknown(number))
        return b"".join(parts)

    def bytes(self, cls: type[Message]) -> bytes:
        """A message of the class, in one case of three corrupted."""
        data = bytearray(self.message(cls, 3))
        damage = self.rng.randrange(9)
        if damage == 0:
            del data[self.rng.randrange(len(data) + 1) :]
        elif damage == 1 and data:
            data[self.rng.randrange(len(data))] = self.rng.randrange(256)
        elif damage == 2:
            at = self.rng.randrange(len(data) + 1)
            data[at:at] = self.rng.randbytes(self.rng.randrange(1, 12))
        return bytes(data)


@pytest.mark.parametrize("cls", CLASSES, ids=lambda c: f"{c.__module__[11:]}.{c.__name__}")
def test_any_bytes_decode_or_raise_decode_error(cls: type[Message]) -> None:
    soup = Soup(cls.__name__)
    for _ in range(ROUNDS):
        data = soup.bytes(cls)
        try:
            message = cls.decode(data)
        except DecodeError:
            continue
        except Exception as error:  # any other exception is a failure
            pytest.fail(f"{cls.__name__}.decode(bytes.fromhex({data.hex()!r})): {error!r}")
        again = cls.decode(message.encode())
        assert again.encode() == message.encode(), data.hex()


def test_random_bytes_decode_or_raise_decode_error() -> None:
    rng = random.Random("noise")
    for _ in range(4000):
        data = rng.randbytes(rng.randrange(24))
        cls = rng.choice(CLASSES)
        try:
            cls.decode(data)
        except DecodeError:
            pass
        except Exception as error:
            pytest.fail(f"{cls.__name__}.decode(bytes.fromhex({data.hex()!r})): {error!r}")


def general_put(data: bytes) -> Any:
    m = PutRequest.decode(data)
    return m.key, m.value, m.lease, m.prev_kv, m.ignore_value, m.ignore_lease


def general_meta(data: bytes) -> Any:
    m = KeyValue.decode(data)
    return m.create_revision, m.mod_revision, m.version, m.lease


def general_without_value(data: bytes) -> Any:
    m = KeyValue.decode(data)
    m.value = b""
    return m.encode()


def general_entry(data: bytes) -> Any:
    m = Entry.decode(data)
    return m.Type, m.Term, m.Index, m.Data or b""


def general_record(data: bytes) -> Any:
    m = Record.decode(data)
    return m.type, m.crc, m.data or b""


READERS: list[tuple[type[Message], Callable[[bytes], Any], Callable[[bytes], Any]]] = [
    (PutRequest, hot.parse_put, general_put),
    (KeyValue, hot.decode_kv_meta, general_meta),
    (KeyValue, hot.decode_kv_key_meta, lambda d: (KeyValue.decode(d).key, *general_meta(d))),
    (KeyValue, hot.kv_key, lambda d: KeyValue.decode(d).key),
    (KeyValue, hot.kv_value, lambda d: KeyValue.decode(d).value),
    (KeyValue, hot.kv_without_value, general_without_value),
    (Entry, hot.parse_raft_entry, general_entry),
    (Record, hot.parse_wal_record, general_record),
]


def outcome(read: Callable[[bytes], Any], data: bytes) -> Any:
    try:
        return read(data)
    except DecodeError:
        return DecodeError


@pytest.mark.parametrize(("cls", "read", "general"), READERS, ids=lambda x: x.__name__)
def test_hot_readers_equal_the_general_codec_on_any_bytes(
    cls: type[Message], read: Callable[[bytes], Any], general: Callable[[bytes], Any]
) -> None:
    soup = Soup(read.__name__)
    errors = 0
    for _ in range(HOT_ROUNDS):
        data = soup.bytes(cls)
        expected = outcome(general, data)
        errors += expected is DecodeError
        assert outcome(read, data) == expected, data.hex()
    assert HOT_ROUNDS // 20 < errors < HOT_ROUNDS // 2, "the soup is too thick or too thin"


def test_a_plain_get_is_recognised_only_when_the_general_codec_sees_one() -> None:
    soup = Soup("parse_range_key")
    found = 0
    for _ in range(HOT_ROUNDS):
        data = soup.bytes(RangeRequest)
        if soup.rng.random() < 0.5:
            data = soup.value(RangeRequest.FIELDS[0], RangeRequest, 0) + soup.rng.choice(
                (b"", b"", b"\x38\x01", b"\x38\x00", b"\x38\x02", b"\x40\x01", b"\x38", b"\x38\x80")
            )
        key = hot.parse_range_key(data)
        if key is not None:
            found += 1
            request = RangeRequest.decode(data)
            plain = RangeRequest(key=key, serializable=request.serializable)
            assert request == plain, data.hex()
    assert found > HOT_ROUNDS // 20


def test_an_entry_splits_as_the_general_codec_reads_it() -> None:
    soup = Soup("parse_internal")
    split = 0
    for _ in range(HOT_ROUNDS):
        data = usual_entry(soup) if soup.rng.random() < 0.5 else soup.bytes(InternalRaftRequest)
        try:
            message = InternalRaftRequest.decode(data)
        except DecodeError:
            assert is_refused_or_has_a_damaged_part(data), data.hex()
            continue
        fields = [f for f in InternalRaftRequest.FIELDS if f.number not in (1, 100)]
        present = [f for f in fields if getattr(message, f.name) is not None]
        if len(present) > 1:
            assert outcome(hot.parse_internal, data) is DecodeError, data.hex()
            continue
        split += 1
        header = message.header
        request_id, number, body = hot.parse_internal(data)
        assert request_id == (message.ID or (header.ID if header else 0)), data.hex()
        assert number == (present[0].number if present else 0), data.hex()
        if present:
            request = getattr(message, present[0].name)
            assert type(request).decode(body) == request, data.hex()
        expected = (header.ID, header.username, header.auth_revision) if header else (0, "", 0)
        assert hot.parse_internal_header(data) == expected, data.hex()
        signed = (request_id, number, body, *expected[1:])
        assert hot.parse_signed(data) == signed, data.hex()
    assert split > HOT_ROUNDS // 3


def is_refused_or_has_a_damaged_part(data: bytes) -> bool:
    """What is wrong may lie in the request, which is not looked into, or in an unused header."""
    try:
        _, number, body = hot.parse_internal(data)
        hot.parse_internal_header(data)
        targets = {f.number: f.target for f in InternalRaftRequest.FIELDS}
        target: Any = targets[number]
        target.decode(body)
    except DecodeError:
        return True
    return False


def usual_entry(soup: Soup) -> bytes:
    """One request and a header, as a member writes them, now and then changed in one byte."""
    number = soup.rng.choice([f.number for f in InternalRaftRequest.FIELDS])
    request_id = soup.number()
    size = soup.rng.choice((0, 5, 127, 128, 300))
    put = PutRequest(key=b"k", value=b"v" * size, lease=soup.rng.choice((0, 7)))
    body = put.encode() if number == 4 else b""
    user = soup.rng.choice((("", 0), ("ann", 7), ("r\u00f6\u00f6t", 300)))
    data = bytearray(hot.internal_request(request_id, number, body, *user))
    if soup.rng.random() < 0.3:
        data[soup.rng.randrange(len(data))] = soup.rng.randrange(256)
    return bytes(data)
