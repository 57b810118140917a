"""The value types that templates need beyond Python's built-in types: Go structs (`Record`),
callable template functions and template errors."""

from collections.abc import Callable, Mapping
from typing import Any, Final


class TemplateError(Exception):
    """A template failed to parse or execute. The message starts with `FILE:LINE:COLUMN`."""

    def __init__(self, source: Source, offset: int, text: str) -> None:
        self.line = source.text.count("\n", 0, offset) + 1
        self.column = offset - (source.text.rfind("\n", 0, offset) + 1) + 1
        super().__init__(f"{source.name}:{self.line}:{self.column}: {text}")


class Fault(Exception):
    """An error in a template function. The `execution` module catches it and raises a TemplateError
    that adds the position in the template."""


class Source:
    """A template's text, and its name for error messages."""

    __slots__ = ("name", "text")

    def __init__(self, name: str, *, text: str) -> None:
        self.name = name
        self.text = text


class Record:
    """A value of a named Go type: its fields in order, and its methods.

    `shown` is the result of the type's `String` method, if it has one. `number` is set only for
    integer types such as `time.Month`. A value of an integer type prints as the text in `shown`,
    such as "March". Comparisons with integers and numeric `printf` verbs such as `%d` use `number`
    instead.
    """

    __slots__ = ("fields", "kind", "methods", "number", "shown")

    def __init__(
        self,
        kind: str,
        fields: Mapping[str, Any],
        methods: Mapping[str, Function] | None = None,
        shown: str | None = None,
        *,
        number: int | None = None,
    ) -> None:
        self.kind = kind
        self.fields = fields
        self.methods = methods or {}
        self.shown = shown
        self.number = number


ANY: Final = "any"


class Function:
    """A function that templates can call.

    `kinds` lists the parameter types, separated by spaces. Each type is a name that `kind_of`
    returns, or `ANY`. `optional` is the number of trailing parameters that a call may omit. `rest`
    is the type of the variadic arguments, or "" if the function is not variadic.
    """

    __slots__ = ("call", "kinds", "optional", "rest")

    def __init__(
        self, call: Callable[..., Any], kinds: str = "", *, optional: int = 0, rest: str = ""
    ) -> None:
        self.call = call
        self.kinds = kinds.split()
        self.optional = optional
        self.rest = rest

    def apply(self, name: str, arguments: list[Any]) -> Any:
        """Call the function. Raises Fault if the number or type of the arguments is wrong."""
        least, most = len(self.kinds) - self.optional, len(self.kinds)
        if len(arguments) < least or (len(arguments) > most and not self.rest):
            wanted = f"at least {least}" if self.rest or self.optional else str(least)
            raise Fault(f"{name} takes {wanted} arguments, not {len(arguments)}")
        kinds = [*self.kinds, *[self.rest] * (len(arguments) - most)]
        values = [converted(value, kind) for kind, value in zip(kinds, arguments, strict=False)]
        for number, (kind, value) in enumerate(zip(kinds, values, strict=False), 1):
            if kind not in (ANY, kind_of(value)):
                raise Fault(f"{name}: argument {number} must be {kind}, not {kind_of(value)}")
        return self.call(*values)


def converted(value: Any, kind: str) -> Any:
    """Convert a value of a named integer type, such as `time.Month`, to `kind`.

    The value is returned unchanged if it has another type, or if `kind` is neither "int" nor
    "string".
    """
    if isinstance(value, Record) and value.number is not None:
        return {"int": value.number, "string": value.shown}.get(kind, value)
    return value


def kind_of(value: Any) -> str:
    """Return the name of a value's type, in Go's terms."""
    if value is None:
        return "nil"
    if isinstance(value, Record):
        return value.kind
    kinds = {str: "string", bool: "bool", int: "int", float: "float64", list: "list", dict: "map"}
    return kinds[type(value)]
