"""Combines the command line, the environment variables and the configuration file.

With --config-file (or ETCD_CONFIG_FILE), etcd's flags are read only from the file. Otherwise each
setting comes from its flag, its variable or its default. Giving both a flag and its variable is an
error, because one of them would be silently ignored.
"""

from collections.abc import Mapping, Sequence

from petcd.base.go_text.strings import trim_space
from petcd.base.saved_text import variables
from petcd.server.config.command_line import parse_arguments
from petcd.server.config.environment import (
    apply_environment,
    check_variables,
    config_file_variable,
    known_variables,
)
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import Settings


def read_settings(
    arguments: Sequence[str], environment: Mapping[str, str]
) -> tuple[Settings, list[str]]:
    """Return the settings of all sources, and the warnings to log. Raises ConfigError."""
    settings, notes = parse_arguments(arguments)
    variable = config_file_variable(environment)
    path = settings.text("config-file") or variable
    if variable not in ("", path):
        notes.append("ignoring ETCD_CONFIG_FILE: --config-file names another file")
    if path:
        settings, more = _from_file(path, settings, environment)
        settings.set(FLAGS["config-file"], path)
        notes += more
    else:
        apply_environment(settings, environment)
    return settings, notes + check_variables(settings, environment)


def _from_file(
    path: str, command_line: Settings, environment: Mapping[str, str]
) -> tuple[Settings, list[str]]:
    """Read the configuration file, and return its settings and the warnings to log.

    As in etcd, etcd's flags and variables are ignored. petcd's own flags and variables override the
    file, because ignoring --join or --backup-dir can lose data. For the same reason, so does
    --initial-cluster-state=existing.
    """
    found = variables(environment, "ETCD_")
    own = [flag for flag in FLAGS.values() if flag.is_petcd_only]
    used = {flag.variable: found.get(flag.variable, "") for flag in own}
    apply_environment(command_line, used)
    texts = {f.name: command_line.text(f.name) for f in own if f.name in command_line.given}
    state = FLAGS["initial-cluster-state"]
    if "existing" in (command_line.text(state.name), trim_space(found.get(state.variable, ""))):
        texts[state.name] = used[state.variable] = "existing"
    ignored = [f"--{name}" for name in sorted(command_line.given - {"config-file", *texts})]
    ignored += [name for name in known_variables(environment) if name not in used]
    from petcd.server.config.config_file import read_file  # optional part

    settings, notes = read_file(path)
    settings.mistakes += command_line.mistakes
    for name, text in texts.items():
        flag = FLAGS[name]
        settings.read(flag, text, flag.variable if trim_space(used[flag.variable]) else f"--{name}")
    if ignored:
        notes.append(f"ignoring {' '.join(ignored)}: the configuration is read only from {path}")
    return settings, notes
