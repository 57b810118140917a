"""Reads `ETCDCTL_*` variables: `ETCDCTL_SOME_FLAG` sets the flag `--some-flag`.

Only global flags and the flags of a command group can be set through environment variables. Flags
that belong to a single command cannot.

If a flag and its variable are both set, etcdctl exits with an error, as etcd's etcdctl does. For
the subcommands of `petcd`, the flag overrides the variable instead. An unrecognized variable or an
invalid value is ignored with a warning. An empty variable counts as unset. `protection` adds the
rules for the variables of protective flags.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from petcd.cli.ctl.exits import ERROR, Ended
from petcd.cli.framework.flags import Flag, FlagSet
from petcd.client.log import Log

PREFIX = "ETCDCTL_"
API_VARIABLE = "ETCDCTL_API"
CALLER = "ctl/environment.py"
_HARMLESS_VALUES = ("", "0", "1", "true", "false")


def variable_of(name: str) -> str:
    """Return the name of the environment variable for the flag `name`."""
    return PREFIX + name.upper().replace("-", "_")


def apply(
    flags: FlagSet,
    inherited: Sequence[Flag],
    env: Mapping[str, str],
    log: Log,
    known: Sequence[str] = (),
) -> None:
    """Set the global and command-group flags in `inherited` from their `ETCDCTL_*` variables.

    This follows etcdctl's rules. An unrecognized `ETCDCTL_*` variable causes a warning, unless it
    is listed in `known`. If both a flag and its variable are set, this function logs the conflict
    and raises Ended, which makes the command exit.
    """
    used = {API_VARIABLE, *known}
    given = {variable_of(flag.name) for flag in inherited if flag.name in flags.given}
    for flag in inherited:
        variable = variable_of(flag.name)
        text = env.get(variable, "")
        if not text or variable in given:
            continue
        used.add(variable)
        try:
            flags.set(flag, text, variable)
        except ValueError as error:
            fields: dict[str, str | int] = {"environment-variable": variable, "error": str(error)}
            log("warn", CALLER, "environment variable cannot be read, using the default", fields)
    for variable, text in env.items():
        if variable in used:
            continue
        if variable in given:
            _reject_conflict(variable, log)
        if variable.startswith(PREFIX):
            shown: dict[str, str | int] = {"environment-variable": _shown(variable, text)}
            log("warn", CALLER, "unrecognized environment variable", shown)


def apply_as_defaults(
    flags: FlagSet, inherited: Sequence[Flag], env: Mapping[str, str], known: Sequence[str]
) -> list[str]:
    """Set each inherited flag from its variable, unless the command line has set the flag.

    Returns warnings for invalid values, and for variables that are not listed in `known` and
    belong to no inherited flag.
    """
    warnings = []
    for flag in inherited:
        variable = variable_of(flag.name)
        if env.get(variable) and flag.name not in flags.given:
            try:
                flags.set(flag, env[variable], variable)
            except ValueError as error:
                warnings.append(f"ignoring invalid {variable}: {error}")
    recognized = {API_VARIABLE, *known, *[variable_of(flag.name) for flag in inherited]}
    unknown = [name for name in env if name.startswith(PREFIX) and name not in recognized]
    return warnings + [
        f"ignoring unrecognized environment variable {name}" for name in map(_name, unknown)
    ]


def _name(variable: str) -> str:
    from petcd.base.go_text.redaction import redact_name  # slow to import

    return redact_name(variable)


def _shown(variable: str, text: str) -> str:
    """Return `NAME=value` as in etcdctl's warning, but mask a value that may be a password."""
    return f"{_name(variable)}={text if text in _HARMLESS_VALUES else 'xxxxx'}"


def _reject_conflict(variable: str, log: Log) -> None:
    message = (
        "conflicting environment variable is shadowed by corresponding command-line flag "
        "(either unset environment variable or disable flag))"
    )
    log("fatal", CALLER, message, {"environment-variable": variable})
    raise Ended(ERROR)
