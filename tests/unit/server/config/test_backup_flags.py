"""The flags for continuous backup."""

import pytest

from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.settings import load_config


def test_the_directory_alone_enables_backups_with_defaults():
    assert load_config([], {}).backup is None
    backup = load_config([], {"ETCD_BACKUP_DIR": "b", "ETCD_BACKUP_HOOK": "cp -t 'a b'"}).backup
    assert (backup.directory, backup.hook) == ("b", ("cp", "-t", "a b"))
    assert (backup.retention_s, backup.verify_interval_s) == (72 * 3600, 0)


@pytest.mark.parametrize("flags", [[], ["--backup-dir=b"]])
def test_typing_the_defaults_changes_nothing(flags):
    names = (
        "auto-compaction-retention",
        "backup-retention",
        "backup-retention-count",
        "backup-max-bytes",
    )
    typed = load_config([*flags, *(f"--{name}=auto" for name in names)], {})
    assert typed == load_config(flags, {})


def test_only_a_retention_other_than_auto_is_guaranteed():
    flags = ["--backup-dir=b", "--backup-retention=72h", "--backup-retention-count=2"]
    assert load_config(flags[:1], {}).backup.guarantee == (False, 1)
    assert load_config(flags, {}).backup.guarantee == (True, 2)


def test_an_empty_directory_disables_backups_despite_other_backup_flags():
    assert load_config(["--backup-dir=", "--backup-retention=1h"], {}).backup is None


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--backup-key-file=k", "--backup-key-file requires --backup-dir"),
        ("--backup-dir=b --backup-retention=0", "--backup-retention must be at least 1s"),
        ("--backup-dir=b --backup-verify-interval=-1h", "-interval must be at least 1s"),
        ("--backup-dir=b --backup-retention-count=0", "-count must be at least 1"),
        ("--backup-dir=b --backup-max-bytes=10", "-bytes must be at least 1048576, or auto"),
        ("--backup-dir=b --backup-remote=copy", "must be an rclone destination"),
        ("--backup-dir=/b --backup-remote=/b/copy", "must not overlap"),
        ("--backup-remote=s3:copy", "requires --backup-dir"),
        ("--backup-dir=b --backup-hook='a", "--backup-hook: cannot split the command"),
    ],
)
def test_an_invalid_flag_is_named(flags, message):
    with pytest.raises(ConfigError, match=message):
        load_config(flags.split(), {})


def test_a_retention_may_be_in_days():
    backup = load_config(["--backup-dir=b", "--backup-retention=7d12h"], {}).backup
    assert backup.retention_s == 180 * 3600
