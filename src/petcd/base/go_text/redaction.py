"""Masks the secrets in a text that a message quotes, in the format of Go's `URL.Redacted`."""

import re

MASK = "xxxxx"
# The password extends to the last `@` before whitespace, an unescaped quote or the next URL. A
# match therefore stays inside one JSON string.
_PASSWORD = re.compile(r'(://[^\s":/]*:)(?!//)(?:\\.|(?!://)[^\s"\\])*@')
_TYPED_PASSWORD = re.compile(r":(?!//)(?:(?!://).)*@", re.DOTALL)
_ASSIGNED = re.compile(
    r"((?:pas+w\w*|user(?:name)?|token|backup-remote)[=:\s]).+", re.DOTALL | re.IGNORECASE
)
_AFTER_USER = re.compile(r":(?!//).+", re.DOTALL)
_AFTER_NAME = re.compile(r"[=:\s].*", re.DOTALL)
# A private key in PEM format, the same in base64 as in a Kubernetes Secret, or a backup key.
_KEY = re.compile(r"PRIVATE KEY|^LS0tLS1CRUdJTi|^[A-Za-z0-9+/]{43}=\s*$")


def redact_urls(text: str) -> str:
    """Return `text`, which may be JSON, with `xxxxx` in place of each URL's password."""
    return _PASSWORD.sub(rf"\1{MASK}@", text)


def redact_argument(text: str) -> str:
    """Mask a command-line word or a value that could not be parsed.

    The text may be a malformed URL with a password, or a password flag with its value.
    """
    return _ASSIGNED.sub(rf"\1{MASK}", _TYPED_PASSWORD.sub(f":{MASK}@", text))


def redact_credentials(word: str) -> str:
    """Mask an unknown command or flag, which may be the NAME:PASSWORD of a mistyped `--user`."""
    return _AFTER_USER.sub(f":{MASK}", redact_argument(word))


def redact_name(name: str) -> str:
    """Mask an unknown key or variable name, which includes its value if a separator is mistyped."""
    return _AFTER_NAME.sub(lambda found: found[0][0] + MASK, name.strip())


def redact_key_path(path: str) -> str:
    """Mask the path of a key file if the key itself was given in place of a path."""
    return f"{MASK} (a key, not the path of a file)" if _KEY.search(path) else path
