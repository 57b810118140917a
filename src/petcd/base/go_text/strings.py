r"""Whitespace and letter case by Go's rules, which differ from Python's.

| Rule | In Go | In Python |
| --- | --- | --- |
| `TrimSpace`, `Fields`, `Scanf` | Unicode's White_Space | Also U+001C to U+001F; ASCII for bytes |
| `\s` in a regular expression | Tab, newline, form feed, CR and space | As for `str.strip` |
| `ToUpper`, `ToLower` | One character for each character | ß becomes SS |

Source: the documented behaviour of Go's strings, unicode, regexp and encoding/json packages.
"""

SPACES = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)
"""The characters for which `unicode.IsSpace` is true."""
REGEXP_SPACES = "\t\n\f\r "
r"""The characters that `\s` matches in Go's regular expressions."""


def trim_space(text: str) -> str:
    """Remove leading and trailing whitespace, as `strings.TrimSpace` does."""
    return text.strip(SPACES)


def scan_word(text: str) -> tuple[str, str]:
    """Return the first word and the text after that word, as `%s` in `fmt.Scanf` reads a word."""
    text = text.lstrip(SPACES)
    end = next((offset for offset, each in enumerate(text) if each in SPACES), len(text))
    return text[:end], text[end:]


def to_upper(text: str) -> str:
    """Convert to uppercase as `strings.ToUpper` does: ß stays ß."""
    if text.isascii():
        return text.upper()
    options = ((each.upper(), each.title(), each) for each in text)
    return "".join([next(form for form in forms if len(form) == 1) for forms in options])


def to_lower(text: str) -> str:
    """Convert to lowercase as `strings.ToLower` does: a sigma has no special final form."""
    if text.isascii():
        return text.lower()
    return "".join([each.lower()[0] for each in text])


def fold_name(name: str) -> str:
    """Return the lowercase ASCII field name, if any, that Go's JSON decoder matches to `name`."""
    return name.replace("\N{LATIN SMALL LETTER LONG S}", "s").lower()
