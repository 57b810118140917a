"""The settings for `--enable-log-rotation`."""

import json
from typing import Any, Final, NamedTuple

from petcd.base.go_text.strings import fold_name
from petcd.server.config.flag_texts import ConfigError, Settings

STREAMS: Final = ("default", "stderr", "stdout", "systemd/journal")
"""The values of --log-outputs that are not file names."""
MEGABYTE: Final = 1 << 20
DEFAULT_MEGABYTES: Final = 100
_KINDS: Final[dict[str, type[int]]] = {
    "maxsize": int,
    "maxage": int,
    "maxbackups": int,
    "localtime": bool,
    "compress": bool,
}


class Rotation(NamedTuple):
    """Log rotation settings.

    A file is rotated when it reaches `bytes_max`. `days_max` limits the age of rotated files, and
    `backups_max` limits their number; 0 means no limit.
    """

    bytes_max: int
    days_max: int
    backups_max: int
    local_time: bool
    compress: bool


def read_rotation(text: str) -> Rotation:
    """Parse `--log-rotation-config-json`. Raises ValueError with a message for the user."""
    found = json.loads(text)
    if not isinstance(found, dict):
        raise ValueError('expected a JSON object, such as {"maxsize": 100}')
    values: dict[str, Any] = {fold_name(name): value for name, value in found.items()}
    for name, kind in _KINDS.items():
        if values.get(name) is None:
            values[name] = kind()
        if type(values[name]) is not kind:
            wanted = "true or false" if kind is bool else "a whole number"
            raise ValueError(f"{name} must be {wanted}")
    if values["maxsize"] < 0:
        raise ValueError("maxsize must not be negative")
    return Rotation(
        (values["maxsize"] or DEFAULT_MEGABYTES) * MEGABYTE,
        max(values["maxage"], 0),
        max(values["maxbackups"], 0),
        values["localtime"],
        values["compress"],
    )


def log_rotation(settings: Settings) -> Rotation | None:
    """Return the rotation settings, or None if rotation is disabled. Raises ConfigError."""
    if not settings.value("enable-log-rotation"):
        return None
    if len([place for place in settings.value("log-outputs") if place not in STREAMS]) != 1:
        raise ConfigError(
            "--log-outputs requires a single file path when --enable-log-rotation is set"
        )
    try:
        return read_rotation(settings.text("log-rotation-config-json"))
    except ValueError as error:
        raise ConfigError(f"--log-rotation-config-json: {error}") from None
