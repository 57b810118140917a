"""Every message that the troubleshooting page quotes occurs in a string of petcd's source."""

import ast
import functools
import re

from tests.support.docs.examples import DOCS

PAGE = DOCS / "operating/troubleshooting.md"
SOURCE = DOCS.parent / "src/petcd"
COMMANDS = ("etcdctl ", "petcd ", "journalctl ", "--initial-cluster-state ")
PLACEHOLDER = "\0"


@functools.cache
def sources() -> list[str]:
    """Return each module's text."""
    return [path.read_text() for path in SOURCE.rglob("*.py")]


@functools.cache
def strings_of(source: str) -> str:
    """Return all string literals except docstrings, one per line, with f-string fields masked."""
    strings = []
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            strings.append("".join(map(text_of, node.values)))
        elif isinstance(node, ast.Constant) and node not in docstrings:
            strings.append(text_of(node))
    return "\n".join(strings)


def text_of(node: ast.expr) -> str:
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return node.value
    return PLACEHOLDER


def is_in_source(message: str) -> bool:
    """Return whether one string contains the message, in which `...` matches any text."""
    parts = [re.escape(part.strip()) for part in message.split("...") if part.strip()]
    words = re.findall(r"\w+", message)
    candidates = (source for source in sources() if all(word in source for word in words))
    return any(re.search(".*".join(parts), strings_of(source)) for source in candidates)


def quoted_messages(markdown: str) -> list[str]:
    """Return the inline code spans that have several words and are not commands."""
    spans = re.findall(r"`([^`]+)`", re.sub(r"(?s)```.*?```", "", markdown))
    return [span for span in spans if " " in span and not span.startswith(COMMANDS)]


def test_every_quoted_message_occurs_in_the_source() -> None:
    messages = quoted_messages(PAGE.read_text())
    assert len(messages) > 50
    assert [message for message in messages if not is_in_source(message)] == []


def test_a_reworded_message_is_not_found() -> None:
    assert is_in_source("member ... has already been bootstrapped")
    assert not is_in_source("member ... was already bootstrapped")
