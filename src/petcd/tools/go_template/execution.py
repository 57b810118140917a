"""Executes parsed templates: `Template(source, functions).execute(data)` returns the output.

The output is returned only when it is complete, so a failing template never yields half a file.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, NoReturn

from petcd.tools.go_template import nodes
from petcd.tools.go_template.operations import BUILT_IN, SHORT_CIRCUIT, is_true
from petcd.tools.go_template.parser import Parser
from petcd.tools.go_template.printing import shown
from petcd.tools.go_template.values import Fault, Function, Record, Source, TemplateError, kind_of

OUTPUT_CHARS_MAX: Final = 256 << 20
"""The maximum number of characters that a template may output. It stops runaway loops."""
_NOTHING = sentinel("_NOTHING")
"""A sentinel that takes the place of the previous command's result for the first command of a
pipeline, which has no previous command."""


class _Leave(Exception):
    """Raised by a template's `{{break}}` or `{{continue}}` action, and caught by the enclosing
    `{{range}}` loop."""

    def __init__(self, kind: str) -> None:
        self.kind = kind


class Template:
    """A parsed template file. The constructor raises TemplateError for a syntax error."""

    def __init__(self, source: Source, functions: Mapping[str, Function]) -> None:
        self.source = source
        self.functions = {**BUILT_IN, **functions}
        self.templates = Parser(source, self.functions).parse()

    def execute(self, data: Any = None) -> str:
        """Run the template and return its output.

        `data` is the value that the template refers to as `.` (dot). Raises TemplateError if
        execution fails.
        """
        run = _Run(self, data)
        try:
            run.all(self.templates[self.source.name], data)
        except RecursionError:
            raise TemplateError(
                self.source, run.offset, "nesting is too deep; check for a recursive template"
            ) from None
        return "".join(run.out)


class _Run:
    """The state of one execution of a template.

    `_variables` holds the name and value of each variable in scope, with the most recently declared
    variable last.
    """

    def __init__(self, template: Template, data: Any) -> None:
        self._template = template
        self._variables: list[tuple[str, Any]] = [("$", data)]
        self._size = 0
        self.out: list[str] = []
        self.offset = 0
        """The source offset of the most recent pipeline, for error messages."""

    def _fail(self, offset: int, text: str) -> NoReturn:
        raise TemplateError(self._template.source, offset, text)

    # -- statements --------------------------------------------------------------------------------

    def all(self, body: Iterable[nodes.Node], dot: Any) -> None:
        """Execute the nodes of `body` in order.

        Template variables that these nodes declare go out of scope when this method returns.
        """
        known = len(self._variables)
        try:
            for node in body:
                self._one(node, dot)
        finally:
            del self._variables[known:]

    def _write(self, text: str) -> None:
        self._size += len(text)
        if self._size > OUTPUT_CHARS_MAX:
            self._fail(self.offset, f"the template writes more than {OUTPUT_CHARS_MAX} characters")
        self.out.append(text)

    def _one(self, node: nodes.Node, dot: Any) -> None:
        if isinstance(node, nodes.Text):
            self._write(node.text)
        elif isinstance(node, nodes.Output):
            value = self._pipeline(node.pipeline, dot)
            if not node.pipeline.variables:
                self._write("<no value>" if value is None else shown(value))
        elif isinstance(node, nodes.Branch):
            known = len(self._variables)
            try:
                self._branch(node, dot)
            finally:
                del self._variables[known:]
        elif isinstance(node, nodes.Leave):
            raise _Leave(node.kind)
        else:
            self._include(node, dot)

    def _branch(self, node: nodes.Branch, dot: Any) -> None:
        if node.kind == "range":
            self._range(node, dot)
            return
        value = self._pipeline(node.pipeline, dot)
        if is_true(value):
            self.all(node.body, value if node.kind == "with" else dot)
        else:
            self.all(node.otherwise, dot)

    def _range(self, node: nodes.Branch, dot: Any) -> None:
        names, declares = node.pipeline.variables, node.pipeline.declares
        value = self._value(node.pipeline, dot)
        if type(value) is int and len(names) > 1:
            self._fail(node.pipeline.offset, "range over an integer allows only one variable")
        items = self._items(value, node.pipeline.offset)
        known, is_empty = len(self._variables), True
        for key, item in items:
            is_empty = False
            wanted = (item,) if len(names) == 1 else (key, item)
            for name, each in zip(names, wanted, strict=False):
                self._set(name, each, declares)
            try:
                self.all(node.body, item)
            except _Leave as leave:
                if leave.kind == "break":
                    break
            finally:
                del self._variables[known:]
        if is_empty:
            self.all(node.otherwise, dot)

    def _items(self, value: Any, offset: int) -> Iterable[tuple[Any, Any]]:
        if isinstance(value, list):
            return enumerate(value)
        if isinstance(value, dict):
            return [(key, value[key]) for key in sorted(value)]
        if type(value) is int:
            return ((number, number) for number in range(value))
        if value is not None:
            self._fail(offset, f"range requires a list, map or integer, not {kind_of(value)}")
        return ()

    def _include(self, node: nodes.Include, dot: Any) -> None:
        body = self._template.templates.get(node.name)
        if body is None:
            self._fail(node.offset, f"template {node.name!r} is not defined")
        data = None if node.pipeline is None else self._pipeline(node.pipeline, dot)
        outer, self._variables = self._variables, [("$", data)]
        self.all(body, data)
        self._variables = outer

    # -- expressions -------------------------------------------------------------------------------

    def _pipeline(self, pipeline: nodes.Pipeline, dot: Any) -> Any:
        """Evaluate a pipeline, assign the result to its variables and return the result."""
        value = self._value(pipeline, dot)
        for name in pipeline.variables:
            self._set(name, value, pipeline.declares)
        return value

    def _value(self, pipeline: nodes.Pipeline, dot: Any) -> Any:
        self.offset = pipeline.offset
        value: Any = _NOTHING
        for command in pipeline.commands:
            value = self._command(command, dot, value)
        return value

    def _set(self, name: str, value: Any, declares: bool) -> None:
        if declares:
            self._variables.append((name, value))
            return
        for place in range(len(self._variables) - 1, -1, -1):
            if self._variables[place][0] == name:
                self._variables[place] = (name, value)
                return

    def _variable(self, name: str) -> Any:
        return next(value for known, value in reversed(self._variables) if known == name)

    def _command(self, command: nodes.Command, dot: Any, last: Any) -> Any:
        head, *rest = command.operands
        if isinstance(head, nodes.Call):
            function = self._template.functions[head.name]
            if head.name in SHORT_CIRCUIT:
                return self._decided(head.name, command, dot, last)
            return self._call(function, head.name, command, self._arguments(rest, dot, last))
        if isinstance(head, nodes.Selector):
            of = self._operand(head.of, dot)
            if isinstance(of, Record) and head.name in of.methods:
                arguments = self._arguments(rest, dot, last)
                return self._call(of.methods[head.name], head.name, command, arguments)
            value = self._member(of, head)
        else:
            value = self._operand(head, dot)
        if rest or last is not _NOTHING:
            self._fail(command.offset, f"cannot pass arguments to a {kind_of(value)} value")
        return value

    def _arguments(self, operands: Iterable[nodes.Operand], dot: Any, last: Any) -> list[Any]:
        found = [self._operand(operand, dot) for operand in operands]
        return found if last is _NOTHING else [*found, last]

    def _decided(self, name: str, command: nodes.Command, dot: Any, last: Any) -> Any:
        """Evaluate `and` or `or`, and stop at the first argument that decides the result."""
        value: Any = _NOTHING
        for operand in command.operands[1:]:
            value = self._operand(operand, dot)
            if is_true(value) is SHORT_CIRCUIT[name]:
                return value
        value = value if last is _NOTHING else last
        if value is _NOTHING:
            self._fail(command.offset, f"{name} needs a value")
        return value

    def _call(
        self, function: Function, name: str, command: nodes.Command, arguments: list[Any]
    ) -> Any:
        try:
            return function.apply(name, _with_int_constants(function, command, arguments))
        except Fault as fault:
            self._fail(command.offset, str(fault))

    def _operand(self, operand: nodes.Operand, dot: Any) -> Any:
        if isinstance(operand, nodes.Literal):
            return operand.value
        if isinstance(operand, nodes.Dot):
            return dot
        if isinstance(operand, nodes.Variable):
            return self._variable(operand.name)
        if isinstance(operand, nodes.Pipeline):
            return self._pipeline(operand, dot)
        if isinstance(operand, nodes.Selector):
            of = self._operand(operand.of, dot)
            if isinstance(of, Record) and operand.name in of.methods:
                command = nodes.Command((operand,), operand.offset)
                return self._call(of.methods[operand.name], operand.name, command, [])
            return self._member(of, operand)
        return self._command(nodes.Command((operand,), self.offset), dot, _NOTHING)

    def _member(self, of: Any, member: nodes.Selector) -> Any:
        if of is None:
            return None
        if isinstance(of, dict):
            return of.get(member.name)
        if not isinstance(of, Record) or member.name not in of.fields:
            names = (*of.fields, *of.methods) if isinstance(of, Record) else ()
            hint = "; it has " + ", ".join([f".{name}" for name in names]) if names else ""
            self._fail(member.offset, f"{kind_of(of)} has no .{member.name}{hint}")
        return of.fields[member.name]


def _with_int_constants(function: Function, command: nodes.Command, values: list[Any]) -> list[Any]:
    """Convert float constants without a fractional part, such as `1e3`, to int if they are passed
    to int parameters.

    Go allows such calls because its constants are untyped.
    """
    for index, (kind, operand) in enumerate(
        zip(function.kinds, command.operands[1:], strict=False)
    ):
        value = operand.value if isinstance(operand, nodes.Literal) else None
        if kind == "int" and isinstance(value, float) and value.is_integer():
            values[index] = int(value)
    return values
