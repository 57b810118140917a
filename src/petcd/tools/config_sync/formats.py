"""Parses YAML, JSON, TOML and .env text into a flat list of settings.

A scalar keeps the text that the user typed, without its quotes and escapes: `no`, `010` and `1.10`
are not converted. The items of a list are named by their positions, from 0. An empty list or
mapping is the value `[]` or `{}`, so that its name is not lost.
"""

import json
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping
from io import StringIO
from typing import Any, Final, NamedTuple, NoReturn

lazy import tomlkit
lazy import yaml
lazy from dotenv.parser import parse_stream

type Names = tuple[str, ...]

_JSON_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*+"(\s*:)?')
_UNUSUAL_INTEGER: Final = re.compile(r"[=\[,\s](?:\+\d|-0\b|0[xob]|-?\d+_\d)")
"""Matches wherever TOML text may have an integer that Python would print differently."""
_SINGLE_QUOTED_BACKSLASHES: Final = re.compile(r"[^=]*=[ \t]*'(?:[^'\\]|\\[^\\])*+\\\\")
"""python-dotenv reads these two backslashes as one. Shells and Docker Compose keep both."""
_YAML_TAGS: Final = {
    f"tag:yaml.org,2002:{name}"
    for name in ("str", "int", "float", "bool", "null", "timestamp", "seq", "map")
}


class Setting(NamedTuple):
    """One scalar. `line` is 0 for TOML, whose parsers keep no positions: see `toml_line`."""

    names: Names
    value: str
    line: int


class BadText(Exception):
    """The text is invalid or ambiguous at `line`."""

    def __init__(self, line: int, why: str) -> None:
        super().__init__(why)
        self.line = line


def _duplicate(name: str, line: int, first_line: int) -> BadText:
    return BadText(line, f"{name!r} is already set in line {first_line}; remove one of the two")


def _no_mapping(line: int) -> BadText:
    return BadText(line, "the top level must be a mapping of names to values")


# -- YAML ------------------------------------------------------------------------------------------


def read_yaml(text: str) -> Iterator[Setting]:
    """Yield the settings of one YAML document, with aliases and merge keys resolved."""
    try:
        # The base loader resolves no types.
        nodes = list(yaml.compose_all(text, yaml.CBaseLoader))
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        why = " ".join(filter(None, (error.problem, error.context)))
        if re.match(r" *\t", "".join(text.split("\n")[line - 1 : line])):
            why += "; indent with spaces, not tabs"
        raise BadText(line, why) from None
    except yaml.reader.ReaderError as error:
        raise BadText(text.encode().count(b"\n", 0, error.position) + 1, error.reason) from None
    documents = [node for node in nodes if node.value != ""]
    if len(documents) > 1:
        raise BadText(_line(documents[1]), "a second document starts; move it to its own file")
    for document in documents:
        if not isinstance(document, yaml.MappingNode):
            raise _no_mapping(_line(document))
        yield from _yaml_settings(document, (), text.split("\n"))


def _line(node: yaml.Node) -> int:
    return int(node.start_mark.line) + 1


def _yaml_settings(node: yaml.Node, names: Names, lines: list[str]) -> Iterator[Setting]:
    if node.tag not in _YAML_TAGS:
        raise BadText(_line(node), f"the tag {node.tag} is not supported; write the value itself")
    if isinstance(node, yaml.ScalarNode):
        if not node.value:
            _check_meant_empty(node, lines)
        yield Setting(names, node.value, _line(node))
        return
    if isinstance(node, yaml.MappingNode):
        children, empty = _members(node), "{}"
    else:
        children, empty = {str(n): x for n, x in enumerate(node.value)}, "[]"
    if names and not children:
        yield Setting(names, empty, _line(node))
    for name, child in children.items():
        yield from _yaml_settings(child, (*names, name), lines)


def _check_meant_empty(node: yaml.ScalarNode, lines: list[str]) -> None:
    """Reject `color: #fff` and `password: &x7`, which YAML reads as empty values."""
    line = "".join(lines[node.start_mark.line : node.start_mark.line + 1])
    if re.match(r"\s+#[^\s#]", line[node.start_mark.column :]):
        raise BadText(_line(node), "# starts a comment, so the value is empty; quote the value")
    if not node.style and line.startswith("&", node.start_mark.column):
        raise BadText(_line(node), "& starts an anchor, so the value is empty; quote the value")


def _members(mapping: yaml.MappingNode) -> dict[str, yaml.Node]:
    """Return a mapping's values by name. Its own names override those that `<<` merges in."""
    own: dict[str, yaml.Node] = {}
    merged: dict[str, yaml.Node] = {}
    seen: dict[str, yaml.Node] = {}
    for key, value in mapping.value:
        if not isinstance(key, yaml.ScalarNode) or key.tag not in _YAML_TAGS:
            raise BadText(_line(key), "a name must be text; quote a value that starts with {")
        if key.value in seen:
            raise _duplicate(key.value, _line(key), _line(seen[key.value]))
        if mapping.flow_style and value.value == "" and not value.style:  # {size:10} or {name}
            advice = "write {name: value} with a space, or quote a value that starts with {"
            raise BadText(_line(key), f"{key.value!r} has no value; {advice}")
        seen[key.value] = key
        if key.value != "<<" or key.style:
            own[key.value] = value
            continue
        for source in value.value if isinstance(value, yaml.SequenceNode) else [value]:
            if not isinstance(source, yaml.MappingNode):
                raise BadText(_line(key), "<< needs a mapping or a list of mappings")
            merged = _members(source) | merged
    return merged | own


