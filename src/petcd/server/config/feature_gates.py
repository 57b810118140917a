"""`--feature-gates A=true,B=false`, which replaced several flags in etcd 3.6.

A gate sets its equivalent flag, so the rest of the configuration deals only with flags. If a gate's
behavior is always on or always off in petcd, the gate is accepted and ignored. `AllAlpha` and
`AllBeta` set every alpha gate or every beta gate, except the gates that are listed explicitly.

Source: etcd 3.7.
"""

from typing import Final, NamedTuple

from petcd.base.go_text.numbers import NumberFault, parse_bool
from petcd.base.go_text.quoting import quote
from petcd.base.go_text.strings import trim_space
from petcd.server.config.flag_table import FLAGS
from petcd.server.config.flag_texts import ConfigError, HarmlessNote, Settings

FLAG: Final = "feature-gates"
ALPHA, BETA = "ALPHA", "BETA"


class Gate(NamedTuple):
    """A feature gate and its equivalent flag. If the gate has no effect, `note` says why."""

    stage: str
    flag: str
    note: str = ""


GATES: Final = {
    "CompactHashCheck": Gate(ALPHA, "compact-hash-check-enabled"),
    "FastLeaseKeepAlive": Gate(BETA, "", "petcd never makes a lease renewal wait for writes"),
    "InitialCorruptCheck": Gate(ALPHA, "initial-corrupt-check"),
    "LeaseCheckpoint": Gate(ALPHA, "enable-lease-checkpoint"),
    "LeaseCheckpointPersist": Gate(ALPHA, "enable-lease-checkpoint-persist"),
    "PriorityRequest": Gate(ALPHA, "", "petcd always gives lease revocations priority"),
    "SetMemberLocalAddr": Gate(
        ALPHA, "", "petcd lets the operating system choose the source address"
    ),
    "StopGRPCServiceOnDefrag": Gate(ALPHA, "stop-grpc-service-on-defrag"),
    "TxnModeWriteWithSharedBuffer": Gate(BETA, "txn-mode-write-with-shared-buffer"),
}
_STAGES: Final = {"AllAlpha": ALPHA, "AllBeta": BETA}


def apply_gates(settings: Settings) -> list[str]:
    """Set the flag of each gate, and return warnings for gates that are ignored.

    Raises ConfigError if the value is invalid, or if both a gate and its flag are given.
    """
    text = settings.text(FLAG)
    try:
        named = _read(text)
    except ValueError as error:
        raise ConfigError(f"invalid value {quote(text)} for flag -{FLAG}: {error}", 2) from None
    notes: list[str] = []
    for name in named:
        gate = GATES.get(name)
        if gate is None:
            continue
        if gate.flag in settings.given:
            raise ConfigError(
                f"--{gate.flag} and --{FLAG}={name} control the same feature; use only one of them"
            )
        if not gate.flag:
            notes.append(HarmlessNote(f"--{FLAG}={name} has no effect: {gate.note}"))
    for name, is_on in _with_stages(named).items():
        flag = GATES[name].flag
        if flag and flag not in settings.given:
            settings.set(FLAGS[flag], "true" if is_on else "false")
    return notes


def _read(text: str) -> dict[str, bool]:
    """Parse the flag's value into gate names and states. Raises ValueError with etcd's message."""
    named = {}
    for part in filter(None, text.split(",")):
        name, equals, value = (trim_space(word) for word in part.partition("="))
        if not equals:
            raise ValueError(f"missing bool value for {name}")
        try:
            named[name] = parse_bool(value)
        except NumberFault as error:
            raise ValueError(f"invalid value of {name}={value}, err: {error}") from None
    for name in named:
        if name not in GATES and name not in _STAGES:
            raise ValueError(f"unrecognized feature gate: {name}")
    return named


def _with_stages(named: dict[str, bool]) -> dict[str, bool]:
    """Expand `AllAlpha` and `AllBeta` into individual gates. An explicit gate takes precedence."""
    found = {}
    for stage, is_on in named.items():
        for name, gate in GATES.items():
            if gate.stage == _STAGES.get(stage):
                found[name] = is_on
    return found | {name: is_on for name, is_on in named.items() if name in GATES}
