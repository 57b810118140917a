"""Replaces the flag values that etcd treats as placeholders, such as 0 for "use the default".

Configuration files generated from etcd's `embed.Config` are full of such zeros. This module applies
etcd's replacements before the settings are validated.

Source: etcd 3.5.33 and 3.7.4.
"""

from typing import Final

from petcd.base.go_text.numbers import NumberFault, parse_int
from petcd.base.go_text.units import DurationFault, parse_duration
from petcd.server.config.checks import DISCOVERY_METHODS
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import Settings

BCRYPT_COSTS: Final = range(4, 32)
RAFT_TIMEOUT_S_MIN: Final = 5.0
# For these flags, a value of zero or less selects the flag's default.
_ZERO_IS_DEFAULT: Final = (
    "backend-batch-interval",
    "backend-batch-limit",
    "max-concurrent-streams",
    "snapshot-catchup-entries",
    "snapshot-count",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
)
_KEEPALIVE: Final = ("grpc-keepalive-interval", "grpc-keepalive-timeout")
# etcd's logger accepts these additional log level names. Each is mapped to the equivalent petcd
# level. `dpanic` can map to `panic` because petcd logs nothing at the dpanic level.
_LOG_LEVELS: Final = {"": "info", "warning": "warn", "dpanic": "panic"}


def apply_fallbacks(settings: Settings) -> list[str]:
    """Replace the values that etcd replaces, and return the warnings to log."""
    defaulted = [name for name in _ZERO_IS_DEFAULT if settings.value(name) <= 0]
    if any(settings.value(name) <= 0 for name in _KEEPALIVE):
        # If either keepalive flag is zero or negative, etcd uses gRPC's defaults for both flags.
        # petcd's defaults for these flags equal gRPC's.
        defaulted += _KEEPALIVE
    if not settings.value("enable-distributed-tracing"):
        defaulted.append("distributed-tracing-sampling-rate")
    defaulted += [name for name in ("auto-compaction-mode",) if not settings.text(name)]
    if not settings.text("initial-cluster") and any(map(settings.text, DISCOVERY_METHODS)):
        defaulted.append("initial-cluster")
    for name in defaulted:
        settings.reset(name)
    level = settings.text("log-level").lower()
    if "log-level" in settings.given:
        settings.set(FLAGS["log-level"], _LOG_LEVELS.get(level, level))
    return [*_bcrypt_cost(settings), *_raft_timeouts(settings), *_revision_retention(settings)]


def _bcrypt_cost(settings: Settings) -> list[str]:
    cost = settings.value("bcrypt-cost")
    if cost in BCRYPT_COSTS:
        return []
    settings.reset("bcrypt-cost")
    return [
        f"use default bcrypt cost instead of the invalid given cost: --bcrypt-cost is {cost}, "
        f"the valid range is 4 to 31, and the default is {settings.text('bcrypt-cost')}"
    ]


def _raft_timeouts(settings: Settings) -> list[str]:
    notes = []
    for name in ("raft-read-timeout", "raft-write-timeout"):
        if settings.value(name) < RAFT_TIMEOUT_S_MIN:
            settings.reset(name)
            notes.append(f"{name} increased to minimum value: {settings.text(name)}")
    return notes


def _revision_retention(settings: Settings) -> list[str]:
    """In revision mode, turn a retention that is a duration into a number of revisions.

    As in etcd, a duration counts as one revision per nanosecond, so `1s` retains a billion
    revisions.
    """
    flag = FLAGS["auto-compaction-retention"]
    text = settings.text(flag.name)
    if settings.text("auto-compaction-mode") != "revision" or _is_integer(text):
        return []
    advice = f"set --{flag.name} to the number of revisions to keep"
    try:
        revisions = parse_duration(text)
    except DurationFault:
        return []  # The value is `auto`, or the later validation reports it.
    settings.set(flag, str(revisions))
    return [f"--{flag.name}={text} keeps {revisions} revisions in revision mode; {advice}"]


def _is_integer(text: str) -> bool:
    try:
        parse_int(text or "0")
    except NumberFault:
        return False
    return True
