"""Reads the --config-file, a YAML or JSON file whose keys are the names of etcd's flags.

Scalars stay strings until the flag's type is known, so `proxy: off` and `name: no` are not read as
booleans. `sources` decides which flags and variables apply in addition to the file.

The file can contain passwords, so no message quotes its text or an error of the YAML library.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from fractions import Fraction
from typing import Any

import yaml

from petcd.base.go_text.numbers import is_digits
from petcd.base.go_text.redaction import MASK, redact_name
from petcd.base.guards import replaced_text
from petcd.base.near_names import nearest
from petcd.base.saved_text import UnreadableText, decode
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import EXPERIMENTAL, FLAGS
from petcd.server.config.flag_texts import ConfigError, Settings, UnavailableFile
from petcd.server.config.removed_settings import note_removed, replacement_of

KeyPath = tuple[str, ...]

# Deeper than any flag's key path. The limit also ends the walk of an alias that contains itself.
_DEPTH_MAX = 6
_BOOLEANS = {
    **dict.fromkeys(("y", "yes", "on", "true"), "true"),
    **dict.fromkeys(("n", "no", "off", "false"), "false"),
}
# Helm and jq print a whole number as 8.589934592e+09, and Ansible as 100.0.
_FLOAT = re.compile(r"[+-]?[0-9]{1,30}(\.[0-9]{0,30})?([eE][+-]?[0-9]{1,2})?")
_ANCHORED_KEY = re.compile(r"^([A-Za-z0-9_.-]+):[ \t\r\n]+&", re.MULTILINE)
# An explicit tag, such as `!!int`, raises the error of Python's conversion.
_YAML_ERRORS = (yaml.YAMLError, ValueError, LookupError, AttributeError, RecursionError)
_NUMBERS = (Kind.INT, Kind.UINT, Kind.DURATION, Kind.PERIOD)
_ABSENT = sentinel("_ABSENT")
_PATHS: dict[KeyPath, Flag] = {
    # A flag's current name comes after its name in etcd 3.5, and so overrides that name.
    **{(f"experimental-{name}",): FLAGS[name] for name in sorted(EXPERIMENTAL)},
    **{flag.yaml_path: flag for flag in FLAGS.values()},
}
_SECTIONS = {path[:end] for path in _PATHS for end in range(1, len(path))}


class _Mapping(dict[str, Any]):
    """A YAML mapping. `replaced` has the earlier values of each key that occurs several times."""

    replaced: list[tuple[str, Any]]


class _StringLoader(yaml.composer.Composer, yaml.CSafeLoader):
    """A YAML loader that reads every scalar except null as a string.

    libyaml accepts the same syntax as Go's parser, such as tabs between tokens. The composer is the
    Python one, because deeply nested input would overflow the C stack.
    """

    def __init__(self, text: str) -> None:
        yaml.CSafeLoader.__init__(self, text)
        yaml.composer.Composer.__init__(self)

    yaml_implicit_resolvers = {  # noqa: RUF012  (as the base class has it)
        first: [(tag, pattern) for tag, pattern in resolvers if tag.endswith((":null", ":merge"))]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }


def _construct_mapping(loader: _StringLoader, node: yaml.MappingNode) -> Iterator[_Mapping]:
    mapping = _Mapping()
    yield mapping
    own = [pair for pair in node.value if not pair[0].tag.endswith(":merge")]
    mapping.update({str(key): value for key, value in loader.construct_mapping(node).items()})
    pairs = [(str(loader.construct_object(key)), loader.construct_object(v)) for key, v in own]
    mapping.replaced = [(key, value) for key, value in pairs if value is not mapping[key]]


_StringLoader.add_constructor("tag:yaml.org,2002:map", _construct_mapping)


def read_file(path: str) -> tuple[Settings, list[str]]:
    """Read a configuration file, and return the settings and the warnings to log.

    A duration without a unit is in nanoseconds. As in etcd, a file may set listen-client-urls
    without advertise-client-urls, although a command line may not. Raises ConfigError.
    """
    document, *ignored = _documents(_read_text(path), path)
    settings, notes = Settings(), [] if document else [f"{path} contains no settings"]
    for keys, _ in (entry for each in ignored for entry in _entries(each)):
        text = f"{path} has settings after `---`, which are ignored; remove that line"
        notes.append(text)
        if keys in _PATHS:
            settings.note_mistake(_PATHS[keys], text)
    for keys, flag in _PATHS.items():
        value, source = _lookup(document, keys), f"{'.'.join(keys)} in {path}"
        if value is None:
            settings.note_blank(flag, source, "")
        elif value is not _ABSENT:
            try:
                settings.read(flag, _text(flag, value), source)
            except ValueError as error:
                raise ConfigError(f"{path}: {'.'.join(keys)}: {error}") from None
    for keys, value in _entries(document):
        if keys not in _PATHS:
            notes += _unknown_key(settings, path, document, keys, value)
        elif value and value != _lookup(document, keys):
            settings.note_mistake(_PATHS[keys], replaced_text(f"{'.'.join(keys)} in {path}"))
    if "listen-client-urls" in settings.given and "advertise-client-urls" not in settings.given:
        settings.given.add("advertise-client-urls")
        advertised = settings.text("advertise-client-urls")
        notes.append(f"no advertise-client-urls in {path}: advertising {advertised}")
    return settings, sorted(set(notes))


def parse_values(text: str, path: str) -> dict[str, Any]:
    """Parse a configuration file for a tool that compares or edits it. Raises ConfigError."""
    return {key: typed(value, (key,)) for key, value in _documents(text, path)[0].items()}


def unknown_keys(text: str, path: str) -> list[tuple[KeyPath, Flag | None]]:
    """Return the keys that a member ignores, and the flag that each nearly names, if any.

    A top-level key that defines an anchor is omitted, because its content counts where it is used.
    Raises ConfigError.
    """
    document = _documents(text, path)[0]
    anchors = {key for key in _ANCHORED_KEY.findall(text) if (key,) not in _SECTIONS}
    return [
        (_shown(document, keys, value), _meant(keys)[0])
        for keys, value in _entries(document)
        if keys not in _PATHS and keys not in _SECTIONS and keys[0] not in anchors
    ]


def typed(value: Any, keys: KeyPath) -> Any:
    """Return the value at `keys` with the type of its flag, if that keeps its meaning.

    All other scalars are strings, so that `010`, `1:30` and `no` are written back unchanged.
    """
    if value is None or len(keys) > _DEPTH_MAX:
        return None
    if isinstance(value, dict):
        return {key: typed(each, (*keys, key)) for key, each in value.items()}
    if isinstance(value, list):
        return [typed(each, (*keys, "")) for each in value]
    text, kind = str(value), _PATHS[keys].kind if keys in _PATHS else None
    if kind is Kind.BOOL and text.lower() in _BOOLEANS:
        return _BOOLEANS[text.lower()] == "true"
    is_number = kind in (Kind.INT, Kind.UINT, Kind.DURATION)
    return int(text) if is_number and re.fullmatch("0|-?[1-9][0-9]{0,19}", text) else text


def root_node(text: str) -> Any:
    """Return the syntax tree of a file that `parse_values` accepts."""
    return next(yaml.compose_all(text, _StringLoader))


def salvage_file(path: str, flags: Iterable[Flag], settings: Settings) -> None:
    """Set those of `flags` that are valid in a file that has mistakes elsewhere."""
    document: dict[str, Any] = {}
    with suppress(OSError, UnreadableText), open(path, "rb") as file:
        text = decode(file.read())
        for part in (*text.split("\n"), *re.split(r"\n(?=[a-z])", text), text):
            with suppress(*_YAML_ERRORS, TypeError):
                document.update({} if part.startswith(" ") else yaml.load(part, _StringLoader))
    for flag in flags:
        if (value := _lookup(document, flag.yaml_path)) not in (None, _ABSENT):
            with suppress(ValueError):
                settings.set(flag, _text(flag, value))


def _unknown_key(
    settings: Settings, path: str, document: Mapping[str, Any], keys: KeyPath, value: Any
) -> list[str]:
    """Record a mistake if the key was meant for a protective flag, or else return a warning."""
    if keys in _SECTIONS:
        text = f"{'.'.join(keys)} in {path} has no settings; indent its KEY: VALUE lines below it"
        inside = (flag for each, flag in _PATHS.items() if each[: len(keys)] == keys)
        flag = next((flag for flag in inside if flag.guard), None)
        if flag is None:
            return [text]
        # etcd accepts only null in place of a section.
        settings.note_mistake(flag, text, etcd_differs=value is not None)
        return []
    if (flag := replacement_of("-".join(map(redact_name, keys)))) is not None:
        source = f"{'.'.join(map(redact_name, keys))} in {path}"
        return note_removed(settings, flag, source, ".".join(flag.yaml_path)) if value else []
    flag, named = _meant(keys)
    text = f"unknown key in {path}: {'.'.join(_shown(document, keys, value))}"
    # A key under an anchor takes effect where the anchor is merged.
    if flag is None or flag.guard is None or value == _lookup(document, flag.yaml_path):
        return [text]
    # etcd ignores the case of keys, so it would apply the setting.
    is_case = tuple(map(str.lower, named)) == flag.yaml_path
    text += f"; use {'.'.join(flag.yaml_path)}"
    settings.note_mistake(flag, text, etcd_differs=is_case, is_unset=True)
    return []


def _shown(document: Mapping[str, Any], keys: KeyPath, value: Any) -> KeyPath:
    """Return an unknown key path as a message may quote it."""
    flag, named = _meant(keys)
    shown = tuple(map(redact_name, named))
    # In braces, a password or its part after a comma is read as a key without a value.
    if flag is None and value is None and _has_password(document):
        return (*shown[:-1], MASK)
    return shown


def _has_password(document: Mapping[str, Any]) -> bool:
    return any(key.lower().endswith("password") for keys, _ in _entries(document) for key in keys)


def _meant(keys: KeyPath) -> tuple[Flag | None, KeyPath]:
    """Return the flag that an unknown key path nearly names, and the path up to that name."""
    known = {**{"-".join(each): flag for each, flag in _PATHS.items()}, **FLAGS}
    for end in range(len(keys), 0, -1):
        for start in range(end):
            if name := nearest("-".join(redact_name(key) for key in keys[start:end]), known):
                return known[name], keys[:end]
    return None, keys


def _read_text(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return decode(file.read())
    except OSError as error:
        raise UnavailableFile(f"open {path}: {(error.strerror or str(error)).lower()}") from None
    except UnreadableText as error:
        raise ConfigError(f"{path}: {error}") from None


def _documents(text: str, path: str) -> list[dict[str, Any]]:
    """Return at least one document. As in etcd, only the first one has an effect."""
    try:
        loaded = list(yaml.load_all(text, _StringLoader))
    except _YAML_ERRORS as error:
        raise ConfigError(
            f"{path}: invalid YAML{_position(error, text)}; use one document of KEY: VALUE lines, "
            "indent with spaces, and quote values with special characters"
        ) from None
    if not all(isinstance(each, dict | None) for each in loaded):
        raise ConfigError(f"{path}: expected a mapping of flag names to values at the top level")
    return [each or {} for each in loaded] or [{}]


def _position(error: Exception, text: str) -> str:
    """Return the lines to which an error refers, such as " in line 3"."""
    lines = set()
    if isinstance(error, yaml.MarkedYAMLError):
        lines = {mark.line for mark in (error.context_mark, error.problem_mark) if mark}
    elif isinstance(error, yaml.reader.ReaderError):
        lines = {text.encode().count(b"\n", 0, error.position)}
    return " in " + " to ".join(f"line {line + 1}" for line in sorted(lines)) if lines else ""


def _lookup(document: Mapping[str, Any], path: KeyPath) -> Any:
    value: Any = document
    for key in path:
        if not isinstance(value, dict) or key not in value:
            return _ABSENT
        value = value[key]
    return value


def _entries(document: Mapping[str, Any], above: KeyPath = ()) -> Iterator[tuple[KeyPath, Any]]:
    """Yield each key path with its value, including the values that a repeated key replaces."""
    replaced = document.replaced if isinstance(document, _Mapping) else []
    for key, value in (*replaced, *document.items()):
        keys = (*above, key)
        if isinstance(value, dict) and value and keys not in _PATHS and len(keys) < _DEPTH_MAX:
            yield from _entries(value, keys)
        elif value != {} or keys not in _SECTIONS:
            yield keys, value


def _text(flag: Flag, value: Any) -> str:
    """Convert a value from the file to the string that the flag would have on a command line."""
    if isinstance(value, list):
        return ",".join(str(item) for item in value)
    if isinstance(value, dict):
        raise ValueError("expected a scalar or a list, not a mapping")
    text = str(value)
    if flag.kind is Kind.BOOL:
        return _BOOLEANS.get(text.lower(), text)
    if flag.kind in _NUMBERS and _FLOAT.fullmatch(text) and not is_digits(text.lstrip("+-")):
        number = Fraction(text)
        text = str(number) if number.is_integer() else text
    if flag.kind in (Kind.DURATION, Kind.PERIOD) and is_digits(text.lstrip("+-")):
        return f"{text}ns"
    return text
