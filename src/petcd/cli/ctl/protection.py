"""Finds the mistakes in the protective settings of a connection. See `petcd.base.guards`."""

from collections.abc import Mapping, Sequence

from petcd.base.go_text.strings import trim_space
from petcd.base.guards import blank_text
from petcd.cli.ctl.environment import API_VARIABLE, PREFIX, variable_of
from petcd.cli.framework.flags import STRING, Flag, FlagSet
lazy from petcd.base.go_text.redaction import redact_argument, redact_name
lazy from petcd.base.near_names import nearest


def check_variables(flags: FlagSet, inherited: Sequence[Flag], env: Mapping[str, str]) -> None:
    """Record each protective flag that is unset because its variable is blank, invalid or
    misspelled. Call this function after the variables have been applied."""
    known = {variable_of(flag.name): flag for flag in inherited}
    for name, text in env.items():
        if not name.startswith(PREFIX) or name == API_VARIABLE:
            continue
        if (flag := known.get(name)) is not None:
            if text and flag.kind == STRING:  # applied, or overridden by a flag
                continue
            problem = f"{name} is invalid; use true or false" if text else blank_text(name)
        else:
            meant = nearest(redact_name(name), known)
            flag, problem = known.get(meant), f"{redact_name(name)} is unknown; use {meant}"
        if flag is not None and flag.name not in flags.given:
            flags.note_mistake(flag, problem)


def check_unread_variables(flags: FlagSet, env: Mapping[str, str]) -> None:
    """Record each variable that is named after a strict flag. Such flags have no variables."""
    for flag in flags.flags.values():
        if flag.guard is not None and flag.guard.is_strict and flag.name not in flags.given:
            variable = variable_of(flag.name)
            for name in env.keys() & {variable, variable.replace("CTL_", "UTL_", 1)}:
                flags.note_mistake(flag, f"{name} has no effect; use --{flag.name}")


def check_plaintext(flags: FlagSet, endpoints: Sequence[str], names: Sequence[str]) -> None:
    """Record a mistake if one of the flags `names` asks for TLS, but an endpoint is `http://`."""
    plain = [text for text in endpoints if trim_space(text).startswith("http://")]
    for flag in (flags.flags[name] for name in names if plain):
        if flag.name in flags.given and flags.get(flag.name) != flag.default:
            problem = f"{redact_argument(plain[0])} is reached without TLS"
            advice = f"use an https:// URL, or remove --{flag.name}"
            flags.note_mistake(flag, f"{problem}, though --{flag.name} is given; {advice}")
            return
