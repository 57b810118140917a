"""Formats values as Go does: `%v` for template output, and `printf` with its verbs.

A verb that does not suit the type of its argument is not an error. For example, `%d` with the
string "hi" prints `%!d(string=hi)`.

Source: the documentation of Go's fmt package.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from petcd.base.go_text.quoting import quote
from petcd.tools.go_template.values import Record, kind_of

_VERB: Final = re.compile(
    r"%(?P<flags>[-+# 0]*)(?P<width>\*|[0-9]+)?(?:(?P<dot>\.)(?P<precision>\*|[0-9]+)?)?"
    r"(?:\[(?P<index>[0-9]{1,6})\])?(?P<verb>.?)",
    re.DOTALL,
)
WIDTH_MAX: Final = 1_000_000
"""The largest width or precision. Go has the same limit."""
EXPONENT_FROM: Final = 6
"""Without a precision, `%v` and `%g` use scientific notation for a float whose decimal exponent is
at least this number."""


@dataclass(frozen=True, slots=True)
class Format:
    """One parsed `%...` directive."""

    verb: str
    flags: str = ""
    width: int = 0
    precision: int | None = None


PLAIN: Final = Format("v")


def shown(value: Any) -> str:
    """Format a value as `%v`."""
    return value if isinstance(value, str) else formatted(PLAIN, value)


def printed(values: Sequence[Any]) -> str:
    """Implement `print`: add a space between two values if neither is a string."""
    text = ""
    for number, value in enumerate(values):
        if number and not isinstance(value, str) and not isinstance(values[number - 1], str):
            text += " "
        text += shown(value)
    return text


def printed_line(values: Sequence[Any]) -> str:
    """Implement `println`: separate all values with spaces, and append a newline."""
    return " ".join([shown(value) for value in values]) + "\n"


class _Arguments:
    """The arguments of one `printf` call, consumed in order or by index as in `%[2]d`."""

    def __init__(self, values: Sequence[Any]) -> None:
        self.values = values
        self.position = 0
        self.is_reordered = False

    def has_more(self) -> bool:
        return 0 <= self.position < len(self.values)

    def take(self) -> Any:
        self.position += 1
        return self.values[self.position - 1]

    def number(self, text: str | None) -> int | None:
        """Parse a width or precision: digits, or `*` to take the next argument."""
        if text != "*":
            return min(int(text), WIDTH_MAX) if text else None
        value = self.take() if self.has_more() else None
        return value if type(value) is int and abs(value) <= WIDTH_MAX else None


def printf(text: str, *values: Any) -> str:
    """Implement `printf`: format `values` according to `text`."""
    arguments = _Arguments(values)
    out, position = [], 0
    for match in _VERB.finditer(text):
        out += [text[position : match.start()], _one(match, arguments)]
        position = match.end()
    out.append(text[position:])
    if arguments.has_more() and not arguments.is_reordered:
        rest = values[arguments.position :]
        extra = ", ".join(["<nil>" if each is None else _typed(each) for each in rest])
        out.append(f"%!(EXTRA {extra})")
    return "".join(out)


def _one(match: re.Match[str], arguments: _Arguments) -> str:
    flags, verb = match["flags"], match["verb"]
    width = arguments.number(match["width"])
    if width is not None and width < 0:
        flags, width = flags + "-", -width
    precision = arguments.number(match["precision"])
    if match["dot"] and precision is None:
        precision = 0
    if match["index"]:
        arguments.is_reordered = True
        arguments.position = int(match["index"]) - 1
    if not verb:
        return "%!(NOVERB)"
    if verb == "%":
        return "%"
    if not arguments.has_more():
        return f"%!{verb}({'BADINDEX' if match['index'] else 'MISSING'})"
    return formatted(Format(verb, flags, width or 0, precision), arguments.take())


def _typed(value: Any) -> str:
    return f"{kind_of(value)}={shown(value)}"


def formatted(form: Format, value: Any) -> str:
    """Format one value. For lists, maps and records, the verb applies to each element."""
    if form.verb == "T":
        return _padded(form, "<nil>" if value is None else kind_of(value))
    if value is None:
        return _padded(form, "<nil>") if form.verb == "v" else f"%!{form.verb}(<nil>)"
    if isinstance(value, list):
        return "[" + " ".join([formatted(form, each) for each in value]) + "]"
    if isinstance(value, dict):
        pairs = [f"{formatted(form, key)}:{formatted(form, value[key])}" for key in sorted(value)]
        return "map[" + " ".join(pairs) + "]"
    if isinstance(value, Record):
        return _record(form, value)
    text = _SCALARS[type(value)](form, value)
    return f"%!{form.verb}({_typed(value)})" if text is None else text


def _record(form: Format, value: Record) -> str:
    if value.number is not None and form.verb not in "vsqxX":
        return formatted(form, value.number)
    if value.shown is not None:
        return formatted(form, value.shown)
    named = form.verb == "v" and "+" in form.flags
    fields = [
        (f"{name}:" if named else "") + formatted(form, field)
        for name, field in value.fields.items()
    ]
    return "{" + " ".join(fields) + "}"


def _padded(form: Format, text: str, fill: str = " ") -> str:
    return text.ljust(form.width) if "-" in form.flags else text.rjust(form.width, fill)


def _string(form: Format, value: str) -> str | None:
    if form.precision is not None:
        value = value[: form.precision]
    if form.verb in "sv":
        text = quote(value) if form.verb == "v" and "#" in form.flags else value
    elif form.verb == "q":
        text = f"`{value}`" if "#" in form.flags and "`" not in value else _quoted(form, value)
    elif form.verb in "xX":
        raw = value.encode("utf-8", "surrogateescape")
        text = raw.hex(" ") if " " in form.flags else raw.hex()
        text = text.upper() if form.verb == "X" else text
    else:
        return None
    return _padded(form, text, "0" if "0" in form.flags else " ")


def _quoted(form: Format, value: str) -> str:
    """Format `%q`. With the `+` flag, escape every non-ASCII character."""
    text = quote(value)
    if "+" not in form.flags:
        return text
    return "".join([ch if ch.isascii() else _escaped(ord(ch)) for ch in text])


def _escaped(code: int) -> str:
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def _boolean(form: Format, value: bool) -> str | None:
    return _padded(form, "true" if value else "false") if form.verb in "tv" else None


_BASES: Final = {"d": "d", "v": "d", "b": "b", "o": "o", "O": "o", "x": "x", "X": "X"}
_PREFIXES: Final = {"b": "0b", "o": "0", "O": "0o", "x": "0x", "X": "0X"}


def _integer(form: Format, value: int) -> str | None:
    if form.verb in "cqU":
        return _padded(form, _character(form, value))
    if form.verb not in _BASES:
        return None
    digits = format(abs(value), _BASES[form.verb])
    if form.precision is not None:
        digits = digits.rjust(form.precision, "0") if value or form.precision else ""
    if form.verb == "O" or "#" in form.flags:
        digits = _PREFIXES.get(form.verb, "") + digits
    return _signed(form, digits, value < 0, zeros=form.precision is None)


def _character(form: Format, value: int) -> str:
    if form.verb == "U":
        return f"U+{value:04X}"
    is_character = 0 <= value < 0xD800 or 0xDFFF < value < 0x110000
    character = chr(value) if is_character else "\ufffd"
    if form.verb == "c":
        return character
    inside = _quoted(form, character)[1:-1]
    return "'" + {'\\"': '"', "'": "\\'"}.get(inside, inside) + "'"


def _float(form: Format, value: float) -> str | None:
    if form.verb not in "vgGeEfF":
        return None
    verb = "g" if form.verb == "v" else form.verb
    size = abs(value)
    if size != size or size == float("inf"):
        name = "NaN" if size != size else "Inf"
        sign = "+" if name == "Inf" and value > 0 else ""
        bare = replace(form, flags=form.flags.replace("0", ""))
        return _signed(bare, sign + name, value < 0, zeros=False)
    if verb in "gG" and form.precision is None:
        text = _shortest(size)
        text = text.upper() if verb == "G" else text
    else:
        precision = 6 if form.precision is None else form.precision
        text = format(size, f".{precision}{verb}")
    return _signed(form, text, str(value).startswith("-"), zeros=True)


def _shortest(size: float) -> str:
    """Format a non-negative float with the fewest digits that parse back to the same value.

    Values of at least 1e+06 and non-zero values below 1e-04 use scientific notation.
    """
    digits, _, exponent = repr(size).partition("e")
    whole, _, fraction = digits.partition(".")
    fraction = "" if fraction == "0" else fraction
    significant = (whole + fraction).lstrip("0")
    power = len(whole) - 1 + int(exponent or 0)
    if whole == "0":
        power = len(significant) - len(fraction) - 1
    if not significant or -4 <= power < EXPONENT_FROM:
        return whole + ("." + fraction if fraction else "")
    significant = significant.rstrip("0")
    mantissa = significant[0] + ("." + significant[1:] if len(significant) > 1 else "")
    return f"{mantissa}e{'-' if power < 0 else '+'}{abs(power):02d}"


def _signed(form: Format, digits: str, is_negative: bool, *, zeros: bool) -> str:
    sign = "-" if is_negative else "+" if "+" in form.flags else " " if " " in form.flags else ""
    if zeros and "0" in form.flags and "-" not in form.flags:
        digits = digits.rjust(form.width - len(sign), "0")
    return _padded(form, sign + digits)


_SCALARS: Final[dict[type, Callable[[Format, Any], str | None]]] = {
    str: _string,
    bool: _boolean,
    int: _integer,
    float: _float,
}
