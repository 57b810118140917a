"""The entry point of the container image: `python -m petcd.cli.container ARGUMENTS`.

etcd's official image has no entry point, so command lines written for that image begin with a
program name. This entry point accepts those command lines, and also command lines that begin with a
flag:

    --name m1 ...                      run `etcd` with these flags
    gateway ..., grpc-proxy ...        run `etcd gateway ...` or `etcd grpc-proxy ...`
    etcd ..., /usr/local/bin/etcd ...  run `etcd` with the remaining arguments
    etcdctl get key                    execute any other program
    --defaults --flag=value ...        run `etcd` with each flag whose ETCD_* variable is not set

The image's default command uses `--defaults`, so that users can override its flags with ETCD_*
variables. Passing the flags without `--defaults` would not allow that, because `etcd` rejects a
flag whose variable is also set.

The default command listens on all addresses, so it has --require-auth. That flag does not apply to
a user who chooses the listen URLs, as with etcd, or who sets Bitnami's ALLOW_NONE_AUTHENTICATION.
"""

import os
import sys
from collections.abc import Mapping, Sequence

from petcd.base.go_text.strings import trim_space
from petcd.base.saved_text import variables
from petcd.cli import bitnami
lazy from petcd.server.config.environment import config_file_variable
lazy from petcd.server.config.flag_texts import ConfigError
lazy from petcd.server.config.settings import load_config

DEFAULTS = "--defaults"
_ETCD = ("etcd", "/usr/local/bin/etcd")
_SUBCOMMANDS = ("gateway", "grpc-proxy")
# The exit codes of a shell, and of a container engine, for a command that cannot be executed.
_NOT_EXECUTABLE, _NOT_FOUND = 126, 127


def etcd_arguments(words: Sequence[str], environment: Mapping[str, str]) -> list[str] | None:
    """Return the arguments for `etcd`, or None if the command line names another program."""
    if not words:
        return []
    if words[0] == DEFAULTS:
        overridden = {
            "--" + name.removeprefix("ETCD_").lower().replace("_", "-")
            for name, value in variables(environment, "ETCD_").items()
            if trim_space(value)
        }
        if "--config-file" in overridden:
            return []
        if "--listen-client-urls" in overridden or bitnami.allows_no_auth(environment):
            overridden.add("--require-auth")
        return [word for word in words[1:] if word.partition("=")[0] not in overridden]
    if words[0] in _ETCD:
        return list(words[1:])
    return list(words) if words[0].startswith("-") or words[0] in _SUBCOMMANDS else None


def check_bitnami_settings(arguments: list[str], environment: Mapping[str, str]) -> None:
    """Print the settings for Bitnami's image that a member would ignore. Exit if it has no data."""
    if not bitnami.has_settings(environment):
        return
    try:
        data_dir = load_config(arguments, dict(environment)).data_dir
    except ConfigError:
        return  # `etcd` reports the error, or runs a subcommand
    has_file = bool(config_file_variable(environment)) or "-config-file" in " ".join(arguments)
    errors = list(bitnami.ignored_settings(data_dir, environment, has_config_file=has_file))
    sys.stderr.writelines(f"error: {error}\n" for error in errors)
    if errors and not os.path.exists(os.path.join(data_dir, "member", "format")):
        sys.exit(1)


def main() -> None:
    """Replace this process with the program that the command line asks for."""
    words = sys.argv[1:]
    arguments = etcd_arguments(words, os.environ)
    if arguments is not None:
        check_bitnami_settings(arguments, os.environ)
        words = [os.path.join(os.path.dirname(sys.executable), "etcd"), *arguments]
    try:
        os.execvp(words[0], words)
    except (OSError, ValueError) as error:
        why = error.strerror if isinstance(error, OSError) else "the name is empty"
        sys.stderr.write(
            f"cannot run {words[0]!r}: {why}; start the command with a flag of etcd, or with a "
            "program such as etcd, etcdctl, etcdutl or petcd\n"
        )
        sys.exit(_NOT_FOUND if isinstance(error, FileNotFoundError) else _NOT_EXECUTABLE)


if __name__ == "__main__":
    main()
