"""Whitespace and letter case as Go treats them."""

import sys

from petcd.base.go_text.strings import SPACES, fold_name, scan_word, to_lower, to_upper, trim_space


def test_go_has_the_spaces_of_python_without_the_four_separators() -> None:
    of_python = set(filter(str.isspace, map(chr, range(sys.maxunicode + 1))))
    assert set(SPACES) == of_python - set("\x1c\x1d\x1e\x1f")


def test_a_word_ends_at_a_unicode_space() -> None:
    assert trim_space("\u3000\x1fa b\xa0") == "\x1fa b"
    assert scan_word("\u3000a\x1fb\xa0c") == ("a\x1fb", "\xa0c")
    assert scan_word(" ") == ("", "")


def test_a_change_of_case_keeps_the_length() -> None:
    assert to_upper("straße") == "STRAßE"
    assert to_lower("\u0130\u03a3") == "i\u03c3"
    assert fold_name("Pa\u017fSword") == "password"
