"""confd's template functions, with the names, arguments and result order that they have in confd.

The functions that read keys see only the keys of the resource (the `conf.d/*.toml` file) that is
being rendered, with the resource's prefix removed. With the prefix `/app`, `getv "/port"` reads the
key `/app/port`. Key patterns follow Go's `path.Match`, in which `*` does not match a slash.
"""

import base64
import binascii
import json
import os
import posixpath
import re
import socket
import time
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

lazy import ifaddr

from petcd.base.go_text.json_strings import replace_surrogates
from petcd.base.go_text.numbers import NumberFault, parse_bool, parse_int
from petcd.base.go_text.strings import to_lower, to_upper
from petcd.tools.config_render.dates import go_time
from petcd.tools.config_render.sorted_keys import SortedKeys
from petcd.tools.go_template.values import ANY, Fault, Function, Record, kind_of

SEQUENCE_MAX: Final = 1_000_000
_PATTERN: Final = re.compile(r"\*|\?|\[(\^?)((?:\\.|[^\]\\])+)\]|\\(.)|([^*?\[\\]+)", re.DOTALL)
# In brackets, a backslash only makes the next character literal: `[\d]` is the letter d.
_CLASS_MEMBER: Final = re.compile(r"(?:\\|(?!-))(.)", re.DOTALL)


def pair(key: str, value: str) -> Record:
    """Build the key-value record that `get` and `gets` return."""
    return Record("memkv.KVPair", {"Key": key, "Value": value})


class _Wildcard(NamedTuple):
    """A part of a pattern: literal text, and what must match the rest of that path segment."""

    literal: str
    rest: re.Pattern[str]


def _parse_pattern(pattern: str) -> tuple[list[_Wildcard], str]:
    """Split a pattern of Go's `path.Match` into its wildcards and the literal text after them.

    Raises Fault.
    """
    parts, literal, expression, position = [], "", "", 0
    while position < len(pattern):
        match = _PATTERN.match(pattern, position)
        if match is None:
            raise Fault(f"the pattern {pattern!r} has an unclosed bracket or a trailing backslash")
        position = match.end()
        if match[0] in ("*", "?"):
            expression += "." + match[0].replace("?", "")
        elif match[2] is not None:
            inside = _CLASS_MEMBER.sub(lambda each: re.escape(each[1]), match[2])
            expression += f"[{match[1]}{inside}]"
        elif not expression:
            literal += match[3] or match[4]
        else:
            text, slash, following = (match[3] or match[4]).partition("/")
            expression += re.escape(text)
            if slash:
                parts.append((literal, expression))
                literal, expression = slash + following, ""
    if expression:
        parts.append((literal, expression))
        literal = ""
    try:
        return [_Wildcard(text, re.compile(rest, re.DOTALL)) for text, rest in parts], literal
    except re.error:
        raise Fault(f"the pattern {pattern!r} has a reversed character range") from None


class Keys:
    """The keys that are visible to one template, and the functions that read them."""

    def __init__(self, keys: SortedKeys, *, is_jinja: bool = False) -> None:
        """`is_jinja` selects the syntax of the advice in error messages."""
        self._values = keys.values
        self._sorted = keys
        self._is_jinja = is_jinja

    def functions(self) -> dict[str, Function]:
        """Return the key functions by their names in templates."""
        return {
            "exists": Function(lambda key: key in self._values, "string"),
            "get": Function(self.get, "string"),
            "getv": Function(self.value, "string", rest="string"),
            "gets": Function(self.pairs, "string"),
            "getvs": Function(
                lambda pattern: sorted([each.fields["Value"] for each in self.pairs(pattern)]),
                "string",
            ),
            "ls": Function(self.names, "string"),
            "lsdir": Function(self.folders, "string"),
        }

    def get(self, key: str) -> Record:
        """Implement `get`: return a key and its value. Raises Fault if the key is missing."""
        if key not in self._values:
            raise Fault(f"key {key} does not exist{self._hint(key)}")
        return pair(key, self._values[key])

    def _hint(self, key: str) -> str:
        if not self._values:
            return ": no keys match the resource's `keys`"
        folder = key.rstrip("/") + "/"
        if self._sorted.starting_with(folder):
            call = f'gets("{folder}*")' if self._is_jinja else f'gets "{folder}*"'
            return f"; to read the keys under it, use {call}"
        if self._is_jinja:
            return f'; use getv("{key}", "DEFAULT"), or check first with {{% if exists("{key}") %}}'
        return f'; use getv "{key}" "DEFAULT", or check first with {{{{if exists "{key}"}}}}'

    def value(self, key: str, *default: str) -> str:
        """Implement `getv`. Raises Fault if the key is missing and there is no default."""
        if key not in self._values and default:
            return default[0]
        found: str = self.get(key).fields["Value"]
        return found

    def pairs(self, pattern: str) -> list[Record]:
        """Implement `gets`: return the matching key-value pairs, sorted by key."""
        wildcards, ending = _parse_pattern(pattern)
        paths = [""]
        for number, (literal, rest) in enumerate(wildcards, 1):
            is_last = number == len(wildcards) and not ending
            starts, paths = [path + literal for path in paths], []
            for start in starts:
                leaves, folders = self._sorted.children(start)
                found = leaves if is_last else folders
                paths += [path for path in found if rest.fullmatch(path, len(start))]
        keys = sorted([path + ending for path in paths])
        return [pair(key, self._values[key]) for key in keys if key in self._values]

    def _children(self, folder: str) -> tuple[list[str], list[str]]:
        """Return the names of the keys and of the folders that are directly in `folder`."""
        above = posixpath.normpath(folder).rstrip("/") + "/"
        leaves, folders = self._sorted.children(above)
        return [key[len(above) :] for key in leaves], [path[len(above) :] for path in folders]

    def names(self, folder: str) -> list[str]:
        """Implement `ls`: return the sorted names of the direct children of `folder`.

        If a key named exactly `folder` exists, the result also includes that key's last path
        segment, such as `db` for `/app/db`.
        """
        own = {posixpath.basename(folder)} if folder in self._values else set()
        return sorted(own.union(*self._children(folder)))

    def folders(self, folder: str) -> list[str]:
        """Implement `lsdir`: list the direct children that have children of their own."""
        return sorted(self._children(folder)[1])


