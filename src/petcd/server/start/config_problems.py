"""Logs the problems of a configuration with which a member or proxy starts nevertheless."""

from dataclasses import replace

from petcd.server.config.flag_texts import HarmlessNote
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LogLines


def report_problems(config: ServerConfig, log: LogLines) -> ServerConfig:
    """Log the warnings and errors, and return the configuration to run with.

    If the backup key's setting has a mistake, the member continues an unencrypted backup, but does
    not begin one.
    """
    for note in config.notes:
        if isinstance(note, HarmlessNote):
            log.warn(note, condition=None)
        else:
            log.warn(note, condition="a setting needs attention")
    for error in config.errors:
        log.error(
            "a security setting is not in effect as written",
            setting=f"--{error.setting}",
            error=error.text,
            advice="correct the setting; a member without data does not start with it",
        )
    backup = config.backup
    if (
        backup
        and not backup.key_file
        and any(e.setting == "backup-key-file" for e in config.errors)
    ):
        from petcd.storage.backup.unencrypted import is_unencrypted_backup  # optional part

        if not is_unencrypted_backup(backup.directory):
            log.error(
                "continuous backup is disabled, because it would not be encrypted",
                advice="correct --backup-key-file, and restart the member",
            )
            return replace(config, backup=None)
    return config
