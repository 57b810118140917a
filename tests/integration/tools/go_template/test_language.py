"""Templates do what Go's own text/template makes of them.

`tests/golden/go_template/cases.json` has templates and their outcomes; with PETCD_REWRITE=1 in the
environment they are made anew by `go`. A new case needs only its `template`.
"""

import json
import os
import random
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from petcd.tools.go_template.execution import Template
from petcd.tools.go_template.values import Function, Record, Source, TemplateError

FOLDER = Path(__file__).resolve().parents[3] / "golden" / "go_template"
CASES = FOLDER / "cases.json"
REWRITE = "PETCD_REWRITE"


def pair(key: str, value: str) -> Record:
    return Record("pair", {"Key": key, "Value": value})


def parsed_json(text: str) -> Any:
    return json.loads(text, parse_int=float)


FUNCTIONS = {
    "split": Function(lambda text, separator: text.split(separator), "string string"),
    "join": Function(lambda parts, separator: separator.join(parts), "list string"),
    "toUpper": Function(str.upper, "string"),
    "replace": Function(str.replace, "string string string int"),
    "add": Function(lambda one, other: one + other, "int int"),
    "pair": Function(pair, "string string"),
    "pairs": Function(lambda: [pair("/a/1", "x"), pair("/a/2", "y")]),
    "json": Function(parsed_json, "string"),
}


def rendered(text: str, data: Any = None) -> str:
    return Template(Source("t", text=text), FUNCTIONS).execute(data)


def outcome(text: str, data: Any) -> tuple[str, bool]:
    """What is written, and whether it fails."""
    try:
        return rendered(text, data), False
    except (TemplateError, json.JSONDecodeError):
        return "", True


def made_anew(text: str) -> str:
    """The cases with what `go` makes of them."""
    command = ["go", "run", str(FOLDER / "main.go")]
    return subprocess.run(command, input=text, capture_output=True, text=True, check=True).stdout


@pytest.mark.skipif(REWRITE not in os.environ, reason=f"{REWRITE}=1 runs go")
def test_the_stored_outcomes_are_made_by_go() -> None:
    assert shutil.which("go"), "there is no go on this machine"
    CASES.write_text(made_anew(CASES.read_text()))


def test_templates_render_as_in_go() -> None:
    stored = json.loads(CASES.read_text(), parse_int=float)
    assert len(stored["cases"]) > 100
    wrong = [
        f"{case['template']!r}\n  Go: {wanted}\n  we: {found}"
        for case in stored["cases"]
        if (found := outcome(case["template"], stored["data"]))
        != (wanted := (case["output"], case["fails"]))
    ]
    assert not wrong, "\n" + "\n".join(wrong)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("a\n  {{if .x}}b", "t:2:5: unclosed if: {{end}} is missing"),
        ("{{end}}", "t:1:3: unexpected {{end}}: no block is open"),
        ("{{nosuch 1}}", "t:1:3: function nosuch is not defined"),
        ("\n{{ $x }}", "t:2:4: undefined variable $x; declare it with {{$x := ...}}"),
        ("{{add 1}}", "t:1:3: add takes 2 arguments, not 1"),
        ('{{add 1 "a"}}', "t:1:3: add: argument 2 must be int, not string"),
        ('{{(pair "a" "b").Port}}', "t:1:17: pair has no .Port; it has .Key, .Value"),
        ("{{.x", "t:1:1: this action is not closed: `}}` is missing"),
        (
            '{{define "a"}}{{template "a"}}{{end}}{{template "a"}}',
            "t:1:1: nesting is too deep; check for a recursive template",
        ),
    ],
)
def test_an_error_has_the_position_and_advice(text: str, complaint: str) -> None:
    with pytest.raises(TemplateError) as error:
        rendered(text)
    assert str(error.value) == complaint


def test_any_text_is_a_template_or_a_template_error() -> None:
    """Pieces of the stored templates in any order; a failure prints the text."""
    seed = int(os.environ.get("PETCD_SEED", "1"))
    chance = random.Random(seed)
    cases = json.loads(CASES.read_text())["cases"]
    pieces = [piece for case in cases for piece in case["template"].split(" ")]
    for _ in range(1500):
        text = chance.choice(["", " "]).join(chance.choices(pieces, k=chance.randint(1, 6)))
        text = text[chance.randint(0, 3) :]
        try:
            rendered(text, {"name": "a", "list": ["b"], "on": True})
        except (TemplateError, json.JSONDecodeError):
            pass
        except Exception as error:
            raise AssertionError(f"PETCD_SEED={seed}: {text!r}") from error
