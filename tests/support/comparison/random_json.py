"""Random requests for the JSON gateway: what clients send, and what they should not.

Three in four fields hold what belongs there, under either of their names, numbers also as strings.
The others are of the wrong type, not base64, too large or null; some requests have unknown fields,
both names of one, or corrupt text.

Left out is what always differs between two servers (status, hashes), what waits (locks, campaigns),
what would end the comparison (members, enabling auth), what makes etcd grant leases of its own
(elections), and enum numbers without a name, which crash etcd 3.5.1. Leases have long TTLs, so that
none expires meanwhile.
"""

import json
from base64 import b64encode
from random import Random
from typing import Any

from petcd.api.json_gateway.routes import PREFIX
from petcd.api.json_gateway.shapes import Row, Shape, shape_of
from petcd.wire.rpcs import json_routes
from petcd.wire.walking import BOOL, BYTES, ENUM, MESSAGE, STRING

KEYS = (b"a", b"b", b"c", b"d/1", b"d/2", b"\0", b"")
NUMBERS = (0, 1, 2, 3, 11, 12, -1)
PATHS = {
    "kv/range": 8,
    "kv/put": 8,
    "kv/deleterange": 3,
    "kv/txn": 8,
    "kv/compaction": 1,
    "lease/grant": 2,
    "lease/revoke": 1,
    "kv/lease/timetolive": 2,
    "lease/leases": 1,
    "cluster/member/list": 1,
    "auth/status": 1,
    "auth/user/add": 1,
    "auth/user/get": 1,
    "auth/user/list": 1,
    "auth/user/delete": 1,
    "auth/user/grant": 1,
    "auth/role/add": 1,
    "auth/role/get": 1,
    "auth/role/list": 1,
    "lock/unlock": 1,
    "nothing": 1,
}
REQUESTS = {path.removeprefix(PREFIX): rpc.request for path, rpc in json_routes(PREFIX).items()}
DEPTH = 4
# Values of the wrong type. No integer among these fits an enum.
ANYTHING = (None, True, False, 1.5, 1e300, "", "x", "Zm9", "YQ==\n", "_-8=", "é", " 1 ", "1e2")
ANY_SHAPE = ([], {}, [97], [300], ["a"], {"key": "YQ=="}, 1 << 64, -(1 << 64), str(1 << 66))


def random_request(random: Random) -> tuple[str, bytes]:
    """A path and a body."""
    path = random.choices(list(PATHS), list(PATHS.values()))[0]
    kind = REQUESTS.get(path)
    value: Any = {} if kind is None else message(random, shape_of(kind), DEPTH)
    if path == "lease/grant":
        value = {"ID": random.choice((11, "12", 0.5)), "TTL": random.choice(("600", 700, "6e2"))}
    if path == "auth/user/add":
        value.pop("hashedPassword", None)  # petcd honors this field on purpose; etcd overwrites it
    text = json.dumps(value, ensure_ascii=random.random() < 0.5).encode("utf-8", "surrogatepass")
    if random.random() < 0.08 and path != "lease/grant":
        text = damaged(random, text)
    return PREFIX + path, text


def message(random: Random, shape: Shape, depth: int) -> dict[str, Any]:
    """Fields in random order."""
    found: dict[str, Any] = {}
    rows = [row for name, row in shape.by_name.items() if name == row.name]
    random.shuffle(rows)
    for row in rows:
        wanted = 0.9 if row.name in ("key", "name") else 0.35
        if random.random() > wanted or (row.kind == MESSAGE and depth == 0):
            continue
        found[random.choice((row.name, row.name, row.camel))] = field(random, row, depth)
        if random.random() < 0.02:
            found[row.name], found[row.camel] = (field(random, row, depth) for _ in range(2))
    if random.random() < 0.05:
        found[random.choice(("Key", "unknown", "range-end"))] = random.choice(ANYTHING)
    return found


def field(random: Random, row: Row, depth: int) -> Any:
    if random.random() < 0.03:
        return random.choice((*ANYTHING, *ANY_SHAPE))
    if row.is_list:
        return [single(random, row, depth) for _ in range(random.choice((0, 1, 1, 2, 3)))]
    return single(random, row, depth)


def single(random: Random, row: Row, depth: int) -> Any:
    """A value that belongs there."""
    if row.kind == MESSAGE:
        assert row.shape is not None
        return message(random, row.shape, depth - 1)
    if row.kind == BYTES:
        return b64encode(random.choice(KEYS)).decode()
    if row.kind == STRING:
        return random.choice(("ann", "bob", "r<1>", "é\u2028", "\ud800x", ""))
    if row.kind == BOOL:
        return random.random() < 0.5
    number = random.choice(list(row.names) if row.kind == ENUM else NUMBERS)
    if row.kind == ENUM and random.random() < 0.7:
        return row.names[number]
    return str(number) if row.kind != ENUM and random.random() < 0.5 else number


def damaged(random: Random, text: bytes) -> bytes:
    """A character too many, too few, or another one."""
    at = random.randrange(len(text) + 1)
    return (
        text[:at]
        + random.choice((b"", b"\xff", b'"', b"{", b"}", b",", b"1", b"\\"))
        + (text[at + random.randrange(2) :])
    )
