"""Parses the YAML file of `petcd register --file`.

Metadata is stored as JSON, so values that only YAML 1.1 treats as numbers or dates stay strings:
`010` is not 8, `12:30` is not 750, and `2024-01-31` is not a date. A duplicate field is an error.
"""

from __future__ import annotations

import re
from typing import Any, Final

import yaml

from petcd.base.saved_text import decode, invisible_hint

_NOT_DECIMAL: Final = re.compile(r"[-+]?0[0-9_]+|.*:.*")


class _Loader(yaml.SafeLoader):
    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        kind = node.tag.removeprefix("tag:yaml.org,2002:")
        if isinstance(node, yaml.ScalarNode) and (
            kind == "timestamp" or (kind in ("int", "float") and _NOT_DECIMAL.fullmatch(node.value))
        ):
            return node.value
        if isinstance(node, yaml.MappingNode) and node not in self.constructed_objects:
            _check_unique(node)
        return super().construct_object(node, deep)


def _check_unique(node: yaml.MappingNode) -> None:
    seen = set()
    for key, _ in node.value:
        if isinstance(key, yaml.ScalarNode) and key.value != "<<":
            if key.value in seen:
                raise ValueError(
                    f"line {key.start_mark.line + 1}: {key.value} is set twice; "
                    "start each service with a dash"
                )
            seen.add(key.value)


def read_services(path: str) -> list[object]:
    """Return the file's list of services, unvalidated. Raises OSError, ValueError, YAMLError."""
    with open(path, "rb") as file:
        text = decode(file.read())
    try:
        listed = yaml.load(text, _Loader)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        where = f" at line {mark.line + 1}, column {mark.column + 1}" if mark else ""
        raise ValueError(f"invalid YAML{where}: {error.problem}{invisible_hint(text)}") from None
    if not isinstance(listed, list) or not listed:
        raise ValueError("expected a list of services")
    return listed
