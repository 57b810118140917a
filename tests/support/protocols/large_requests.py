"""Generates the largest legal and illegal requests of every shape from a message's field table."""

import json
from collections.abc import Iterator
from random import Random
from typing import Any

from petcd.api.json_gateway.shapes import shape_of
from petcd.api.json_gateway.writing import write_message
from petcd.wire.codec import BYTES, MESSAGE, Field, Message
from petcd.wire.kv import Compare, RequestOp, TxnRequest
from petcd.wire.varint import uvarint

Case = tuple[str, bytes]
UNKNOWN = 2000 << 3  # the tag of a varint field that no message has


def target_of(kind: type[Message], field: Field) -> type[Message]:
    target: type[Message] = kind.tables().by_tag[field.number << 3 | field.wire_type][3]
    return target


def filled(kind: type[Message], random: Random, length: int) -> Message:
    """Return a message whose keys, values and strings have `length` random bytes each."""
    values: dict[str, Any] = {}
    for field in kind.FIELDS:
        if field.repeated() or (field.oneof and values):
            continue
        if field.kind == MESSAGE:
            values[field.name] = filled(target_of(kind, field), random, length)
        elif field.kind == BYTES and field.name != "range_end":
            values[field.name] = random.randbytes(length)
        elif field.kind > BYTES:
            values[field.name] = "".join(random.choices('a"\x01<', k=length))
    return kind(**values)


def delimited(field: Field, body: bytes) -> bytes:
    return field.tag + uvarint(len(body)) + body


def paddings(kind: type[Message], random: Random, size: int) -> Iterator[Case]:
    """Yield fields of `size` bytes in total that can follow a valid `kind` message."""
    group = uvarint(UNKNOWN | 3) + b"\x08\1" * (size // 2) + uvarint(UNKNOWN | 4)
    unknown = b"\x78\1" * (size // 2)
    yield random.choice(
        [("unknown fields", unknown), ("a group", group), ("truncated", unknown + b"\x7a\x7f")]
    )
    scalars = [field for field in kind.FIELDS if not field.repeated()]
    lists = [field for field in kind.FIELDS if field.repeated()]
    for field in lists + random.sample(scalars, min(1, len(scalars))):
        yield f"{field.name} repeated", (field.tag + b"\0") * (size // (len(field.tag) + 1))
    for field in lists:
        if field.kind < BYTES:
            yield f"{field.name} packed", delimited(field, b"\1" * size)
    for field in [field for field in scalars if field.kind == MESSAGE][:1]:
        inner = target_of(kind, field)
        for name, padding in paddings(inner, random, size):
            yield (
                f"{field.name}: {name}",
                delimited(field, filled(inner, random, 4).encode() + padding),
            )


def protobuf_cases(kind: type[Message], random: Random, size: int) -> Iterator[Case]:
    """Yield encoded requests of about `size` bytes."""
    for name, padding in paddings(kind, random, size):
        yield name, filled(kind, random, 8).encode() + padding
    yield "long values", filled(kind, random, size // 5).encode()


def json_cases(kind: type[Message], random: Random, size: int) -> Iterator[Case]:
    """Yield JSON requests of about `size` bytes: one for each list, and a choice of the others."""

    def valid(length: int) -> bytes:
        return write_message(shape_of(kind), filled(kind, random, length).encode())

    name = json.dumps(random.choice(kind.FIELDS).proto_name() if kind.FIELDS else "a").encode()
    for field in kind.FIELDS:
        if field.repeated():
            element = b"{}," if field.kind == MESSAGE else b'"",'
            listed = field.name.encode(), element * (size // 3)
            yield f"{field.name} repeated", b'{"%b":[%bnull]}' % listed
    yield "truncated", b"{%b:[" % name + b"[1], " * (size // 5)
    yield "long values", valid(size // 16)
    members = b"".join(b'"%x":0,' % number for number in range(size // 9))
    others = {
        "unknown members": b'{%b"a":%b}' % (members, valid(8)),
        "an array of numbers": b"{%b:[%b1]}" % (name, b"1," * (size // 2)),
        "a long number": b"{%b:%b}" % (name, b"7" * size),
        "escapes": b'{%b:"%b"}' % (name, b"\\u0001\\ud800" * (size // 12)),
        "invalid UTF-8": b'{%b:"%b"}' % (name, b"\xff" * size),
        "deep nesting": b"[" * size,
    }
    yield from random.sample(sorted(others.items()), 2)


def nested_txn(operations: Iterator[RequestOp], size: int) -> TxnRequest:
    """Return a legal transaction of about `size` bytes, with 40 operations in each list."""
    level, used = [], 0
    while used < size * 0.9:
        level.append(next(operations))
        used += len(level[-1].encode()) + 2
    while len(level) > 40:
        lists = [level[at : at + 40] for at in range(0, len(level), 40)]
        level = [RequestOp(request_txn=TxnRequest(success=ops)) for ops in lists]
    return TxnRequest(compare=[Compare(key=b"absent", version=0)], success=level)
