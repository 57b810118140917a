"""Reads what it can of invalid settings, so that the member can tell its peers why it exits."""

import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress

from petcd.base.go_text.strings import trim_space
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError, Settings
from petcd.server.config.settings import ServerConfig, build

_NEEDED = re.compile(
    r"name|data-dir|initial-cluster|.*advertise.*|listen-peer-urls|join|peer-auto-tls|config-file"
    r"|(peer-|peer-client-|join-)?(cert|key|trusted-ca)-file"
)


def salvage_config(arguments: Sequence[str], environment: Mapping[str, str]) -> ServerConfig | None:
    """Return a configuration with only the member's addresses and certificates.

    The result is None unless the settings are those of a service or of a member with data, because
    a mistyped command must contact nobody.
    """
    settings = Settings()
    flags = [flag for flag in FLAGS.values() if _NEEDED.fullmatch(flag.name)]
    words = "\0".join(("", *arguments))
    for flag in flags:
        given = re.findall(f"\0--?{flag.name}(?:[=\0](?!-)([^\0]*)|(?=\0|$))", words)
        for text in (
            trim_space(environment.get(flag.variable, "")),
            *(one or "true" for one in given),
        ):
            with suppress(ValueError):
                if text:
                    settings.set(flag, text)
    if os.path.isfile(path := settings.text("config-file")):  # Reopening a pipe would block.
        from petcd.server.config.config_file import salvage_file  # optional part

        salvage_file(path, flags, settings)
    with suppress(ConfigError, ValueError):
        config = build(settings, [])
        if "NOTIFY_SOCKET" in environment or os.path.isdir(os.path.join(config.data_dir, "member")):
            return config
    return None
