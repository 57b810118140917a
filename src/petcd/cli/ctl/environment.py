"""Reads `ETCDCTL_*` variables: `ETCDCTL_SOME_FLAG` sets the flag `--some-flag`.

Only global flags and the flags of a command group can be set through environment variables. Flags
that belong to a single command cannot.

A flag overrides its variable, whereas etcd's etcdctl fails if both are set. An unrecognized
variable or an invalid value is ignored with a warning. An empty variable counts as unset.
`protection` adds the rules for the variables of protective flags.
"""

from collections.abc import Mapping, Sequence

from petcd.cli.framework.flags import Flag, FlagSet
from petcd.client.log import Log
lazy from petcd.base.go_text.redaction import redact_name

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
    is listed in `known`.
    """
    given = _overridden(flags, inherited, env)
    used = {API_VARIABLE, *known, *given}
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
        if variable.startswith(PREFIX) and variable not in used:
            shown: dict[str, str | int] = {"environment-variable": _shown(variable, text)}
            log("warn", CALLER, "unrecognized environment variable", shown)


def apply_as_defaults(
    flags: FlagSet, inherited: Sequence[Flag], env: Mapping[str, str], known: Sequence[str]
) -> list[str]:
    """Set each inherited flag from its variable, unless the command line has set the flag.

    Returns warnings for invalid values, and for variables that are not listed in `known` and
    belong to no inherited flag.
    """
    warnings, given = [], _overridden(flags, inherited, env)
    for flag in inherited:
        variable = variable_of(flag.name)
        if env.get(variable) and variable not in given:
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
    return redact_name(variable)


def _shown(variable: str, text: str) -> str:
    """Return `NAME=value` as in etcdctl's warning, but mask a value that may be a password."""
    return f"{_name(variable)}={text if text in _HARMLESS_VALUES else 'xxxxx'}"


def _overridden(flags: FlagSet, inherited: Sequence[Flag], env: Mapping[str, str]) -> set[str]:
    """Return the variables that the command line overrides."""
    found = {variable_of(flag.name) for flag in inherited if flag.name in flags.given}
    user = env.get("ETCDCTL_USER")
    if user and "ETCDCTL_USER" in found and ":" in flags.string("user"):
        found.add("ETCDCTL_PASSWORD")  # It belongs to the overridden user.
    return found
