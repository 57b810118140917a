"""Splits a template into tokens: the text between actions, and the words inside actions.

`{{- ` and ` -}}` trim the adjacent whitespace, and a comment `{{/* */}}` produces no token. Each
token records whether whitespace precedes it: `.a.b` is one operand, but `.a .b` is two.
"""

import re
from typing import Final

from petcd.tools.go_template.values import Source, TemplateError

TEXT: Final = "text"
OPEN: Final = "{{"
CLOSE: Final = "}}"
NAME: Final = "name"
FIELD: Final = "field"
VARIABLE: Final = "variable"
STRING: Final = "string"
CHARACTER: Final = "character"
NUMBER: Final = "number"
SIGN: Final = "sign"
END: Final = "end"

SPACE: Final = " \t\r\n"
_COMMENT = re.compile(r"(?:-[ \t\r\n]+)?/\*.*?\*/(?P<after>[ \t\r\n]+-)?\}\}", re.DOTALL)
_TRIMMED_END = re.compile(r"[ \t\r\n]+-\}\}")
_TOKEN = re.compile(
    rf"""(?P<{STRING}>"(?:[^"\\\n]|\\.)*"|`[^`]*`)
    |(?P<{CHARACTER}>'(?:[^'\\\n]|\\.)+')
    |(?P<{NUMBER}>[+-]?(?:0[xX][0-9a-fA-F_]+|0[bB][01_]+|0[oO][0-7_]+
        |(?:[0-9][0-9_]*\.?[0-9_]*|\.[0-9][0-9_]*)(?:[eE][+-]?[0-9]+)?))
    |(?P<{FIELD}>\.\w+)
    |(?P<{VARIABLE}>\$\w*)
    |(?P<{NAME}>[^\W\d]\w*)
    |(?P<{SIGN}>:=|[=|(),.])""",
    re.VERBOSE,
)


class Token:
    """One token of the source. `spaced` is true if whitespace precedes it."""

    __slots__ = ("kind", "offset", "spaced", "text")

    def __init__(self, kind: str, *, text: str, offset: int, spaced: bool = False) -> None:
        self.kind = kind
        self.text = text
        self.offset = offset
        self.spaced = spaced


def tokens(source: Source) -> list[Token]:
    """Return all tokens, ending with an `END` token. Raises TemplateError."""
    text, found, position, trims = source.text, list[Token](), 0, False
    while True:
        start = text.find("{{", position)
        piece = text[position:] if start < 0 else text[position:start]
        piece_offset = position
        if trims:
            piece = piece.lstrip(SPACE)
        if (
            start >= 0
            and text[start + 2 : start + 3] == "-"
            and text[start + 3 : start + 4] in (*SPACE,)
        ):
            piece = piece.rstrip(SPACE)
        if piece:
            found.append(Token(TEXT, text=piece, offset=piece_offset))
        if start < 0:
            found.append(Token(END, text="", offset=len(text)))
            return found
        comment = _COMMENT.match(text, start + 2)
        if comment:
            position, trims = comment.end(), bool(comment["after"])
        else:
            position, trims = _action(source, start, found)


def _action(source: Source, start: int, found: list[Token]) -> tuple[int, bool]:
    """Append the tokens of the `{{...}}` action at offset `start` to `found`.

    Return the offset after the action, and whether the action ends with `-}}`.
    """
    text = source.text
    found.append(Token(OPEN, text="{{", offset=start))
    position = start + 2
    if text[position : position + 1] == "-" and text[position + 1 : position + 2] in (*SPACE,):
        position += 1
    while True:
        trimmed = _TRIMMED_END.match(text, position)
        if trimmed:
            found.append(Token(CLOSE, text="}}", offset=trimmed.end() - 2))
            return trimmed.end(), True
        begun = position
        while text[position : position + 1] in (*SPACE,):
            position += 1
        if text.startswith("}}", position):
            found.append(Token(CLOSE, text="}}", offset=position))
            return position + 2, False
        if position >= len(text):
            raise TemplateError(source, start, "this action is not closed: `}}` is missing")
        match = _TOKEN.match(text, position)
        if match is None:
            raise TemplateError(source, position, _complaint(text, position))
        assert match.lastgroup is not None
        found.append(
            Token(match.lastgroup, text=match[0], offset=position, spaced=position > begun)
        )
        position = match.end()


def _complaint(text: str, position: int) -> str:
    if text[position] in "\"'`":
        return f"unterminated string: the closing {text[position]} is missing"
    if text.startswith("/*", position):
        return "a comment must be the whole action: {{/* ... */}}"
    return f"unexpected {text[position]!r} in an action"
