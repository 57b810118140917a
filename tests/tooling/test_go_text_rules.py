"""The modules that read etcd's formats use `petcd.base.go_text`, not Python's Unicode rules.

Python finds whitespace and digits where Go finds none, so a key could be read as a range.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[2] / "src" / "petcd"
READERS = (
    *("base/go_text", "cli/ctl", "cli/ctl2", "cli/utl", "cli/framework/flags.py"),
    *("api/v2", "api/json_gateway", "api/peer_urls.py", "server/config"),
    *("client/v2", "client/endpoint.py", "client/peer_urls.py", "client/settings.py"),
    *("tools/go_template", "tools/config_render/functions.py"),
)
METHODS = (
    *("split", "rsplit", "splitlines", "strip", "lstrip", "rstrip"),
    *("isalnum", "isalpha", "isdecimal", "isdigit", "isnumeric", "isspace"),
)
ALLOWED = {
    # The text is bytes, or is known to be ASCII.
    "api/json_gateway/key_requests.py": {"strip"},
    "api/json_gateway/reading.py": {"isdecimal"},
    "api/json_gateway/sockets.py": {"strip"},
    "api/v2/keys_request.py": {"isdigit"},
    "base/go_text/numbers.py": {"isdigit"},
    "cli/ctl2/watch.py": {"isdecimal"},
    "tools/go_template/operations.py": {"isalnum"},
    # The text is petcd's own, or only selects the wording of a message.
    "api/json_gateway/key_errors.py": {r"\w"},
    "base/go_text/redaction.py": {r"\s", r"\w", "strip"},
    "cli/ctl2/help.py": {"rstrip"},
    "server/config/environment.py": {r"\d", r"\w", r"\W"},
    "server/config/flag_texts.py": {r"\d", r"\s", r"\w"},
    "server/config/overload_flags.py": {r"\d", r"\s", r"\w"},
    "server/config/protection.py": {r"\s"},
    "tools/go_template/values.py": {"split"},
    # Go's templates also allow Unicode letters and digits in names.
    "tools/go_template/lexer.py": {r"\d", r"\w", r"\W"},
}


def unicode_rules(source: str) -> Iterator[str]:
    """Yield the methods and the classes of regular expressions that follow Python's rules."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        match node:
            case ast.Call(ast.Attribute(attr=name), [] | [ast.Constant(None), *_]) if (
                name in METHODS
            ):
                yield name
            case ast.Constant(str(text)) if node not in docstrings:
                yield from re.findall(r"\\[dDsSwW]", text)


def test_readers_of_go_text_use_no_unicode_rule_of_python() -> None:
    found = {}
    for reader in READERS:
        for path in (
            [SOURCE / reader] if reader.endswith(".py") else (SOURCE / reader).rglob("*.py")
        ):
            if rules := set(unicode_rules(path.read_text())):
                found[str(path.relative_to(SOURCE))] = rules
    assert found == ALLOWED
