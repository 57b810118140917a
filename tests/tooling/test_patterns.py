"""petcd's regular expressions work on every Python that petcd accepts."""

import ast
import re
from pathlib import Path

SOURCE = Path(__file__).parents[2] / "src"
# Python before 3.11.5 can match both wrongly. `%b` and `%s` can stand for a group.
POSSESSIVE_OR_ATOMIC_GROUP = re.compile(
    r"(?:(?<!\\)\)|%[bs]|^)(?:[*+?]|\{[0-9,]+\})\+(?![ +])|\(\?>"
)


def test_no_pattern_has_a_possessive_or_atomic_group():
    found = []
    for path in SOURCE.rglob("*.py"):
        text = path.read_text()
        if "import re\n" not in text:
            continue
        for node in ast.walk(ast.parse(text)):
            value = node.value if isinstance(node, ast.Constant) else ""
            literal = value.decode("latin-1") if isinstance(value, bytes) else str(value)
            if POSSESSIVE_OR_ATOMIC_GROUP.search(literal):
                found.append(f"{path}:{node.lineno}")
    assert not found
