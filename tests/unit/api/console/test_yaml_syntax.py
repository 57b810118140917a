"""The YAML check of the console's editor."""

import pytest

from petcd.api.console.yaml_syntax import DEPTH_MAX, TEXT_BYTES_MAX, first_error
from petcd.api.errors import CallError
from petcd.base.steps import finish


@pytest.mark.parametrize(
    "text",
    [
        "",
        "a: a\nb: a\nc: {a: 1}\nd: [a, a]\n---\na: 1\n",
        "a: &x {b: 1}\nc:\n  <<: *x\n  b: 2\n",
        "1: a\n'1': b\ntrue: c\n'true': d\n~: e\n'~': f\n!x 1: g\n",
        "? [a]\n: b\nb: 1\n",
        "a: !Ref b\nc: !!python/object/apply:no.such.function []\n",
        "[" * DEPTH_MAX + "]" * DEPTH_MAX,
    ],
)
def test_valid_text_has_no_error(text):
    assert finish(first_error(text.encode())).reason == ""


@pytest.mark.parametrize(
    ("text", "reason", "line", "column"),
    [
        ("a: {b: 1}\n'a': 2\n", "duplicated mapping key", 2, 1),
        ("1: a\n1: b\n", "duplicated mapping key", 2, 1),
        ("'1': a\n!!str 1: b\n", "duplicated mapping key", 2, 1),
        ("a: &x 1\n---\nb: *x\n", "undefined alias", 3, 4),
        ("a: 1\n键: b: c\n", "mapping values are not allowed", 2, 5),
        ("a:\n\tb: 1\n", "cannot start any token", 2, 1),
        ("a: [1\n", "while parsing a flow sequence", 2, 1),
        ("键: 1\n值: \x01\n", "non-printable character", 2, 4),
    ],
)
def test_an_error_has_its_line_and_column(text, reason, line, column):
    error = finish(first_error(text.encode()))
    assert reason in error.reason
    assert (error.line, error.column) == (line, column)


def test_aliases_are_not_expanded():
    levels = "".join(f"- &a{n + 1} [*a{n}, *a{n}]\n" for n in range(100))
    assert finish(first_error(f"- &a0 x\n{levels}".encode())).reason == ""


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (b"a" * (TEXT_BYTES_MAX + 1), "bytes"),
        (b"[" * (DEPTH_MAX + 1) + b"]" * (DEPTH_MAX + 1), "levels of nesting"),
        (b"".join(b"%%TAG !t%d! x\n" % n for n in range(101)) + b"---", "directives"),
        (b"%TAG ! " + b"x" * 2000 + b"\n--- !a b", "characters in a tag"),
        (b"\xff", "not UTF-8"),
        (b"!%c0%80 a", "tag that is not UTF-8"),
    ],
    ids=["size", "depth", "directives", "tag", "encoding", "escape"],
)
def test_a_value_that_cannot_be_checked_is_rejected(value, message):
    with pytest.raises(CallError, match=message):
        finish(first_error(value))


def test_a_long_text_takes_many_steps():
    assert sum(1 for _ in first_error(b"- a\n" * 2000)) > 5
