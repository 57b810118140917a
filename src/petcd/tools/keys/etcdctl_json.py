"""Converts the output of `etcdctl get -w json` to a dump, for `petcd load` and `petcd diff`.

```
{"header":{"revision":7},"kvs":[{"key":"L2E=","value":"MQ==","lease":123}],"count":1}
```

Keys and values are base64, and etcdctl omits empty values. The reader also accepts indented JSON,
several responses in one file, and numbers in quotes, as the JSON gateway writes them. The whole
file is parsed in memory.

etcdctl's output lacks two pieces of information. It has lease IDs but no TTLs, so the `leased_keys`
argument of `open_dump` decides what happens to keys with a lease. Also, the output of `--keys-only`
looks exactly like keys with empty values, so `allow_empty_values` decides whether a file without
any values is accepted.
"""

import json
import re
import tempfile
from base64 import b64decode
from collections.abc import Iterator
from typing import Any, BinaryIO, Final, Literal, NamedTuple

from petcd.base.go_text.numbers import is_digits
from petcd.base.saved_text import UnreadableText, decode
from petcd.tools.keys.file import Dump, InvalidDump, seekable
from petcd.tools.keys.lines import End, Head, Lease, Line, Pair, written
from petcd.tools.keys.names import shown

LeasedKeys = Literal["fail", "skip", "permanent"] | int
"""How to convert the keys in etcdctl's output that have a lease: fail, skip them, or keep them
without a lease ("permanent"). If the value is a number, the keys keep their leases, and each lease
gets that number as its TTL in seconds."""

_SNIFFED_BYTES: Final = 4096
_RESPONSE_FIELDS: Final = ("header", "kvs", "more", "count")
_KEY_FIELDS: Final = ("key", "value", "lease", "create_revision", "mod_revision", "version")
_RESPONSE_START: Final = re.compile(rf'\s*\{{\s*"({"|".join(_RESPONSE_FIELDS)})"')
_NOT_SPACE: Final = re.compile(r"\S")


class Opened(NamedTuple):
    """An open dump, and warnings to show to the user. There are two possible warnings: the input
    holds only part of a key range, or keys with a lease were skipped."""

    dump: Dump
    warnings: list[str]


class _Response(NamedTuple):
    revision: int
    pairs: list[Pair]
    is_partial: bool


def open_dump(
    file: BinaryIO, name: str, *, leased_keys: LeasedKeys, allow_empty_values: bool
) -> Opened:
    """Open a file written by `petcd dump` or by `etcdctl get -w json`, and validate all of it.

    `leased_keys` and `allow_empty_values` apply only to etcdctl's output. Raises InvalidDump if the
    file is invalid, and OSError if it cannot be read.
    """
    file = seekable(file)
    file.seek(0)
    if not _RESPONSE_START.match(file.read(_SNIFFED_BYTES).decode("utf-8-sig", "replace")):
        return Opened(Dump(file, name), [])
    file.seek(0)
    with file:
        responses = _read_responses(file.read(), name)
    pairs = [pair for response in responses for pair in response.pairs]
    if pairs and not allow_empty_values and not any(pair.value for pair in pairs):
        raise InvalidDump(
            f"{name} has keys but no values, like the output of `etcdctl get --keys-only`; "
            "export the keys with their values, or pass --allow-empty-values"
        )
    warnings = []
    if any(response.is_partial for response in responses):
        warnings.append(f"{name} was exported with --limit and holds only part of the key range")
    leased = [pair for pair in pairs if pair.lease]
    if leased and leased_keys == "fail":
        raise InvalidDump(
            f"{name} has {len(leased)} key(s) with a lease, such as {shown(leased[0].key)}, but "
            "etcdctl does not export lease TTLs; pass --leased-keys=skip, --leased-keys=permanent "
            "or a TTL such as --leased-keys=60s"
        )
    if leased and leased_keys == "skip":
        warnings.append(f"skipping {len(leased)} key(s) with a lease")
    converted = tempfile.TemporaryFile()  # noqa: SIM115
    revision = max(response.revision for response in responses)
    converted.writelines(map(written, _dump_lines(revision, pairs, leased_keys)))
    return Opened(Dump(converted, name), warnings)


def _dump_lines(revision: int, pairs: list[Pair], leased_keys: LeasedKeys) -> Iterator[Line]:
    yield Head(3, revision, "")
    if isinstance(leased_keys, int):
        for lease_id in sorted({pair.lease for pair in pairs} - {0}):
            yield Lease(lease_id, leased_keys, leased_keys)
    # A file may hold the output of several `etcdctl get` commands, so a key can appear more than
    # once. Keep its last value.
    for pair in {pair.key: pair for pair in pairs}.values():
        if leased_keys == "permanent":
            yield Pair(pair.key, pair.value)
        elif leased_keys != "skip" or not pair.lease:
            yield pair
    yield End()


def _read_responses(data: bytes, name: str) -> list[_Response]:
    responses, position = [], 0
    parse = json.JSONDecoder().raw_decode
    try:
        text = decode(data)
        while found := _NOT_SPACE.search(text, position):
            document, position = parse(text, found.start())
            responses.append(_response(document))
    except UnreadableText as error:
        raise InvalidDump(f"{name}: {error}") from None
    except (json.JSONDecodeError, RecursionError) as error:
        raise InvalidDump(f"{name} is truncated or is not valid JSON: {error}") from None
    except ValueError as error:
        raise InvalidDump(
            f"{name} is not usable output of `etcdctl get -w json`: {error}"
        ) from None
    return responses


def _response(document: Any) -> _Response:
    """Validate one range response. Raises ValueError."""
    fields = _object(document, "the response", _RESPONSE_FIELDS)
    header, kvs = fields.get("header", {}), fields.get("kvs", [])
    if not isinstance(header, dict) or not isinstance(kvs, list):
        raise ValueError('"header" must be an object and "kvs" must be a list')
    if not kvs and _integer(fields, "count", "the response"):
        raise ValueError("it has a count but no keys; export the keys without --count-only")
    pairs = [_pair(kv, f"kvs[{index}]") for index, kv in enumerate(kvs)]
    return _Response(_integer(header, "revision", "the header"), pairs, bool(fields.get("more")))


def _pair(kv: Any, where: str) -> Pair:
    fields = _object(kv, where, _KEY_FIELDS)
    key = _base64(fields, "key", where)
    if not key:
        raise ValueError(f"{where} has no key")
    return Pair(key, _base64(fields, "value", where), _integer(fields, "lease", where))


def _object(value: Any, where: str, known: tuple[str, ...]) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise ValueError(f"{where} is not a JSON object")
    for field in value:
        if field not in known:
            raise ValueError(f"{where} has the unknown field {field!r:.60}")
    return value


def _base64(fields: dict[str, Any], field: str, where: str) -> bytes:
    try:
        return b64decode(fields.get(field, ""), validate=True)
    except TypeError, ValueError:
        raise ValueError(f"the {field} of {where} is not base64") from None


def _integer(fields: dict[str, Any], field: str, where: str) -> int:
    value = fields.get(field, 0)
    is_quoted = isinstance(value, str) and is_digits(value)
    is_float = isinstance(value, float) and value.is_integer()  # jq prints large numbers as floats
    if not (type(value) is int or is_quoted or is_float) or not 0 <= int(value) < 1 << 63:
        raise ValueError(f"the {field} of {where} is not a non-negative 64-bit integer")
    return int(value)
