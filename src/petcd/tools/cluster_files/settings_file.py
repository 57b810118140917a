"""Edits a member's `etcd.yaml`, which the operator may also edit.

An edit replaces only the lines of one top-level key, so comments and all other settings stay as
they are. Each edit is verified with the server's parser. This module does no I/O.
"""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

import yaml

from petcd.base.go_text.redaction import redact_urls
from petcd.base.near_names import nearest
from petcd.base.saved_text import decode
from petcd.server.config.config_file import parse_values, root_node, typed
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError

SECRET_KEYS = re.compile("password|secret|auth-token|hook|remote|user")


class SettingsFile:
    """The text of a configuration file, and its top-level `values`. `path` appears in errors.

    The constructor and the methods raise ValueError.
    """

    def __init__(self, path: str, data: bytes) -> None:
        self.path, self.text = path, decode(data)
        try:
            self.values: dict[str, Any] = parse_values(self.text, path)
        except ConfigError as error:
            raise ValueError(str(error)) from None
        if not self.values:
            raise ValueError(f"{path} is not a YAML file of KEY: VALUE lines; correct it")

    def put(self, key: str, value: Any) -> None:
        """Set a top-level key, or remove the key if `value` is None."""
        value = typed(value, (key,))
        if self.values.get(key) == value:
            return
        lines = self.text.removesuffix("\n").split("\n")
        first = end = len(lines)
        for name, node in root_node(self.text).value:
            if name.value == key:
                first, end = name.start_mark.line, _last_line(node) + 1
        wanted = {**self.values, key: value}
        if value is None:
            del wanted[key]
        lines[first:end] = [] if value is None else dump({key: value}).splitlines()
        text = "\n".join(lines) + "\n"
        if _parsed(text) != wanted:
            raise ValueError(
                f"cannot change {key} in {self.path}; write the file with one KEY: VALUE line per "
                "setting, without braces or anchors"
            )
        self.text, self.values = text, wanted

    def put_flag(self, name: str, text: str) -> None:
        """Set a flag of `etcd` as written on a command line. An empty `text` removes the flag."""
        if name not in FLAGS:
            meant = nearest(name, FLAGS)
            advice = f"did you mean {meant}?" if meant else "`etcd --help` lists the settings"
            raise ValueError(f"unknown setting {name}; {advice}")
        key, *inner = FLAGS[name].yaml_path
        self.put(key, _with(self.values.get(key), inner, text or None))


class Merge(NamedTuple):
    """The keys that `merge` has changed, has left at the host's own value, and cannot decide."""

    changed: list[str]
    kept: list[str]
    conflicts: list[str]


def merge(host: SettingsFile, new: Mapping[str, Any], base: Mapping[str, Any] | None) -> Merge:
    """Apply the differences between `base` and `new` to a host's file.

    `base` has the settings of the previous installation. It is None on a host that was installed
    by hand, where each value counts as the operator's choice.
    """
    result = Merge([], [], [])
    for key in dict.fromkeys([*new, *host.values]):
        own, wanted = host.values.get(key), new.get(key)
        before = None if base is None else base.get(key)
        if own == wanted:
            continue
        if own == before or (own is None and wanted != before):
            host.put(key, wanted)
            result.changed.append(key)
        elif base is None or wanted == before:
            result.kept.append(key)
        else:
            result.conflicts.append(key)
    return result


def differences(old: Mapping[str, Any], new: Mapping[str, Any]) -> list[str]:
    """Return one line for each changed setting, without values that may be secret."""
    lines = []
    for key in dict.fromkeys([*new, *old]):
        pair = old.get(key), new.get(key)
        if pair[0] == pair[1]:
            continue
        if any(isinstance(each, dict) for each in pair):
            inner = differences(*(each if isinstance(each, dict) else {} for each in pair))
            lines += [f"{key}.{line}" for line in inner]
        elif SECRET_KEYS.search(key):
            lines.append(f"{key}: changed")
        else:
            texts = ("(not set)" if each is None else redact_urls(str(each)) for each in pair)
            lines.append(f"{key}: {' -> '.join(texts)}")
    return lines


def listed(value: Any) -> list[str]:
    """Return the items of a setting that is a YAML list, or a comma-separated string."""
    items = value if isinstance(value, list) else str(value or "").split(",")
    return [str(item).strip() for item in items if str(item).strip()]


def dump(values: Mapping[str, Any]) -> str:
    """Serialize settings in their order, with one line for each scalar."""
    return yaml.safe_dump(dict(values), sort_keys=False, allow_unicode=True, width=100_000)


def _parsed(text: str) -> Any:
    try:
        return parse_values(text, "")
    except ConfigError:
        return None


def _with(section: Any, keys: list[str], value: Any) -> Any:
    """Return a copy of `section` that has `value` at the path `keys`."""
    if not keys:
        return value
    found = dict(section) if isinstance(section, dict) else {}
    found[keys[0]] = _with(found.get(keys[0]), keys[1:], value)
    return {key: each for key, each in found.items() if each is not None} or None


def _last_line(node: Any) -> int:
    """A block ends at the next key, so its own end mark would include the comments between."""
    if isinstance(node, yaml.CollectionNode) and not node.flow_style:
        last = node.value[-1]
        return _last_line(last[1] if isinstance(node, yaml.MappingNode) else last)
    return int(node.end_mark.line - (node.end_mark.column == 0))
