"""Renders `*.j2` templates in Jinja2's sandbox, with the same functions as Go templates.

A function result that is a struct in Go templates becomes a mapping, so a key-value pair `kv` has
`kv.Key` and `kv.Value`. An undefined name is an error.
"""

import traceback
from collections.abc import Callable, Mapping
from typing import Any

from jinja2 import StrictUndefined, TemplateSyntaxError
from jinja2.sandbox import SandboxedEnvironment

from petcd.tools.go_template.values import Function, Record, Source


class JinjaError(Exception):
    """A template failed to parse or execute. The message starts with `FILE:LINE`."""


def execute(source: Source, functions: Mapping[str, Function]) -> str:
    """Execute the template and return its output. Raises JinjaError."""
    environment = SandboxedEnvironment(undefined=StrictUndefined, keep_trailing_newline=True)
    # Jinja2's own `dict` takes keyword arguments, and so is kept.
    added = {name: _plain(name, each) for name, each in functions.items()}
    environment.globals = added | environment.globals
    try:
        return environment.from_string(source.text).render()
    except TemplateSyntaxError as error:
        raise JinjaError(f"{source.name}:{error.lineno}: {error.message}") from None
    except Exception as error:  # expressions can raise anything, such as ZeroDivisionError
        raise JinjaError(f"{source.name}:{_line(error)}: {error}") from None


def _line(error: Exception) -> int:
    """Return the number of the template line that raised `error`, or 1 if it is unknown.

    Jinja2 adds a frame with the template's line number to the traceback.
    """
    frames = traceback.extract_tb(error.__traceback__)
    lines = [frame.lineno for frame in frames if frame.filename == "<template>"]
    return (lines[-1] if lines else 0) or 1


def _plain(name: str, function: Function) -> Callable[..., Any]:
    def call(*arguments: Any) -> Any:
        # Copy lists, so that `reverse` and the sort functions leave Jinja2's variables unchanged.
        copies = [list(each) if isinstance(each, list) else each for each in arguments]
        return _value(function.apply(name, copies))

    return call


def _value(value: Any) -> Any:
    """Convert the result of a template function for Jinja2.

    A `Record` (a Go struct) becomes its string form if it has one, as a time does, and otherwise a
    mapping of its fields. Lists are converted item by item.
    """
    if isinstance(value, list):
        return [_value(each) for each in value]
    if isinstance(value, Record):
        return dict(value.fields) if value.shown is None else value.shown
    return value
