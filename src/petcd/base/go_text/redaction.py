"""Masks the passwords of URLs in a text, in the format of Go's `URL.Redacted`."""

import re

# The password extends to the last `@` before whitespace, an unescaped quote or the next URL. A
# match therefore stays inside one JSON string.
_PASSWORD = re.compile(r'(://[^\s":/]*:)(?!//)(?:\\.|(?!://)[^\s"\\])*@')


def redact_urls(text: str) -> str:
    """Return `text`, which may be JSON, with `xxxxx` in place of each URL's password."""
    return _PASSWORD.sub(r"\1xxxxx@", text)
