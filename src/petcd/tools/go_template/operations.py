"""The built-in template functions: comparison, `index`, `len`, `slice`, printing and escaping.

`and` and `or` are listed in `BUILT_IN`, but the `execution` module evaluates them, because they
must not evaluate the arguments after the one that decides the result.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from petcd.tools.go_template import printing
from petcd.tools.go_template.values import ANY, Fault, Function, Record, converted, kind_of

SHORT_CIRCUIT: Final = {"and": False, "or": True}
"""`and` stops evaluating its arguments at the first false one, and `or` at the first true one."""


def is_true(value: Any) -> bool:
    """Apply Go's rule for `if`: zero, nil and empty values are false, and a struct is true."""
    return value.number != 0 if isinstance(value, Record) else bool(value)


# -- comparison ------------------------------------------------------------------------------------


def _comparable(name: str, one: Any, other: Any) -> tuple[Any, Any]:
    """Return two values in a form that Python can compare. Raises Fault if either is a list or a
    map, or if their types differ and neither is nil.

    A value of a named integer type, such as `time.Month`, is converted to a string if the other
    value is a string, and to an int otherwise.
    """
    kind = "string" if isinstance(one, str) or isinstance(other, str) else "int"
    one, other = converted(one, kind), converted(other, kind)
    for value in (one, other):
        if isinstance(value, list | dict):
            raise Fault(f"{name} cannot compare a {kind_of(value)}")
    kinds = kind_of(one), kind_of(other)
    if kinds[0] != kinds[1] and "nil" not in kinds:
        raise Fault(f"{name} cannot compare {kinds[0]} with {kinds[1]}; use printf or atoi")
    return one, other


def _equal(first: Any, second: Any, *others: Any) -> bool:
    for each in (second, *others):
        one, other = _comparable("eq", first, each)
        if isinstance(one, Record) and isinstance(other, Record):
            same = (one.fields, one.shown) == (other.fields, other.shown)
        else:
            same = one == other
        if same:
            return True
    return False


def _less(name: str, one: Any, other: Any) -> bool:
    one, other = _comparable(name, one, other)
    if not isinstance(one, str | int | float) or isinstance(one, bool) or other is None:
        raise Fault(f"{name} requires numbers or strings, not {kind_of(one)}")
    if isinstance(one, str):
        one, other = (each.encode("utf-8", "surrogateescape") for each in (one, other))
    return bool(one < other)


# -- indexing and slicing --------------------------------------------------------------------------


def _length(value: Any) -> int:
    if isinstance(value, str):
        return len(value.encode("utf-8", "surrogateescape"))
    if isinstance(value, list | dict):
        return len(value)
    raise Fault(f"cannot take len of {kind_of(value)}")


def _index(value: Any, *places: Any) -> Any:
    for place in places:
        if isinstance(value, dict):
            if not isinstance(place, str):
                raise Fault(f"index: a map key must be a string, not {kind_of(place)}")
            value = value.get(place)
        elif isinstance(value, list | str):
            content = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
            value = content[_position("index", place, len(content) - 1)]
        else:
            raise Fault(f"cannot index {kind_of(value)}")
    return value


def _position(name: str, place: Any, most: int) -> int:
    if type(place) is not int:
        raise Fault(f"{name}: an index must be an int, not {kind_of(place)}")
    if not 0 <= place <= most:
        raise Fault(f"{name}: index {place} is out of range; the maximum is {most}")
    return place


def _slice(value: Any, *places: Any) -> Any:
    if not isinstance(value, list | str):
        raise Fault(f"cannot slice {kind_of(value)}")
    if len(places) > 2:
        raise Fault("slice takes a value and at most two indexes")
    content = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
    first, last = 0, len(content)
    if len(places) == 2:
        last = _position("slice", places[1], last)
    if places:
        first = _position("slice", places[0], last)
    piece = content[first:last]
    return piece.decode("utf-8", "surrogateescape") if isinstance(piece, bytes) else piece


# -- escaping --------------------------------------------------------------------------------------

_HTML: Final = str.maketrans(
    {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;", "\0": "\ufffd"}
)
_JS: Final = {"\\": "\\\\", "'": "\\'", '"': '\\"'}
_JS_HIDDEN: Final = "<>&="
_URL_PLAIN: Final = b"-_.~"


def _html(*values: Any) -> str:
    return printing.printed(values).translate(_HTML)


def _js(*values: Any) -> str:
    return "".join([_js_character(each) for each in printing.printed(values)])


def _js_character(character: str) -> str:
    if character in _JS:
        return _JS[character]
    # Go does not escape bytes of invalid UTF-8 (surrogates here) or the DEL character.
    if 0xD800 <= ord(character) <= 0xDFFF or character == "\x7f":
        return character
    if character in _JS_HIDDEN or not character.isprintable():
        return f"\\u{ord(character):04X}"
    return character


def _urlquery(*values: Any) -> str:
    raw = printing.printed(values).encode("utf-8", "surrogateescape")
    return "".join(
        [
            chr(code)
            if code in _URL_PLAIN or (code < 0x80 and chr(code).isalnum())
            else "+"
            if code == 0x20
            else f"%{code:02X}"
            for code in raw
        ]
    )


def _of_any(call: Callable[..., Any]) -> Function:
    return Function(call, rest=ANY)


BUILT_IN: Final[Mapping[str, Function]] = {
    "and": Function(lambda *values: values[-1], ANY, rest=ANY),
    "or": Function(lambda *values: values[-1], ANY, rest=ANY),
    "not": Function(lambda value: not is_true(value), ANY),
    "eq": Function(_equal, f"{ANY} {ANY}", rest=ANY),
    "ne": Function(lambda one, other: not _equal(one, other), f"{ANY} {ANY}"),
    "lt": Function(lambda one, other: _less("lt", one, other), f"{ANY} {ANY}"),
    "le": Function(lambda one, other: not _less("le", other, one), f"{ANY} {ANY}"),
    "gt": Function(lambda one, other: _less("gt", other, one), f"{ANY} {ANY}"),
    "ge": Function(lambda one, other: not _less("ge", one, other), f"{ANY} {ANY}"),
    "len": Function(_length, ANY),
    "index": Function(_index, ANY, rest=ANY),
    "slice": Function(_slice, ANY, rest=ANY),
    "print": _of_any(lambda *values: printing.printed(values)),
    "println": _of_any(lambda *values: printing.printed_line(values)),
    "printf": Function(printing.printf, "string", rest=ANY),
    "html": _of_any(_html),
    "js": _of_any(_js),
    "urlquery": _of_any(_urlquery),
}