# -- values ----------------------------------------------------------------------------------------


def parse_json(text: str) -> Any:
    """Parse any JSON value. As in Go, all numbers are floats. Raises Fault."""
    try:
        return _without_surrogates(
            json.loads(text, parse_int=float, parse_constant=_reject_constant)
        )
    except (ValueError, RecursionError) as error:
        raise Fault(f"the value is not valid JSON: {error}") from None


def _json(kind: type, text: str) -> Any:
    """Parse a JSON object or array. Raises Fault."""
    found = parse_json(text)
    if found is None:
        return kind()
    if not isinstance(found, kind):
        name, wanted = ("jsonArray", "an array") if kind is list else ("json", "an object")
        raise Fault(
            f"{name} requires {wanted}, not {kind_of(found)}; "
            "use json for objects and jsonArray for arrays"
        )
    return found


def _reject_constant(name: str) -> None:
    raise ValueError(f"{name} is not a JSON number")


def _without_surrogates(value: Any) -> Any:
    """Replace unpaired surrogates, which UTF-8 cannot encode, with U+FFFD, as Go does."""
    if isinstance(value, str):
        return replace_surrogates(value)
    if isinstance(value, list):
        return [_without_surrogates(each) for each in value]
    if isinstance(value, dict):
        return {
            _without_surrogates(name): _without_surrogates(each) for name, each in value.items()
        }
    return value


def _map(*values: Any) -> dict[str, Any]:
    if len(values) % 2 or not all(isinstance(name, str) for name in values[::2]):
        raise Fault('map takes alternating keys and values: map "host" $host "port" 80')
    return dict(zip(values[::2], values[1::2], strict=True))


def _split(text: str, separator: str) -> list[str]:
    return text.split(separator) if separator else list(text)


def _int64(number: int) -> int:
    """Reduce `number` to a signed 64-bit integer, wrapping around on overflow as Go does."""
    return (number + 2**63) % 2**64 - 2**63


def _join(parts: list[Any], separator: str) -> str:
    if not all(isinstance(part, str) for part in parts):
        raise Fault("join requires a list of strings")
    return separator.join(parts)


def _decoded(text: str) -> str:
    try:
        raw = base64.b64decode(re.sub("[\r\n]", "", text), validate=True)
    except (binascii.Error, ValueError) as error:
        raise Fault(f"base64Decode: {error}") from None
    return raw.decode("utf-8", "surrogateescape")


def _number(text: str) -> int:
    try:
        return parse_int(text, 10)
    except NumberFault:
        raise Fault(f"atoi: {text!r} is not a number") from None


def _truth(text: str) -> bool:
    try:
        return parse_bool(text)
    except NumberFault:
        raise Fault(f"parseBool: {text!r} is neither true nor false") from None


def _divided(one: int, other: int) -> int:
    """Divide and truncate towards zero, as Go does."""
    if not other:
        raise Fault("division by zero")
    size = abs(one) // abs(other)
    return size if (one < 0) == (other < 0) else -size


def _sequence(first: int, last: int) -> list[int]:
    if last - first >= SEQUENCE_MAX:
        raise Fault(f"seq returns at most {SEQUENCE_MAX} numbers")
    return list(range(first, last + 1))


def _length(value: Any) -> int:
    text: str = value.fields.get("Key", "") if isinstance(value, Record) else str(value)
    return len(text.encode("utf-8", "surrogateescape"))


