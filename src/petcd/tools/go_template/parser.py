"""Parses tokens into nodes, and rejects undefined functions and variables before execution."""

from collections.abc import Collection
from typing import Any, Final, NoReturn

from petcd.base.go_text.quoting import SyntaxFault, unquote
from petcd.tools.go_template import lexer, nodes
from petcd.tools.go_template.lexer import Token
from petcd.tools.go_template.values import Source, TemplateError

BLOCKS: Final = ("if", "with", "range")
CONSTANTS: Final = {"true": True, "false": False, "nil": None}
KEYWORDS: Final = (*BLOCKS, "else", "end", "define", "block", "template", "break", "continue")


class Parser:
    """Parses one template file.

    `templates` maps the name of each template that the file defines to that template's nodes. The
    file's top-level content is also stored in `templates`, under `source.name`.
    """

    def __init__(self, source: Source, functions: Collection[str]) -> None:
        self.source = source
        self.templates: dict[str, tuple[nodes.Node, ...]] = {}
        self._functions = functions
        self._tokens = lexer.tokens(source)
        self._position = 0
        self._variables = ["$"]
        self._depth = 0
        self._loops = 0

    def parse(self) -> dict[str, tuple[nodes.Node, ...]]:
        """Parse the whole file and return `templates`. Raises TemplateError."""
        try:
            body, closing = self._body()
        except RecursionError:
            self._fail(self._next, "actions or parentheses are nested too deeply")
        if closing.kind != lexer.END:
            self._fail(closing, f"unexpected {{{{{closing.text}}}}}: no block is open")
        self.templates[self.source.name] = body
        return self.templates

    # -- tokens ------------------------------------------------------------------------------------

    def _fail(self, token: Token, text: str) -> NoReturn:
        raise TemplateError(self.source, token.offset, text)

    @property
    def _next(self) -> Token:
        return self._tokens[self._position]

    def _take(self) -> Token:
        token = self._tokens[self._position]
        self._position += token.kind != lexer.END
        return token

    def _take_sign(self, text: str) -> bool:
        found = self._next.kind == lexer.SIGN and self._next.text == text
        self._position += found
        return found

    def _close(self, after: str) -> None:
        token = self._take()
        if token.kind != lexer.CLOSE:
            self._fail(token, f"unexpected {token.text!r} after {after}")

    # -- statements --------------------------------------------------------------------------------

    def _body(self) -> tuple[tuple[nodes.Node, ...], Token]:
        """Parse nodes up to `end`, `else` or the end of the file. Return the nodes and the token
        that ended them."""
        self._depth += 1
        found: list[nodes.Node] = []
        while True:
            token = self._take()
            if token.kind == lexer.TEXT:
                found.append(nodes.Text(token.text))
                continue
            if token.kind == lexer.END or self._next.text in ("end", "else"):
                self._depth -= 1
                return tuple(found), token if token.kind == lexer.END else self._take()
            node = self._action()
            if node is not None:
                found.append(node)

    def _action(self) -> nodes.Node | None:
        token = self._next
        if token.kind != lexer.NAME or token.text not in KEYWORDS:
            pipeline = self._pipeline("an action")
            self._close("this action")
            return nodes.Output(pipeline)
        self._take()
        if token.text in BLOCKS:
            return self._branch(token)
        if token.text in ("break", "continue"):
            if not self._loops:
                self._fail(token, f"{token.text} outside of range")
            self._close(token.text)
            return nodes.Leave(token.text)
        return self._named(token)

    def _branch(self, keyword: Token) -> nodes.Branch:
        known = len(self._variables)
        pipeline = self._pipeline(keyword.text, 2 if keyword.text == "range" else 1)
        self._close(f"the condition of {keyword.text}")
        self._loops += keyword.text == "range"
        body, closing = self._body()
        self._loops -= keyword.text == "range"
        otherwise: tuple[nodes.Node, ...] = ()
        if closing.text == "else":
            if self._next.text == keyword.text and keyword.text != "range":
                otherwise = (self._branch(self._take()),)
                del self._variables[known:]
                return nodes.Branch(keyword.text, pipeline, body, otherwise)
            self._close("else")
            otherwise, closing = self._body()
        self._ended(keyword, closing)
        del self._variables[known:]
        return nodes.Branch(keyword.text, pipeline, body, otherwise)

    def _ended(self, keyword: Token, closing: Token) -> None:
        if closing.kind == lexer.END:
            self._fail(keyword, f"unclosed {keyword.text}: {{{{end}}}} is missing")
        if closing.text != "end":
            self._fail(closing, f"this {keyword.text} already has an else")
        self._close("end")

    def _named(self, keyword: Token) -> nodes.Include | None:
        """Parse a `template`, `define` or `block` action."""
        name_token = self._take()
        if name_token.kind != lexer.STRING:
            self._fail(name_token, f"{keyword.text} needs a name in quotes")
        name = self._string(name_token)
        pipeline = None
        if keyword.text == "block" or (
            keyword.text == "template" and self._next.kind != lexer.CLOSE
        ):
            pipeline = self._pipeline(keyword.text)
        self._close(f"the name of {keyword.text}")
        if keyword.text != "template":
            self._define(keyword, name)
        if keyword.text == "define":
            return None
        return nodes.Include(name, pipeline, keyword.offset)

    def _define(self, keyword: Token, name: str) -> None:
        if keyword.text == "define" and self._depth > 1:
            self._fail(keyword, "define must be at the top level, outside other actions")
        outer, loops = self._variables, self._loops
        self._variables, self._loops = ["$"], 0
        body, closing = self._body()
        self._ended(keyword, closing)
        self._variables, self._loops = outer, loops
        self.templates[name] = body

    # -- expressions -------------------------------------------------------------------------------

    def _pipeline(self, where: str, variables_max: int = 1) -> nodes.Pipeline:
        first = self._next
        names, declares = self._assigned(variables_max)
        commands = [self._command(where)]
        while self._take_sign("|"):
            commands.append(self._command("a `|`"))
        for command in commands[1:]:
            head = command.operands[0]
            if isinstance(head, nodes.Literal | nodes.Dot):
                self._fail(first, "`|` must be followed by a function")
        if declares:
            self._variables += names
        return nodes.Pipeline(tuple(commands), first.offset, tuple(names), declares)

    def _assigned(self, most: int) -> tuple[list[str], bool]:
        """Parse the `$a, $b :=` or `$a =` that may start a pipeline, with at most `most` variables.

        Return the variable names, and whether the operator is `:=`. Return `([], False)` if the
        pipeline does not start with an assignment.
        """
        start, names = self._position, list[str]()
        while self._next.kind == lexer.VARIABLE:
            token = self._take()
            names.append(token.text)
            if self._next.text in (":=", "=") and self._next.kind == lexer.SIGN:
                declares = self._take().text == ":="
                if len(names) > most:
                    self._fail(token, "too many variables on the left side")
                if not declares:
                    self._known(token)
                return names, declares
            if not self._take_sign(","):
                break
        self._position = start
        return [], False

    def _known(self, token: Token) -> None:
        if token.text not in self._variables:
            self._fail(
                token,
                f"undefined variable {token.text}; declare it with {{{{{token.text} := ...}}}}",
            )

    def _command(self, where: str) -> nodes.Command:
        start, operands = self._next, list[nodes.Operand]()
        while not (
            self._next.kind in (lexer.CLOSE, lexer.END)
            or (self._next.kind == lexer.SIGN and self._next.text in "|)")
        ):
            if operands and not self._next.spaced:
                self._fail(self._next, f"unexpected {self._next.text!r}: a space is missing")
            operands.append(self._operand())
        if not operands:
            self._fail(start, f"{where} needs a value")
        if len(operands) > 1 and isinstance(operands[0], nodes.Literal | nodes.Dot):
            self._fail(start, f"{start.text} is not a function and takes no arguments")
        if operands[0] == nodes.Literal(None):
            self._fail(start, "nil is not a command")
        return nodes.Command(tuple(operands), start.offset)

    def _operand(self) -> nodes.Operand:
        token = self._take()
        found = self._simple(token)
        while self._next.kind == lexer.FIELD and not self._next.spaced:
            if isinstance(found, nodes.Literal | nodes.Dot):
                self._fail(self._next, f"unexpected {self._next.text} after {token.text}")
            field = self._take()
            found = nodes.Selector(found, field.text[1:], field.offset)
        return found

    def _simple(self, token: Token) -> nodes.Operand:
        if token.kind == lexer.FIELD:
            return nodes.Selector(nodes.Dot(), token.text[1:], token.offset)
        if token.kind == lexer.VARIABLE:
            self._known(token)
            return nodes.Variable(token.text)
        if token.kind == lexer.NAME:
            return self._word(token)
        if token.kind == lexer.SIGN and token.text == ".":
            return nodes.Dot()
        if token.kind == lexer.SIGN and token.text == "(":
            return self._parenthesized(token)
        if token.kind not in (lexer.STRING, lexer.NUMBER, lexer.CHARACTER):
            self._fail(token, f"unexpected {token.text!r}")
        return nodes.Literal(self._constant(token))

    def _parenthesized(self, token: Token) -> nodes.Pipeline:
        pipeline = self._pipeline("a parenthesis")
        if not self._take_sign(")"):
            self._fail(token, "this parenthesis is not closed")
        return pipeline

    def _word(self, token: Token) -> nodes.Operand:
        if token.text in CONSTANTS:
            return nodes.Literal(CONSTANTS[token.text])
        if token.text not in self._functions:
            self._fail(token, f"function {token.text} is not defined")
        return nodes.Call(token.text)

    def _constant(self, token: Token) -> Any:
        if token.kind == lexer.STRING:
            return self._string(token)
        if token.kind == lexer.CHARACTER:
            text = token.text[1:-1].replace("\\'", "'").replace('"', '\\"')
            character = self._unquoted(f'"{text}"', token)
            if len(character) != 1:
                self._fail(token, "single quotes hold one character; use double quotes for strings")
            return ord(character)
        digits = token.text
        try:
            if digits.lstrip("+-").startswith("0") and not digits.strip("+-_0123456789"):
                return int(digits, 8)
            return int(digits, 0)
        except ValueError:
            pass
        try:
            return float(digits)
        except ValueError:
            self._fail(token, f"{digits} is not a number")

    def _string(self, token: Token) -> str:
        return self._unquoted(token.text, token)

    def _unquoted(self, text: str, token: Token) -> str:
        try:
            return unquote(text).decode("utf-8", "surrogateescape")
        except SyntaxFault:
            self._fail(token, f"{token.text} has an invalid escape; write \\\\ for a backslash")
