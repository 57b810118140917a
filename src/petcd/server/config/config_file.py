"""Reads the --config-file, a YAML or JSON file whose keys are the names of etcd's flags.

Scalars stay strings until the flag's type is known, so `proxy: off` and `name: no` are not read as
booleans. `settings` decides which flags and variables apply in addition to the file.
"""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

import yaml

from petcd.base.saved_text import UnreadableText, decode
from petcd.server.config.flag import Flag, Kind
from petcd.server.config.flag_table import EXPERIMENTAL, FLAGS
from petcd.server.config.flag_texts import ConfigError, Settings

_BOOLEANS = {
    **dict.fromkeys(("y", "yes", "on", "true"), "true"),
    **dict.fromkeys(("n", "no", "off", "false"), "false"),
}
_TRAILING_BLANKS = re.compile(r"[ \t]+$", re.MULTILINE)


class _StringLoader(yaml.SafeLoader):
    """A YAML loader that reads every scalar except null as a string."""

    yaml_implicit_resolvers = {  # noqa: RUF012  (as the base class has it)
        first: [(tag, pattern) for tag, pattern in resolvers if tag.endswith((":null", ":merge"))]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }


def read_file(path: str) -> tuple[Settings, list[str]]:
    """Read a configuration file, and return the settings and the warnings to log.

    A duration without a unit is in nanoseconds. As in etcd, a file may set listen-client-urls
    without advertise-client-urls, although a command line may not. Raises ConfigError.
    """
    document = _document(path)
    settings, known = Settings(), set()
    for flag in FLAGS.values():
        for keys in _yaml_paths(flag):
            value = _lookup(document, keys)
            known.add(keys)
            if value is None:
                continue
            try:
                settings.set(flag, _text(flag, value))
            except ValueError as error:
                raise ConfigError(f"{path}: {'.'.join(keys)}: {error}") from None
    unknown = sorted(".".join(keys) for keys in _leaves(document) if keys not in known)
    notes = [f"unknown key in {path}: {key}" for key in unknown]
    if "listen-client-urls" in settings.given and "advertise-client-urls" not in settings.given:
        settings.given.add("advertise-client-urls")
        advertised = settings.text("advertise-client-urls")
        notes.append(f"no advertise-client-urls in {path}: advertising {advertised}")
    return settings, notes


def _document(path: str) -> dict[str, Any]:
    try:
        with open(path, "rb") as file:
            text = _TRAILING_BLANKS.sub("", decode(file.read()))  # YAML rejects trailing tabs
        document = yaml.load(text, _StringLoader)
    except OSError as error:
        raise ConfigError(f"open {path}: {(error.strerror or str(error)).lower()}") from None
    except (yaml.YAMLError, UnreadableText) as error:
        raise ConfigError(f"{path}: {' '.join(str(error).split())}") from None
    if document is None:
        return {}
    if not isinstance(document, dict):
        raise ConfigError(f"{path}: expected a mapping of flag names to values at the top level")
    return document


def _yaml_paths(flag: Flag) -> list[tuple[str, ...]]:
    """Return the key paths at which a file may set the flag.

    If the flag had an `experimental-` prefix in etcd 3.5, that older name comes first.
    """
    older = [(f"experimental-{flag.name}",)] if flag.name in EXPERIMENTAL else []
    return [*older, flag.yaml_path]


def _lookup(document: Mapping[str, Any], path: tuple[str, ...]) -> Any:
    value: Any = document
    for key in path:
        if not isinstance(value, dict) or key not in value:
            return None
        value = value[key]
    return value


def _leaves(document: Mapping[str, Any], above: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    for key, value in document.items():
        if isinstance(value, dict):
            yield from _leaves(value, (*above, str(key)))
        else:
            yield (*above, str(key))


def _text(flag: Flag, value: Any) -> str:
    """Convert a value from the file to the string that the flag would have on a command line."""
    if isinstance(value, list):
        return ",".join(str(item) for item in value)
    if isinstance(value, dict):
        raise ValueError(f"expected a scalar or a list, not {json.dumps(value)}")
    text = str(value)
    if flag.kind is Kind.BOOL:
        return _BOOLEANS.get(text.lower(), text)
    if flag.kind in (Kind.DURATION, Kind.PERIOD) and text.lstrip("+-").isdecimal():
        return f"{text}ns"
    return text
