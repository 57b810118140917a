"""Timeouts for `ssh` that yield to the user's configuration.

ssh prefers its command line to its files, so a default may be passed only where they have no value.
`ssh -G` prints the values without connecting. It cannot show that a value equal to ssh's own
default was set deliberately.
"""

import subprocess
from collections.abc import Mapping

_READ_TIMEOUT_S = 10  # The configuration can run commands, and resolve names.
_PROXY_TIMEOUT_S = 60  # The timeout includes a jump host's login, such as a one-time code.
_SSH_ALIVE_COUNT = "3"


def read_ssh_config(destination: str, user: str = "") -> dict[str, str]:
    """Return ssh's settings for a destination by their lowercase names, or none if that fails."""
    if destination.startswith("-"):
        return {}
    # In batch mode, Debian's ssh reports a ServerAliveInterval that the user has not set.
    words = ["ssh", "-G", "-oBatchMode=no", *(["-l", user] if user else []), destination]
    try:
        output = subprocess.check_output(
            words, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, timeout=_READ_TIMEOUT_S
        )
    except OSError, subprocess.SubprocessError:
        return {}
    pairs = (line.partition(" ") for line in output.decode(errors="replace").splitlines())
    return {name: value for name, _, value in pairs}


def connect_timeout_s(config: Mapping[str, str], default_s: int) -> int:
    """Return the user's ConnectTimeout, or else the default, which is longer behind a proxy."""
    if config.get("connecttimeout", "").isdecimal():
        return int(config["connecttimeout"])
    if "proxyjump" in config or "proxycommand" in config:
        return max(default_s, _PROXY_TIMEOUT_S)
    return default_s


def keepalive_options(config: Mapping[str, str], *, interval_s: int, count: int) -> list[str]:
    """Return the options that detect a dead connection, except those that the user has set."""
    interval = config.get("serveraliveinterval", "")
    if interval.isdecimal() and int(interval):
        return []
    options = [f"ServerAliveInterval={interval_s}"]
    if config.get("serveralivecountmax", _SSH_ALIVE_COUNT) == _SSH_ALIVE_COUNT:
        options.append(f"ServerAliveCountMax={count}")
    return options
