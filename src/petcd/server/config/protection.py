"""Applies the rule of `petcd.base.guards` to a member's configuration.

The modules that read the sources record each `Mistake`. This module adds the mistakes in
combinations of flags, and decides what follows from an error:

    no data yet      the member does not start
    petcd's data     the member starts, logs the error, and reports it to `petcd doctor`

A mistake never changes a setting's value. A member with data therefore runs exactly as it did with
a release that did not notice the mistake, and an upgrade stops neither the member nor its clients.
etcd's data counts as no data, because etcd may have applied a setting that petcd would not.
"""

import os
import re

from petcd.base.go_text.strings import trim_space
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError, Mistake, Settings, UnavailableFile
from petcd.server.config.flag_values import is_secure
from petcd.server.config.overload_flags import LIMIT_FLAGS, misread_name, read_limits
from petcd.server.config.password_sources import ROOT_FLAG
from petcd.storage.datadir import has_etcd_database
from petcd.storage.volumes import missing_member_volume
from petcd.storage.wal.log import Wal

_NAME_LISTS = {
    "cors": r"[\s;]",
    "host-whitelist": r"[\s;]",
    "client-cert-allowed-hostname": r"[\s;]",
    "peer-cert-allowed-hostname": r"[\s;]",
    "peer-cert-allowed-cn": r"[\n;]",
}
"""The lists of allowed names, and the characters that no name in each list can contain."""


def find_mistakes(settings: Settings, *, has_root_password: bool) -> list[Mistake]:
    """Return the mistakes in the validated settings, each once."""
    _check_lists(settings)
    _check_join(settings)

    def is_harmless(mistake: Mistake) -> bool:
        if mistake.setting == ROOT_FLAG.name and has_root_password:
            return mistake.is_blank or mistake.is_unset
        return mistake.is_blank and settings.has_value(mistake.setting)

    return [each for each in dict.fromkeys(settings.mistakes) if not is_harmless(each)]


def _check_lists(settings: Settings) -> None:
    for name in LIMIT_FLAGS:
        for limited in read_limits(settings.value(name)):
            if text := misread_name(name, limited):
                settings.note_mistake(FLAGS[name], f"--{name}: {text}")
        if settings.has_value(name) and settings.text("proxy") != "off":
            text = f"--{name} has no effect with --proxy; set it on the members instead"
            settings.note_mistake(FLAGS[name], text)
    for name, separators in _NAME_LISTS.items():
        items = [trim_space(item) for item in settings.text(name).split(",") if trim_space(item)]
        if any(re.search(separators, item) for item in items):
            text = f"--{name} has an entry that matches nothing; separate the entries with commas"
            settings.note_mistake(FLAGS[name], text)
        if "*" in items and len(items) > 1 and name in ("cors", "host-whitelist"):
            text = f"--{name} allows everything, because it contains *; remove the *"
            settings.note_mistake(FLAGS[name], text)


def _check_join(settings: Settings) -> None:
    plain = [url for url in settings.value("join") if not is_secure(url)]
    for name in ("join-trusted-ca-file", "join-cert-file"):
        if plain and settings.text(name):
            text = f"--join connects to {plain[0]} without TLS, though --{name} is given"
            settings.note_mistake(FLAGS[name], f"{text}; use https:// URLs, or remove --{name}")


def reject_without_data(errors: list[Mistake], data_dir: str, wal_dir: str) -> None:
    """Raise ConfigError if there are errors, unless a petcd member or proxy has run before."""
    if errors and not _has_data(data_dir, wal_dir):
        kind = UnavailableFile if missing_member_volume(data_dir, wal_dir) else ConfigError
        raise kind("\n".join(dict.fromkeys(error.text for error in errors)))


def _has_data(data_dir: str, wal_dir: str) -> bool:
    member = os.path.join(data_dir, "member")
    if not os.path.isdir(member):
        return os.path.isdir(os.path.join(data_dir, "proxy"))
    try:
        return Wal.exists(wal_dir or os.path.join(member, "wal")) and not has_etcd_database(member)
    except OSError:
        return False
