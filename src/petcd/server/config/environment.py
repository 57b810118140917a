"""Reads the `ETCD_*` environment variables. Every flag has a variable."""

import os
from collections.abc import Mapping

from petcd.base.go_text.quoting import quote
from petcd.base.saved_text import variables
from petcd.server.config.flag import Flag
from petcd.server.config.flag_table import EXPERIMENTAL, FLAGS
from petcd.server.config.flag_texts import ConfigError, Settings
from petcd.server.config.password_sources import ROOT_VARIABLES


def apply_environment(settings: Settings, environment: Mapping[str, str]) -> list[str]:
    """Apply the `ETCD_*` variables, and return warnings for unknown variables.

    Raises ConfigError if a value is invalid, or if a variable sets a flag that was also given on
    the command line.
    """
    by_variable = _flags_by_variable()
    notes = []
    for variable, text in sorted(variables(environment, "ETCD_").items()):
        text = text.strip()
        if variable in ("ETCD_VERSION", *ROOT_VARIABLES) or not text:
            continue
        flag = by_variable.get(variable)
        if flag is None:
            notes.append(f"unrecognized environment variable {variable}")
        elif flag.name in settings.given:
            raise ConfigError(
                "conflicting environment variable is shadowed by corresponding command-line flag "
                f"(either unset environment variable or disable flag): {variable}"
            )
        else:
            try:
                settings.set(flag, text)
            except ValueError as error:
                raise ConfigError(f"invalid value {quote(text)} for {variable}: {error}") from None
    return notes


def _flags_by_variable() -> dict[str, Flag]:
    found = {flag.variable: flag for flag in FLAGS.values()}
    for name in EXPERIMENTAL:
        found["ETCD_EXPERIMENTAL_" + name.upper().replace("-", "_")] = FLAGS[name]
    return found


def known_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the non-empty variables that set a flag, except ETCD_CONFIG_FILE."""
    given = {name for name, text in variables(environment, "ETCD_").items() if text.strip()}
    return sorted(given & _flags_by_variable().keys() - {"ETCD_CONFIG_FILE"})


def config_file_variable(environment: Mapping[str, str]) -> str:
    """Return the value of ETCD_CONFIG_FILE, or an empty string."""
    return variables(environment, "ETCD_").get("ETCD_CONFIG_FILE", "").strip()


def environment() -> dict[str, str]:
    """Return a copy of this process's environment."""
    return dict(os.environ)
