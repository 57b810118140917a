"""The help text of the `etcd` command, rendered from the flag table."""

from petcd.server.config.flag import Flag, Support
from petcd.server.config.flag_table import SECTIONS

USAGE = """Usage:

  etcd [flags]
    Run a member.

  etcd --version
    Print the version.

  etcd -h | --help
    Print this help.

  etcd --config-file
    Read the settings from a YAML file, instead of from flags and environment variables.
    However, petcd's own flags and variables, such as --join, override the file, and so does \
--initial-cluster-state=existing.

Every flag can also be set with an environment variable: ETCD_ followed by the flag's name in upper
case, with underscores for dashes. For example, ETCD_LISTEN_CLIENT_URLS sets --listen-client-urls.
"""


def flag_help() -> str:
    """Return the help for all flags by section, with their defaults and notes."""
    parts = []
    for title, flags in SECTIONS:
        parts.append(f"\n{title}:\n")
        parts += [_flag_entry(flag) for flag in flags]
    return "".join(parts)


def _flag_entry(flag: Flag) -> str:
    note = ""
    if flag.support is Support.REFUSED:
        note = f" (Not supported: {flag.help_note}.)"
    elif flag.support is Support.NO_EFFECT:
        note = f" (Accepted and ignored: {flag.help_note}.)"
    elif flag.help_note:
        note = f" (Note: {flag.help_note}.)"
    return f"  --{flag.name} '{flag.default}'\n    {flag.help}{note}\n"
