"""`etcd` and `etcdctl` read the same text as the same value, as the real programs do.

What they say of a text that they cannot read differs: `etcd` has the words of Go's flag package,
`etcdctl` those of the function that read it. The rows are what etcd 3.5 does.
"""

import pytest

from petcd.cli.framework.flags import BOOL, DURATION, INT, Flag, FlagError, FlagSet
from petcd.server.config.command_line import parse_arguments
from petcd.server.config.flag_texts import ConfigError

SYNTAX = "parse error", "invalid syntax"
RANGE = "value out of range", "value out of range"
# kind of the flag, text, value (durations in seconds) or the reasons of both programs
ROWS = [
    (INT, "10", 10),
    (INT, "010", 8),
    (INT, "08", SYNTAX),
    (INT, "0x1F", 31),
    (INT, "0b11", 3),
    (INT, "1_000", 1000),
    (INT, "1__0", SYNTAX),
    (INT, "+5", 5),
    (INT, "-5", -5),
    (INT, "5 ", SYNTAX),
    (INT, "1e3", SYNTAX),
    (INT, "٣", SYNTAX),
    (INT, "", SYNTAX),
    (INT, "9223372036854775808", RANGE),
    (BOOL, "t", True),
    (BOOL, "False", False),
    (BOOL, "tRue", SYNTAX),
    (DURATION, "0", 0),
    (DURATION, "1m0.5s", 60.5),
    (DURATION, ".5s", 0.5),
    (DURATION, "1500µs", 0.0015),
    (DURATION, "-2s", -2),
    (DURATION, "5", ("parse error", 'time: missing unit in duration "5"')),
    (DURATION, "1d", ("parse error", 'time: unknown unit "d" in duration "1d"')),
    (DURATION, "2562048h", ("parse error", 'time: invalid duration "2562048h"')),
    (DURATION, "5s\n", ("parse error", 'time: unknown unit "s\\n" in duration "5s\\n"')),
]
OF_ETCD = {INT: "quota-backend-bytes", BOOL: "pre-vote", DURATION: "grpc-keepalive-interval"}
OF_ETCDCTL = {INT: "limit", BOOL: "hex", DURATION: "wait"}


@pytest.mark.parametrize(("kind", "text", "meaning"), ROWS)
def test_both_commands_read_a_text_alike(kind, text, meaning):
    name = OF_ETCD[kind]
    flags = FlagSet([Flag(OF_ETCDCTL[kind], kind, 0, "", guard=None)])
    word = f"--{OF_ETCDCTL[kind]}={text}"
    if not isinstance(meaning, tuple):
        assert parse_arguments([f"--{name}={text}"])[0].value(name) == meaning
        flags.parse([word])
        value = flags.seconds if kind == DURATION else flags.get
        assert value(OF_ETCDCTL[kind]) == meaning
        return
    with pytest.raises(ConfigError) as by_etcd:
        parse_arguments([f"--{name}={text}"])
    with pytest.raises(FlagError) as by_etcdctl:
        flags.parse([word])
    assert str(by_etcd.value).endswith(f"-{name}: {meaning[0]}")
    assert str(by_etcdctl.value).endswith(f": {meaning[1]}")


def test_texts_are_shown_quoted():
    with pytest.raises(ConfigError) as caught:
        parse_arguments(['--snapshot-count=a"\n'])
    assert str(caught.value) == 'invalid value "a\\"\\n" for flag -snapshot-count: parse error'