def _sort_by_length(values: list[Any]) -> list[Any]:
    """Sort strings by their length in bytes, or key-value pairs by the length of their keys.

    The list is sorted in place, as in confd, so a template variable that holds the list sees the
    new order.
    """
    values.sort(key=_length)
    return values


def _reverse(values: Any) -> Any:
    """Reverse a list in place, as confd does. Return any other value unchanged."""
    if isinstance(values, list):
        values.reverse()
    return values


# -- this machine and the network ------------------------------------------------------------------


def _variable(name: str, *default: str) -> str:
    return os.environ.get(name, "") or (default[0] if default else "")


def _addresses(host: str) -> list[str]:
    """Return a host's IP addresses, or [] if the lookup fails.

    The addresses are sorted, so that the rendered file does not change when DNS returns them in a
    different order.
    """
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return []
    return sorted({str(address[0]) for *_, address in found})


def _interface_address(name: str, *, is_ipv6: bool) -> str:
    """Return the first address of a network interface, or "" if it has none."""
    found = [ip for adapter in ifaddr.get_adapters() if adapter.name == name for ip in adapter.ips]
    addresses = (each.ip for each in found if each.is_IPv6 == is_ipv6)
    return next((ip if isinstance(ip, str) else ip[0] for ip in addresses), "")


def _services(service: str, protocol: str, domain: str) -> list[Record]:
    """Look up SRV records and sort them. Return [] if the lookup fails."""
    import dns.exception  # slow to import and seldom needed
    import dns.resolver

    name = f"_{service}._{protocol}.{domain}" if service or protocol else domain
    try:
        answer = dns.resolver.resolve(name, "SRV", search=True)
    except dns.exception.DNSException:
        return []
    found = [(str(each.target), each.port, each.priority, each.weight) for each in answer]
    names = ("Target", "Port", "Priority", "Weight")
    ordered = sorted(found, key=lambda fields: "".join([str(each) for each in fields]))
    return [Record("net.SRV", dict(zip(names, fields, strict=True))) for fields in ordered]


FUNCTIONS: Final[Mapping[str, Function]] = {
    "add": Function(lambda one, other: _int64(one + other), "int int"),
    "atoi": Function(_number, "string"),
    "base": Function(
        lambda path: posixpath.basename(path.rstrip("/")) or path[:1] or ".", "string"
    ),
    "base64Decode": Function(_decoded, "string"),
    "base64Encode": Function(
        lambda text: base64.b64encode(text.encode("utf-8", "surrogateescape")).decode(), "string"
    ),
    "contains": Function(lambda text, part: part in text, "string string"),
    "datetime": Function(lambda: go_time(time.time_ns())),
    "dir": Function(
        lambda path: posixpath.normpath(path.rpartition("/")[0] + "/" * path.startswith("/")),
        "string",
    ),
    "div": Function(_divided, "int int"),
    "fileExists": Function(lambda path: os.path.exists(path), "string"),
    "getenv": Function(_variable, "string", rest="string"),
    "hostname": Function(socket.gethostname),
    "join": Function(_join, "list string"),
    "json": Function(lambda text: _json(dict, text), "string"),
    "jsonArray": Function(lambda text: _json(list, text), "string"),
    "lookupIP": Function(_addresses, "string"),
    "lookupIPV4": Function(lambda host: [ip for ip in _addresses(host) if "." in ip], "string"),
    "lookupIPV6": Function(lambda host: [ip for ip in _addresses(host) if ":" in ip], "string"),
    "lookupIfaceIPV4": Function(lambda name: _interface_address(name, is_ipv6=False), "string"),
    "lookupIfaceIPV6": Function(lambda name: _interface_address(name, is_ipv6=True), "string"),
    "lookupSRV": Function(_services, "string string string"),
    "map": Function(_map, rest=ANY),
    "mod": Function(lambda one, other: one - other * _divided(one, other), "int int"),
    "mul": Function(lambda one, other: _int64(one * other), "int int"),
    "parseBool": Function(_truth, "string"),
    "replace": Function(
        lambda text, old, new, most: text.replace(old, new, most), "string string string int"
    ),
    "reverse": Function(_reverse, ANY),
    "seq": Function(_sequence, "int int"),
    "sortByLength": Function(_sort_by_length, "list"),
    "sortKVByLength": Function(_sort_by_length, "list"),
    "split": Function(_split, "string string"),
    "sub": Function(lambda one, other: _int64(one - other), "int int"),
    "toLower": Function(lambda text: to_lower(replace_surrogates(text)), "string"),
    "toUpper": Function(lambda text: to_upper(replace_surrogates(text)), "string"),
    "trimSuffix": Function(str.removesuffix, "string string"),
}
"""The template functions that do not read from etcd, by name."""
