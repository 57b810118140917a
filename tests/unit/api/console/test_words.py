"""Every text of the page has its translation, and no translation is left over."""

import ast
import json
import re
from collections.abc import Iterable
from pathlib import Path

from petcd import doctor
from petcd.api.console.files import files
from petcd.doctor.texts import FINDINGS, REASONS

_TEXT = r'"(?:[^"\\]|\\.)*"'


def texts() -> set[str]:
    found: set[str] = set()
    for name, file in files().items():
        if name.endswith(".js") and not name.startswith(("chinese", "words.js")):
            source = file.body.decode()
            found |= set(re.findall(rf"\bt\(\s*({_TEXT})", source))
            for pair in re.findall(rf'\bcount\([^"]*?({_TEXT}), ({_TEXT})', source):
                found |= set(pair)
    return {text[1:-1] for text in found}


def translated() -> dict[str, str]:
    names = [name for name in files() if re.fullmatch(r"chinese(?!_findings)\w*\.js", name)]
    source = "".join(files()[name].body.decode() for name in names)
    rows = re.findall(rf"^  ({_TEXT}|\w+): ({_TEXT}),$", source, re.MULTILINE)
    return {name.strip('"'): text[1:-1] for name, text in rows}


def test_every_text_has_a_chinese_translation() -> None:
    assert len(texts()) > 50
    assert texts() == translated().keys()


def test_a_translation_fills_in_the_same_values() -> None:
    for name, text in translated().items():
        assert set(re.findall(r"\{\w+\}", name)) == set(re.findall(r"\{\w+\}", text)), name


def test_every_doctor_finding_has_a_chinese_translation() -> None:
    def values(texts: Iterable[str]) -> list[set[str]]:
        return [set(re.findall(r"\{\w+\}", text)) for text in texts]

    source = files()["chinese_findings.js"].body.decode()
    rows = re.findall(r"^  (\w+): (.*),$", source, re.MULTILINE)
    assert {code for code, _ in rows} == FINDINGS.keys() | REASONS.keys()
    findings = {code: values(json.loads(text)) for code, text in rows if text.startswith("[")}
    assert findings == {code: values(texts) for code, texts in FINDINGS.items()}


def test_every_translated_detail_is_still_a_phrase_of_doctor() -> None:
    sources = (path.read_text() for path in Path(doctor.__file__).parent.glob("*.py"))
    nodes = (node for source in sources for node in ast.walk(ast.parse(source)))
    strings = "\n".join(str(node.value) for node in nodes if isinstance(node, ast.Constant))
    table = files()["chinese_details.js"].body.decode().partition("SYSTEM_ERRORS")[0]
    rows = [json.loads(row) for row in re.findall(r"^  (\[.*\]),$", table, re.MULTILINE)]
    assert len(rows) > 20
    for english, chinese in rows:
        assert english.count("{}") == chinese.count("{}"), english
        assert all(part in strings for part in english.split("{}")), english
