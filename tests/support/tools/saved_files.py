"""One text file as editors, Windows and spreadsheets save it."""

import pytest


def with_trailing_blanks(text: str) -> str:
    return "".join(f"{line} \t\n" for line in text.splitlines())


WAYS = {
    "as it is": lambda text: text.encode(),
    "byte-order mark": lambda text: text.encode("utf-8-sig"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "mark and CRLF": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "trailing blanks": lambda text: with_trailing_blanks(text).encode(),
    "no last line end": lambda text: text.rstrip("\n").encode(),
}

every_way = pytest.mark.parametrize("save", WAYS.values(), ids=WAYS)
