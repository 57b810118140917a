"""The dump format: one JSON object per line.

```
{"dump":1,"api":3,"revision":4711,"time":"2026-01-31T12:00:00Z"}    header: format and revision
{"lease":"694d7ab1c2d3e4f5","granted":60,"remaining":41}            precedes the lease's keys
{"key":"/jobs/7","value":"here","lease":"694d7ab1c2d3e4f5"}
{"key":{"base64":"/wA="},"value":""}                                bytes that are not UTF-8
{"end":true}                                                        marks a complete dump
```

A v2 dump contains nodes, with each directory before its children. `ttl` is the remaining time in
seconds:

```
{"dump":1,"api":2,"revision":4711,"time":"2026-01-31T12:00:00Z"}
{"key":"/jobs","dir":true,"ttl":60}
{"key":"/jobs/7","value":"here"}
{"end":true}
```

An unknown field is an error, because a misspelled field would otherwise be dropped silently.
"""

import json
from base64 import b64decode, b64encode
from typing import Any, Final, NamedTuple

FORMAT: Final = 1


class Head(NamedTuple):
    """The header line. In a v3 dump, `revision` is the revision at which the keys were read. In a
    v2 dump, it is the v2 store's index."""

    api: int
    revision: int
    time: str


class Lease(NamedTuple):
    """A lease, with its granted and remaining TTL in seconds. A negative `remaining` means that the
    lease had already expired when the dump was taken."""

    id: int
    granted: int
    remaining: int


class Pair(NamedTuple):
    """A v3 key-value pair. `lease` is 0 if the key has no lease."""

    key: bytes
    value: bytes
    lease: int = 0


class Node(NamedTuple):
    """A v2 node. `value` is None for a directory, and `ttl` is 0 if the node never expires."""

    key: str
    value: str | None
    ttl: int = 0


class End(NamedTuple):
    """The last line of a complete dump. A dump without this line is truncated."""


Line = Head | Lease | Pair | Node | End

_dumps = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


class InvalidLine(ValueError):
    """A line of a dump is invalid. The message gives the cause."""


# -- writing ---------------------------------------------------------------------------------------


def written(line: Line) -> bytes:
    """Encode a line, including its newline."""
    return _dumps(_fields(line)).encode() + b"\n"


def _fields(line: Line) -> dict[str, Any]:
    if isinstance(line, Pair):
        fields: dict[str, Any] = {"key": json_bytes(line.key), "value": json_bytes(line.value)}
        return {**fields, "lease": f"{line.lease:x}"} if line.lease else fields
    if isinstance(line, Node):
        what = {"dir": True} if line.value is None else {"value": line.value}
        fields = {"key": line.key, **what}
        return {**fields, "ttl": line.ttl} if line.ttl else fields
    if isinstance(line, Lease):
        return {"lease": f"{line.id:x}", "granted": line.granted, "remaining": line.remaining}
    if isinstance(line, Head):
        return {"dump": FORMAT, **line._asdict()}
    return {"end": True}


def json_bytes(data: bytes) -> str | dict[str, str]:
    """Return `data` as a string, or as `{"base64": "..."}` if it is not UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": b64encode(data).decode()}


# -- reading ---------------------------------------------------------------------------------------


def read(text: bytes, api: int) -> Line:
    """Parse one line of a dump for API version `api`. Raises InvalidLine."""
    try:
        fields = json.loads(text.decode())
    except UnicodeDecodeError:
        raise InvalidLine("not UTF-8; save the file as UTF-8") from None
    except (ValueError, RecursionError) as error:
        raise InvalidLine(f"not valid JSON: {error}") from None
    if not isinstance(fields, dict):
        raise InvalidLine("not a JSON object")
    line = _line(fields, api)
    if fields:
        raise InvalidLine(f"unknown field {next(iter(fields))!r:.60}")
    return line


def _line(fields: dict[str, Any], api: int) -> Line:
    """Build a dump line from the JSON object `fields`. Each recognized field is removed from
    `fields`, so that the caller can report the rest as unknown."""
    if "key" in fields:
        return _pair(fields) if api == 3 else _node(fields)
    if "lease" in fields and api == 3:
        lease = _lease_id(fields)
        return Lease(lease, _integer(fields, "granted"), _integer(fields, "remaining", -1))
    if fields.pop("end", False) is True:
        return End()
    if "dump" in fields:
        return _head(fields)
    raise InvalidLine("the key is missing")


def _head(fields: dict[str, Any]) -> Head:
    number = _integer(fields, "dump")
    if number != FORMAT:
        raise InvalidLine(f"unsupported dump format {number}; this petcd reads format {FORMAT}")
    head = Head(_integer(fields, "api"), _integer(fields, "revision"), _string(fields, "time"))
    if head.api not in (2, 3):
        raise InvalidLine(f"unsupported API version {head.api}; expected 2 or 3")
    return head


def _pair(fields: dict[str, Any]) -> Pair:
    key, value = _bytes(fields, "key"), _bytes(fields, "value")
    if not key:
        raise InvalidLine("the key is empty")
    return Pair(key, value, _lease_id(fields) if "lease" in fields else 0)


def _node(fields: dict[str, Any]) -> Node:
    key, ttl = _string(fields, "key"), _integer(fields, "ttl") if "ttl" in fields else 0
    if not key.startswith("/") or key == "/":
        raise InvalidLine(f"key {key!r:.60} is not a valid v2 path")
    if fields.pop("dir", False) is True:
        return Node(key, None, ttl)
    return Node(key, _string(fields, "value"), ttl)


def _bytes(fields: dict[str, Any], name: str) -> bytes:
    found = fields.get(name)
    if isinstance(found, dict) and len(found) == 1 and isinstance(found.get("base64"), str):
        del fields[name]
        try:
            return b64decode(found["base64"], validate=True)
        except ValueError:
            raise InvalidLine(f"the {name} is not valid base64") from None
    return _string(fields, name).encode()


def _string(fields: dict[str, Any], name: str) -> str:
    found = fields.pop(name, None)
    if not isinstance(found, str):
        raise InvalidLine(
            f"the {name} is missing" if found is None else f"the {name} is not a string"
        )
    try:
        found.encode()
    except UnicodeEncodeError:
        advice = 'encode non-UTF-8 data as {"base64": "..."}'
        raise InvalidLine(f"the {name} contains an unpaired surrogate; {advice}") from None
    return found


def _integer(fields: dict[str, Any], name: str, lowest: int = 0) -> int:
    found = fields.pop(name, None)
    if type(found) is not int or not lowest <= found < 1 << 63:
        raise InvalidLine(f"{name} must be an integer of at least {lowest}")
    return found


def _lease_id(fields: dict[str, Any]) -> int:
    text = _string(fields, "lease")
    try:
        found = int(text, 16)
    except ValueError:
        found = 0
    # A client that chooses its own lease ID may choose a negative one.
    if not found or not -(1 << 63) <= found < 1 << 63:
        raise InvalidLine(f"lease {text!r:.40} is not a hexadecimal lease ID")
    return found