# -- JSON ------------------------------------------------------------------------------------------


def read_json(text: str) -> Iterator[Setting]:
    """Yield the settings of a JSON object."""

    def reject(name: str) -> NoReturn:
        position = _JSON_STRING.sub(lambda match: " " * len(match[0]), text).find(name)
        raise json.JSONDecodeError(f"{name} is not valid JSON; quote it", text, position)

    try:
        document = json.loads(
            text, parse_int=str, parse_float=str, parse_constant=reject, object_pairs_hook=tuple
        )
    except json.JSONDecodeError as error:
        raise BadText(error.lineno, error.msg) from None
    if not isinstance(document, tuple):
        raise _no_mapping(1)
    return _json_settings(document, (), 1, _name_lines(text))


def _name_lines(text: str) -> Iterator[int]:
    """Yield the line of each member name in valid JSON, which the parser does not report."""
    line, position = 1, 0
    for match in _JSON_STRING.finditer(text):
        if match[1]:
            line += text.count("\n", position, match.start())
            position = match.start()
            yield line


def _json_settings(value: Any, names: Names, line: int, lines: Iterator[int]) -> Iterator[Setting]:
    if isinstance(value, str):
        yield Setting(names, value, line)
    elif not isinstance(value, tuple | list):
        yield Setting(names, json.dumps(value), line)
    elif names and not value:
        yield Setting(names, "[]" if isinstance(value, list) else "{}", line)
    elif isinstance(value, list):
        for number, item in enumerate(value):
            yield from _json_settings(item, (*names, str(number)), line, lines)
    else:
        seen: dict[str, int] = {}
        for (name, item), name_line in zip(value, lines, strict=False):
            if name in seen:
                raise _duplicate(name, name_line, seen[name])
            seen[name] = name_line
            yield from _json_settings(item, (*names, name), name_line, lines)


# -- TOML ------------------------------------------------------------------------------------------


def read_toml(text: str) -> Iterator[Setting]:
    """Yield the settings of a TOML document.

    tomlkit keeps the text of every scalar, but is several times slower than tomllib. It therefore
    reads only the documents with a date, a time, or an integer such as `0o644` or `1_000`.
    """
    try:
        document = tomllib.loads(text, parse_float=str)
    except tomllib.TOMLDecodeError as error:
        raise BadText(error.lineno, error.msg) from None
    scalars = list(_toml_scalars(document, ()))
    if _UNUSUAL_INTEGER.search(text) or not all(isinstance(x, str | int) for _, x in scalars):
        try:
            scalars = list(_toml_scalars(tomlkit.parse(text), ()))
        except tomlkit.exceptions.TOMLKitError as error:
            raise BadText(getattr(error, "line", 1), str(error)) from None
    return (Setting(names, _toml_text(value), 0) for names, value in scalars)


def _toml_scalars(value: Any, names: Names) -> Iterator[tuple[Names, Any]]:
    if not isinstance(value, dict | list):
        yield names, value
    elif names and not value:
        yield names, "[]" if isinstance(value, list) else "{}"
    else:
        for name, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _toml_scalars(item, (*names, str(name)))


def _toml_text(value: Any) -> str:
    if isinstance(value, str):
        return str(value)
    return str(value).lower() if type(value) in (bool, int) else str(value.as_string())


def toml_line(text: str, names: Names) -> int:
    """Return the line of a setting for an error message, by finding its names one after another."""
    position = 0
    for name in names:
        pattern = rf"^[^#\n]*?(?<![\w-]){re.escape(name)}[\"']?[ \t]*[=.\]]"
        if match := re.compile(pattern, re.MULTILINE).search(text, position):
            position = match.start()
    return text.count("\n", 0, position) + 1


# -- .env ------------------------------------------------------------------------------------------


def read_env(text: str) -> Iterator[Setting]:
    """Yield the variables of a .env file. `${NAME}` is not expanded, so that the result does not
    depend on who runs the command."""
    for binding in parse_stream(StringIO(text)):
        typed = binding.original.string  # It includes the blank lines before the variable.
        line = binding.original.line + typed.count("\n", 0, len(typed) - len(typed.lstrip()))
        if binding.error or (binding.key is not None and binding.value is None):
            raise BadText(line, "expected NAME=VALUE, with matching quotes")
        if binding.key is not None and binding.value is not None:
            if _SINGLE_QUOTED_BACKSLASHES.match(typed):
                advice = r"use double quotes, and write \\ for each backslash"
                raise BadText(line, rf"\\ in single quotes can mean one backslash or two; {advice}")
            yield Setting((binding.key,), binding.value, line)


READERS: Final[Mapping[str, Callable[[str], Iterator[Setting]]]] = {
    "yaml": read_yaml,
    "yml": read_yaml,
    "json": read_json,
    "toml": read_toml,
    "env": read_env,
}
"""The reader for each file extension. A reader raises BadText, also during the iteration."""
