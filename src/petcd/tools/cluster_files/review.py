"""Finds the mistakes in a `petcd init` directory before a command changes anything.

A setting that the latest version already has comes from an earlier release, which accepted it.
Such a mistake is only a warning, so that it never blocks a renewal or a repair.
"""

from collections.abc import Mapping

from petcd.server.config.config_file import unknown_keys
from petcd.server.config.settings import ServerConfig
from petcd.server.observability.log import LEVELS
from petcd.tools.cluster_files import checkout
from petcd.tools.cluster_files.description import Description
from petcd.tools.cluster_files.folder import CONFIGURATION, Folder, FolderError, read
from petcd.tools.cluster_files.production import checked_config
from petcd.tools.cluster_files.settings_file import SettingsFile
from petcd.transport.tls.cipher_suites import negotiation
from petcd.transport.tls.settings import TlsError


def check_settings(folder: Folder, description: Description, changes: Mapping[str, str]) -> None:
    """Raise ValueError for a new mistake that a member's settings would have after `changes`."""
    for name, file in _files(folder).items():
        for flag, text in changes.items():
            file.put_flag(flag, text)
        mistakes = _mistakes(file)
        if mistakes and (recorded := description.latest["members"].get(name)):
            known = _mistakes(SettingsFile(file.path, recorded["configuration"].encode()))
            mistakes = [text for text in mistakes if text not in known]
        if mistakes:
            raise FolderError("\n".join(mistakes))


def warnings(folder: Folder) -> list[str]:
    """Return what the operator should correct, although the command can continue."""
    found = [text for file in _files(folder).values() for text in _mistakes(file)]
    return found + checkout.exposed_secrets(folder)


def _files(folder: Folder) -> dict[str, SettingsFile]:
    paths = {name: folder.at(f"members/{name}/{CONFIGURATION}") for name in folder.configurations()}
    return {name: SettingsFile(path, read(path)) for name, path in paths.items()}


def _mistakes(file: SettingsFile) -> list[str]:
    try:
        return _unknown(file) + _invalid(checked_config(file, {}))
    except FolderError as error:
        return [*_unknown(file), str(error)]


def _invalid(config: ServerConfig) -> list[str]:
    """Check the values that a member reads only after it has loaded its configuration."""
    found = [error.text for error in config.errors]
    for name, value, choices in (
        ("log-level", config.log_level, tuple(LEVELS)),
        ("log-format", config.log_format or "json", ("json", "console")),
        ("metrics", config.metrics or "basic", ("basic", "extensive")),
    ):
        if value not in choices:
            found.append(f"invalid {name} {value!r}; use one of {', '.join(choices)}")
    try:
        negotiation(config.client_tls)
    except TlsError as error:
        found.append(f"invalid tls-min-version, tls-max-version or cipher-suites: {error}")
    return [f"{config.config_file}: {text}" for text in found]


def _unknown(file: SettingsFile) -> list[str]:
    return [
        f"unknown setting {'.'.join(keys)} in {file.path}; "
        + (f"did you mean {'.'.join(meant.yaml_path)}?" if meant else "correct or delete it")
        for keys, meant in unknown_keys(file.text, file.path)
    ]
