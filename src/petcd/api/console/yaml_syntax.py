"""Finds the first error in a YAML text, for the console's editor.

Only the parser's events are read. No object is constructed and no alias is expanded, so every tag
is accepted, including an application's own, such as `!Ref`.
"""

from collections.abc import Generator
from typing import Final, cast

import yaml

from petcd.api.errors import CallError
from petcd.base.steps import StepBudget
from petcd.transport.grpc_status import INVALID_ARGUMENT
from petcd.wire.console import CheckYamlResponse

_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_IS_COMPILED: Final = _LOADER is not yaml.BaseLoader
TEXT_BYTES_MAX: Final = 512 << 10 if _IS_COMPILED else 8 << 10
"""The parser cannot pause inside a scalar, and one of this size takes a few milliseconds."""
DEPTH_MAX: Final = 100
"""The parser's work for each token grows with the depth."""
TAG_DIRECTIVES_MAX: Final = 100
"""The parser compares each `%TAG` directive with all earlier ones, without a pause."""
TAG_LENGTH_MAX: Final = 1024
"""The parser copies a directive's prefix into each tag that uses it."""
_TYPED_KEY_LENGTH_MAX: Final = 1024
"""A longer key counts as a string, because the resolver's regular expressions cannot pause."""
_RESOLVER: Final = yaml.resolver.Resolver()
_EVENT_ITEMS: Final = 4 if _IS_COMPILED else 40


class _Mapping:
    """A mapping whose end has not been read yet."""

    def __init__(self) -> None:
        self._keys: set[tuple[str, str]] = set()
        self._expects_key = True

    def add(self, node: yaml.NodeEvent) -> None:
        """Add the next key or value. Raises MarkedYAMLError if a scalar key is repeated."""
        if self._expects_key and isinstance(node, yaml.ScalarEvent):
            key = (_tag_of(node), node.value)  # The number 1 and the string "1" are different keys.
            if key in self._keys:
                raise _error_at(node, "duplicated mapping key")
            self._keys.add(key)
        self._expects_key = not self._expects_key


def _tag_of(scalar: yaml.ScalarEvent) -> str:
    if scalar.tag not in (None, "!"):
        return str(scalar.tag)
    if len(scalar.value) > _TYPED_KEY_LENGTH_MAX:
        return str(_RESOLVER.DEFAULT_SCALAR_TAG)
    return str(_RESOLVER.resolve(yaml.ScalarNode, scalar.value, scalar.implicit))


def first_error(value: bytes) -> Generator[None, None, CheckYamlResponse]:
    """Return the first error of `value`, or an empty response if it is valid.

    Raises CallError if the value is not UTF-8 or exceeds a bound, so that its validity is unknown.
    """
    _check_bound(len(value), TEXT_BYTES_MAX, "bytes")
    _check_bound(value.count(b"%TAG"), TAG_DIRECTIVES_MAX, "%TAG directives")
    try:
        text = value.decode()
    except UnicodeDecodeError:
        raise CallError(INVALID_ARGUMENT, "the value is not UTF-8 text") from None
    # The parser would report such a character without its line and column.
    if found := yaml.reader.Reader.NON_PRINTABLE.search(text):
        at = found.start()
        line, column = text.count("\n", 0, at) + 1, at - text.rfind("\n", 0, at)
        return CheckYamlResponse(reason="non-printable character", line=line, column=column)
    yield
    try:
        yield from _read_events(text)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        assert mark is not None, error
        reason = " ".join(filter(None, (error.problem, error.context)))
        return CheckYamlResponse(reason=reason, line=mark.line + 1, column=mark.column + 1)
    except UnicodeDecodeError:  # libyaml accepts some percent escapes that Python cannot decode.
        raise CallError(INVALID_ARGUMENT, "the value has a tag that is not UTF-8 text") from None
    return CheckYamlResponse()


def _read_events(text: str) -> Generator[None]:
    """Parse `text`, and check the two rules that the parser does not: keys and aliases."""
    budget = StepBudget()
    anchors: set[str | None] = set()
    parents: list[_Mapping | None] = [None]  # None stands for the document or a sequence.
    for event in yaml.parse(text, _LOADER):
        if isinstance(event, yaml.DocumentStartEvent):
            anchors.clear()
        elif isinstance(event, yaml.CollectionEndEvent):
            parents.pop()
        elif isinstance(event, yaml.NodeEvent):
            if isinstance(event, yaml.AliasEvent) and event.anchor not in anchors:
                raise _error_at(event, "undefined alias")
            anchors.add(event.anchor)
            _check_bound(
                len(getattr(event, "tag", "") or ""), TAG_LENGTH_MAX, "characters in a tag"
            )
            if parents[-1] is not None:
                parents[-1].add(event)
            if isinstance(event, yaml.CollectionStartEvent):
                _check_bound(len(parents), DEPTH_MAX, "levels of nesting")
                parents.append(_Mapping() if isinstance(event, yaml.MappingStartEvent) else None)
        if budget.spend(_EVENT_ITEMS):
            yield


def _error_at(event: yaml.Event, reason: str) -> yaml.MarkedYAMLError:
    mark = cast(yaml.Mark, event.start_mark)  # libyaml's marks have the same attributes.
    return yaml.MarkedYAMLError(problem=reason, problem_mark=mark)


def _check_bound(count: int, count_max: int, unit: str) -> None:
    if count > count_max:
        raise CallError(INVALID_ARGUMENT, f"the value has more than {count_max} {unit}")
