"""Reads the `ETCD_*` environment variables. Every flag has a variable."""

import re
from collections.abc import Mapping
from functools import cache

from petcd.base.go_text.quoting import quote
from petcd.base.go_text.redaction import redact_argument, redact_name
from petcd.base.go_text.strings import trim_space
from petcd.base.near_names import nearest
from petcd.base.saved_text import MARK, variables
from petcd.server.config.flag import Flag
from petcd.server.config.flag_table import EXPERIMENTAL, FLAGS
from petcd.server.config.flag_texts import ConfigError, Settings
from petcd.server.config.password_sources import ROOT_FLAG, ROOT_VARIABLES
from petcd.server.config.removed_settings import note_removed, replacement_of

# The variable with which Bitnami's etcd image decides whether it needs a root password.
_ALLOW_OPEN = "ALLOW_NONE_AUTHENTICATION"
# The variables that Kubernetes sets for each service, such as a service that is named "etcd".
_SERVICE_LINK = re.compile(r"(\w+?)_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_\w+)?)")
# The prefix `ETCD_` with a typo. The prefixes of etcdctl and etcdutl are excluded.
_PREFIX = re.compile(r"\W*p?(etcd(?!ctl|utl)|(ectd|etdc|tecd|etc|etd|ecd)_)", re.IGNORECASE)


def apply_environment(settings: Settings, environment: Mapping[str, str]) -> None:
    """Apply the `ETCD_*` variables that are not blank.

    Raises ConfigError if a value is invalid, or if a variable sets a flag that was also given on
    the command line.
    """
    by_variable = _flags_by_variable()
    for variable, text in sorted(variables(environment, "ETCD_").items()):
        flag, text = by_variable.get(variable), trim_space(text)
        if flag is None or variable == "ETCD_VERSION" or not text:
            continue
        if flag.name in settings.given:
            raise ConfigError(
                "conflicting environment variable is shadowed by corresponding command-line flag "
                f"(either unset environment variable or disable flag): {variable}"
            )
        try:
            settings.read(flag, text, variable)
        except ValueError as error:
            shown = quote(redact_argument(text))
            raise ConfigError(f"invalid value {shown} for {variable}: {error}") from None


def check_variables(settings: Settings, environment: Mapping[str, str]) -> list[str]:
    """Record the blank and misspelled protective variables, and return warnings for the rest."""
    by_variable, notes = _flags_by_variable(), []
    for name, text in sorted(environment.items()):
        name = name.removeprefix(MARK)
        if name in by_variable:
            if not trim_space(text):
                settings.note_blank(by_variable[name], name, text)
        elif "AUT" in name.upper() and nearest(name, [_ALLOW_OPEN]):
            _check_allow_open(settings, name, text)
        elif _PREFIX.match(name) and name not in ROOT_VARIABLES:
            notes += _unknown_variable(settings, name, environment)
    return notes


def _check_allow_open(settings: Settings, name: str, text: str) -> None:
    if trim_space(text).lower() not in ("yes", "true", "1"):
        problem = f"{redact_name(name)} is not 'yes', but no root password is given"
        advice = f"set {ROOT_VARIABLES[0]}, or remove {redact_name(name)}"
        settings.note_mistake(ROOT_FLAG, f"{problem}; {advice}", is_unset=True)


def _unknown_variable(settings: Settings, name: str, environment: Mapping[str, str]) -> list[str]:
    """Record a mistake if the variable was meant for a protective flag, or else return warnings."""
    shown = redact_name(name)
    warning = f"unrecognized environment variable {shown}"
    if link := _SERVICE_LINK.fullmatch(name):
        if f"{link[1]}_SERVICE_HOST" in environment:
            return []
    elif (flag := replacement_of(_PREFIX.sub("", shown, count=1))) is not None:
        is_set = trim_space(environment.get(name, environment.get(MARK + name, "")))
        return note_removed(settings, flag, shown, flag.variable) if is_set else []
    else:
        flag = FLAGS.get(nearest(_PREFIX.sub("", shown, count=1), FLAGS))
        if flag is not None and flag.guard is not None:
            right = " or ".join(ROOT_VARIABLES) if flag is ROOT_FLAG else flag.variable
            settings.note_mistake(flag, f"{warning}; use {right}", is_unset=True)
            return []
    return [warning] if name.startswith("ETCD_") and trim_space(environment.get(name, "")) else []


@cache
def _flags_by_variable() -> Mapping[str, Flag]:
    found = {flag.variable: flag for flag in FLAGS.values()}
    for name in EXPERIMENTAL:
        found["ETCD_EXPERIMENTAL_" + name.upper().replace("-", "_")] = FLAGS[name]
    return found


def known_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the non-empty variables that set a flag, except ETCD_CONFIG_FILE."""
    given = {name for name, text in variables(environment, "ETCD_").items() if trim_space(text)}
    return sorted(given & _flags_by_variable().keys() - {"ETCD_CONFIG_FILE"})


def config_file_variable(environment: Mapping[str, str]) -> str:
    """Return the value of ETCD_CONFIG_FILE, or an empty string."""
    return trim_space(variables(environment, "ETCD_").get("ETCD_CONFIG_FILE", ""))
