"""Recognizes a secret that is really the placeholder of a shell, a template or a secret store.

Kubernetes, systemd and Docker pass such a text on unchanged if nothing substitutes it. The secret
is then known to everyone who can read the template.
"""

import re

_NAME = r"[A-Za-z_][\w.-]+"
_SECRET_NAME = r"(?i:[\w.:-]*(?:pass|pwd|secret|token|root|key)[\w.:-]*)"
# A generated password is very unlikely to contain one of these forms.
_ANYWHERE = (
    rf"\$\{{{_NAME}\}}|\$\({_NAME}\)|\{{\{{[ .-]+\w[^{{}}]*\}}\}}|<no value>|<nil>|%!\w\(\w+"
    r"|\$[A-Z]+(?:_[A-Z]+)+\b"
)
_WHOLE = (
    *(r"\$+\{.*\}", r"\$+\(.+\)", r"\$+[A-Z_]{2,}\d?", rf"\$+{_SECRET_NAME}", r"`.* .*`"),  # shells
    *(r"\{\{.*\}\}", r"\{%.*%\}", r"<%.*%>", r"[#%]\{.+\}#?", r"\(\(.+\)\)"),  # templates
    *(r"%[A-Z_]{2,}%", r"%\(\w+\)s", r"%[sv]", r"@[A-Z_]{2,}@", r"__[A-Z_]+__"),
    rf"[<{{\[%@]+(?:[a-z]+ )*{_SECRET_NAME}(?: [a-z]+)*[>}}\]%@]+",
    *(r"<path:.+>", r"vault:.+#.+", r"(?:op|ref\+\w+)://.+", r"ENC\[.+\]"),  # secret stores
    *(r"null", r"nil", r"None", r"undefined", r"\[object Object\]", r"\"\"", r"''"),  # no value
)

PLACEHOLDER = "looks like a placeholder that was not substituted"
"""Completes a message about a secret, which must not quote the secret."""


def is_placeholder(secret: str) -> bool:
    """Return whether `secret` is or contains a placeholder, with or without quotes around it."""
    text = secret.strip()
    whole = rf"""\\?["']?(?:{"|".join(_WHOLE)})["']?"""
    return bool(re.search(_ANYWHERE, text) or re.fullmatch(whole, text))
