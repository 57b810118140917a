"""The syntax tree of a template. A node's `offset` is its position in the template's source text,
which error messages report."""

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Literal:
    """A constant."""

    value: Any


@dataclass(frozen=True, slots=True)
class Dot:
    """The current value, `.`."""


@dataclass(frozen=True, slots=True)
class Variable:
    """A variable reference. `name` includes the dollar sign."""

    name: str


@dataclass(frozen=True, slots=True)
class Call:
    """A call of the function `name`."""

    name: str


@dataclass(frozen=True, slots=True)
class Selector:
    """An expression such as `$x.Name`, which selects a field, map entry or method of another
    operand."""

    of: Operand
    name: str
    offset: int


@dataclass(frozen=True, slots=True)
class Command:
    """One stage of a pipeline. The first operand is a function, method or value, and any further
    operands are its arguments."""

    operands: tuple[Operand, ...]
    offset: int


@dataclass(frozen=True, slots=True)
class Pipeline:
    """A sequence of commands, separated by `|`.

    Each command's result becomes the last argument of the next command. The last command's result
    is assigned to `variables`. `declares` is true if the assignment is written with `:=`, and false
    if it is written with `=`.
    """

    commands: tuple[Command, ...]
    offset: int
    variables: tuple[str, ...] = ()
    declares: bool = False


@dataclass(frozen=True, slots=True)
class Text:
    """Literal text between actions."""

    text: str


@dataclass(frozen=True, slots=True)
class Output:
    """An action that prints the result of its pipeline: `{{pipeline}}`."""

    pipeline: Pipeline


@dataclass(frozen=True, slots=True)
class Branch:
    """An `if`, `with` or `range` block. `kind` is the keyword."""

    kind: str
    pipeline: Pipeline
    body: tuple[Node, ...]
    otherwise: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Leave:
    """`break` or `continue`."""

    kind: str


@dataclass(frozen=True, slots=True)
class Include:
    """An action that executes another template by name: `{{template "name" pipeline}}`."""

    name: str
    pipeline: Pipeline | None
    offset: int


Operand = Literal | Dot | Variable | Call | Selector | Pipeline
Node = Text | Output | Branch | Leave | Include
