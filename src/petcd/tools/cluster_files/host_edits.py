"""Finds the settings that an operator has changed on a host, and discards them. No I/O.

A host's settings are its `etcd.yaml`, and the variables of petcd's own flags in the environment
file, which override `etcd.yaml`. The functions raise ValueError.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from petcd.base.go_text.redaction import redact_urls
from petcd.server.config.config_file import KeyPath, typed
from petcd.server.config.flag import Flag
from petcd.server.config.flag_table import FLAGS
from petcd.tools.cluster_files.installed import parse_variables
from petcd.tools.cluster_files.settings_file import SECRET_KEYS, SettingsFile

UNUSED_KEYS = ("initial-cluster", "initial-cluster-state")
"""With `join`, a member ignores the static member list."""
_FLAGS_BY_PATH = {flag.yaml_path: flag for flag in FLAGS.values()}


def in_file(file: SettingsFile, wanted: Mapping[str, Any]) -> list[str]:
    """Return one line for each setting in which `file` differs from `wanted`, without secrets."""
    own = dict(_leaves(file.values))
    described = dict(_leaves(wanted))
    return [
        _line(keys, own.get(keys), file.path, described.get(keys))
        for keys in own | described
        if own.get(keys) != described.get(keys) and keys[0] not in UNUSED_KEYS
    ]


def in_environment(path: str, text: str, wanted: Mapping[str, Any]) -> list[str]:
    """Return one line for each variable of an environment file that overrides `wanted`."""
    described = dict(_leaves(wanted))
    return [
        _line(flag.yaml_path, value, f"{path} ({flag.variable})", described.get(flag.yaml_path))
        for flag, value in overrides(text, wanted).items()
    ]


def overrides(text: str, wanted: Mapping[str, Any]) -> dict[Flag, str]:
    """Return the flags to which an environment file gives another value than `wanted` does."""
    variables = parse_variables(text)
    described = dict(_leaves(wanted))
    return {
        flag: value
        for flag in FLAGS.values()
        if flag.is_petcd_only and (value := variables.get(flag.variable))
        if typed(value, flag.yaml_path) != described.get(flag.yaml_path)
    }


def without_overrides(text: str, wanted: Mapping[str, Any]) -> str:
    """Return an environment file in which the `overrides` are comments."""
    for flag in overrides(text, wanted):
        text = re.sub(rf"(?m)^[ \t]*(?={flag.variable}[ \t]*=)", "#", text)
    return text


def discard(file: SettingsFile, wanted: Mapping[str, Any]) -> None:
    """Give `file` the settings `wanted`, and keep its comments."""
    for key in {**wanted, **file.values}:
        file.put(key, wanted.get(key))


def _leaves(values: Mapping[str, Any], above: KeyPath = ()) -> Iterator[tuple[KeyPath, Any]]:
    for key, value in values.items():
        if isinstance(value, dict):
            yield from _leaves(value, (*above, key))
        else:
            yield (*above, key), value


def _line(keys: KeyPath, own: Any, where: str, described: Any) -> str:
    name = ".".join(keys)
    flag = _FLAGS_BY_PATH.get(keys)
    # An unknown key may be a misspelled password.
    if flag is None or flag.is_secret or SECRET_KEYS.search(name):
        return f"{name} differs between {where} and the directory"
    return f"{name} is {_shown(own)} in {where}, and {_shown(described)} in the directory"


def _shown(value: Any) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return "not set" if value is None else redact_urls(str(value))
