"""The general-purpose template functions of the maintained confd, which follow Sprig's names.

The regular expression functions are left out, because Python's syntax differs from Go's.
"""

import hashlib
import json
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from petcd.base.go_text.quoting import quote
from petcd.tools.config_render.functions import FUNCTIONS, SEQUENCE_MAX, parse_json
from petcd.tools.go_template.values import ANY, Fault, Function, Record

_GO_ESCAPES: Final = {ord(char): f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"}


def _to_json(value: Any, *, indent: int | None = None) -> str:
    separators = (",", ": " if indent else ":")
    text = json.dumps(_plain(value), ensure_ascii=False, indent=indent, separators=separators)
    return text.translate(_GO_ESCAPES)


def _plain(value: Any) -> Any:
    """Prepare a value so that Python encodes it like Go: maps are sorted, and 1.0 is 1."""
    if isinstance(value, Record):
        if value.shown is not None:
            raise Fault(f"a {value.kind} cannot be encoded as JSON; format it as a string first")
        return dict(value.fields)
    if isinstance(value, dict):
        return {name: _plain(value[name]) for name in sorted(value)}
    if isinstance(value, list):
        return [_plain(each) for each in value]
    is_whole = isinstance(value, float) and value.is_integer() and abs(value) < 1e21
    return int(value) if is_whole else value


def _repeat(count: int, text: str) -> str:
    if count > SEQUENCE_MAX:
        raise Fault(f"a text can be repeated at most {SEQUENCE_MAX} times")
    return text * count


def _indent(spaces: int, text: str) -> str:
    margin = _repeat(spaces, " ")
    return text and margin + text.replace("\n", "\n" + margin)


UTILITIES: Final[Mapping[str, Function]] = {
    "append": Function(lambda items, item: [*items, item], f"list {ANY}"),
    "coalesce": Function(lambda *values: next(filter(None, values), None), rest=ANY),
    "default": Function(lambda default, value: value or default, f"{ANY} {ANY}"),
    "dict": FUNCTIONS["map"],
    "empty": Function(lambda value: not value, ANY),
    "fromJson": Function(parse_json, "string"),
    "hasKey": Function(lambda mapping, name: name in mapping, "map string"),
    "indent": Function(_indent, "int string"),
    "keys": Function(sorted, "map"),
    "list": Function(lambda *items: list(items), rest=ANY),
    "nindent": Function(lambda spaces, text: "\n" + _indent(spaces, text), "int string"),
    "nospace": Function(lambda text: "".join(text.split()), "string"),
    "pluck": Function(
        lambda name, *maps: [x[name] for x in maps if name in x], "string", rest="map"
    ),
    "quote": Function(quote, "string"),
    "repeat": Function(_repeat, "int string"),
    "sha256sum": Function(
        lambda text: hashlib.sha256(text.encode("utf-8", "surrogateescape")).hexdigest(), "string"
    ),
    "squote": Function(lambda text: "'" + text.replace("'", "''") + "'", "string"),
    "ternary": Function(lambda yes, no, condition: yes if condition else no, f"{ANY} {ANY} bool"),
    "toJson": Function(_to_json, ANY),
    "toPrettyJson": Function(partial(_to_json, indent=2), ANY),
    "trimPrefix": Function(str.removeprefix, "string string"),
    "values": Function(lambda mapping: [mapping[name] for name in sorted(mapping)], "map"),
}
