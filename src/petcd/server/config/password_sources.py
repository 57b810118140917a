"""Reads passwords from files and environment variables. No error message quotes a password."""

import os
import unicodedata
from collections.abc import Iterable, Mapping

from petcd.base.go_text.redaction import MASK, redact_name
from petcd.base.go_text.strings import trim_space
from petcd.base.placeholders import PLACEHOLDER, is_placeholder
from petcd.base.saved_text import UnreadableText, decode, variables
from petcd.core.auth.password_hashes import PASSWORD_BYTES_MAX
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError, Mistake, Settings, UnavailableFile

FILE_BYTES_MAX = 4096
ROOT_FLAG = FLAGS["initial-root-password-file"]
_TEXT_VARIABLE = "ETCD_ROOT_PASSWORD"
# The variables of Bitnami's etcd image. They have no flags.
ROOT_VARIABLES = (_TEXT_VARIABLE, "ETCD_ROOT_PASSWORD_FILE")


def read_password_file(source: str, path: str) -> str:
    """Return the only line of the file that the flag or variable `source` names.

    Raises ConfigError.
    """
    try:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise ConfigError(f"{source} {path} must contain only the password, on one line")
        return _only_line(f"{source} {path}", decode(data))
    except (OSError, UnreadableText) as error:
        why = error.strerror if isinstance(error, OSError) else error
        raise UnavailableFile(f"cannot read {source} {shown_path(path)}: {why}") from None


def read_root_password(path: str) -> str:
    """Read a file as --initial-root-password-file does. Raises ConfigError."""
    return _read("the file", path)


def shown_path(path: str) -> str:
    """Mask the path of a secret's file if it leads to no directory, and so may be the secret."""
    has_directory = os.path.isdir(os.path.dirname(path).rstrip("/"))  # base64 can start with "/"
    return path if os.path.exists(path) or has_directory else MASK


def _only_line(source: str, text: str) -> str:
    lines = [line for line in text.split("\n") if trim_space(line)]
    if len(lines) != 1:
        found = f"has {len(lines)} lines" if lines else "is empty"
        raise ConfigError(f"{source} must contain only the password, on one line, but {found}")
    return lines[0]


def initial_root_password(settings: Settings, environment: Mapping[str, str]) -> str:
    """Return the root password for a new cluster, or "" if no source is set. Raises ConfigError."""
    found = variables(environment, "ETCD_")
    given = {name: found[name] for name in ROOT_VARIABLES if name in found}
    if ROOT_FLAG.name in settings.given or ROOT_FLAG.variable in found:
        given[f"--{ROOT_FLAG.name}"] = settings.text(ROOT_FLAG.name)
    if not given:
        for name in (name for name in found if "ROOT_PASS" in name):
            raise ConfigError(
                f"{redact_name(name)} is unknown, and would not enable authentication; use "
                + " or ".join(ROOT_VARIABLES)
            )
        return ""
    passwords = {source: _read(source, text) for source, text in given.items() if trim_space(text)}
    if not passwords:
        # A deployment template whose secret is missing must not produce an open cluster.
        raise ConfigError(
            f"{min(given)} is set but empty; give it a value, or unset it to start without "
            "authentication"
        )
    if len(set(passwords.values())) > 1:
        raise ConfigError(f"{' and '.join(passwords)} give different passwords; set only one")
    source, password = passwords.popitem()
    if not (settings.text("auth-token").partition(",")[0] or settings.value("client-cert-auth")):
        raise ConfigError(
            f"{source} cannot be used with an empty --auth-token, because no client could log in"
        )
    if is_placeholder(password):
        text = (
            f"the root password in {source} {PLACEHOLDER}; correct the deployment, or, to use this "
            "password on purpose, create the cluster with another password and then run "
            "`etcdctl user passwd root`"
        )
        settings.mistakes.append(Mistake(ROOT_FLAG.name, text, is_error=True, is_placeholder=True))
    return password


def reject_placeholder(errors: Iterable[Mistake]) -> None:
    """Raise ConfigError if a placeholder would become the root password of a new cluster."""
    for error in errors:
        if error.is_placeholder:
            raise ConfigError(error.text, is_permanent=True)


def _read(source: str, text: str) -> str:
    """Return the password of one source. Reject a password that would lock its owner out."""
    if source == _TEXT_VARIABLE:
        password = _only_line(source, text.replace("\r\n", "\n"))
    else:
        password = read_password_file(source, trim_space(text))
        source += f" {trim_space(text)}"
    categories = set(map(unicodedata.category, password))
    if "Cs" in categories:
        why = "is not UTF-8; use a text password"
    elif password != trim_space(password):
        why = "starts or ends with whitespace; remove the whitespace"
    elif categories & {"Cc", "Cf"}:
        why = "contains a control character or an invisible character; remove that character"
    elif len(password.encode()) > PASSWORD_BYTES_MAX:
        why = f"is too long; use at most {PASSWORD_BYTES_MAX} bytes"
    else:
        return password
    raise ConfigError(f"the password in {source} {why}")
