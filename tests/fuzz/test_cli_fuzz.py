"""Any user input is parsed, or rejected with the documented error."""

import contextlib

import yaml
from hypothesis import given
from hypothesis import strategies as st

from petcd.base.go_text.numbers import NumberFault, parse_int
from petcd.base.go_text.quoting import SyntaxFault, quote, unquote
from petcd.base.go_text.units import DurationFault, format_duration, parse_duration
from petcd.cli.ctl.exits import CommandError
from petcd.cli.ctl.table import GLOBAL_FLAGS, ROOT
from petcd.cli.ctl.txn_input import parse_compare, parse_request
from petcd.cli.ctl.watch_input import FLAGS, InvalidWatch, watch_line
from petcd.cli.framework.commands import UnknownCommand, find
from petcd.cli.framework.flags import FlagError, FlagSet
from petcd.cli.framework.text_table import WRAP_COLUMNS, wrap
from petcd.server.process.self_signed import alternative_names
from petcd.tools.cluster_files.members import configuration, member_of, members_from, settings

WORDS = st.one_of(
    st.text(max_size=8),
    st.sampled_from(
        ["--", "-", "-w", "-wjson", "--write-out", "--hex", "--limit=5", "--prefix", "get", "lease"]
    ),
)
LINES = st.one_of(
    st.text(max_size=40),
    st.lists(
        st.sampled_from(
            ["val", "ver(", '"a"', "`a`", ")", " ", "=", "!=", '"7"', "put ", "get ", "'x", "\\"]
        ),
        max_size=10,
    ).map("".join),
)


@given(st.binary(max_size=40))
def test_quoting_round_trips(data: bytes) -> None:
    assert unquote(quote(data)) == data


@given(st.text(max_size=20))
def test_a_literal_is_parsed_or_rejected(text: str) -> None:
    with contextlib.suppress(SyntaxFault):
        unquote(f'"{text}"')
    with contextlib.suppress(SyntaxFault):
        unquote(text)


@given(st.text(max_size=24), st.sampled_from([0, 10, 16]))
def test_a_number_is_parsed_or_rejected(text: str, base: int) -> None:
    with contextlib.suppress(NumberFault):
        assert -(1 << 63) <= parse_int(text, base) < 1 << 63


@given(st.integers(-(1 << 62), 1 << 62))
def test_a_duration_round_trips(nanoseconds: int) -> None:
    assert parse_duration(format_duration(nanoseconds)) == nanoseconds


@given(st.text(alphabet="0123456789.hmsnuµ+-x", max_size=12))
def test_a_duration_is_parsed_or_rejected(text: str) -> None:
    with contextlib.suppress(DurationFault):
        parse_duration(text)


@given(st.lists(WORDS, max_size=6))
def test_a_command_line_is_parsed_or_rejected(words: list[str]) -> None:
    with contextlib.suppress(UnknownCommand):
        find(ROOT, words)
    with contextlib.suppress(FlagError):
        FlagSet(GLOBAL_FLAGS).parse(words)


@given(LINES)
def test_a_line_of_a_transaction_is_parsed_or_rejected(line: str) -> None:
    with contextlib.suppress(CommandError):
        parse_compare(line)
    with contextlib.suppress(CommandError):
        parse_request(line)


@given(st.lists(WORDS, max_size=6), st.lists(st.text(max_size=3), max_size=2))
def test_a_watch_command_is_parsed_or_rejected(words: list[str], env_keys: list[str]) -> None:
    flags = FlagSet(FLAGS)
    with contextlib.suppress(FlagError, CommandError, InvalidWatch):
        flags.parse(words)
        watch_line(flags, env_keys)


@given(st.text(alphabet="ab ", max_size=120))
def test_wrapped_text_keeps_its_words(text: str) -> None:
    lines = wrap(text)
    assert " ".join(lines) == text
    longest = max([WRAP_COLUMNS, *[len(word) for word in text.split(" ")]])
    assert all(len(line) <= longest for line in lines)


HOSTS = st.one_of(
    st.text(max_size=12),
    st.text(alphabet="0123456789.:[]*abf%-_", max_size=16),
    st.sampled_from(["::1", "[::1]:5", "10.0.0.1", "a.example:7", "*.example"]),
)


@given(st.lists(st.builds("{}={}".format, st.sampled_from("abc"), HOSTS) | HOSTS, max_size=4))
def test_a_member_is_rejected_or_yields_valid_certificate_names(words: list[str]) -> None:
    with contextlib.suppress(ValueError):
        for member in members_from(words):
            values = settings(member, [member], folder="f", data_dir="d", token="t", state="new")
            read = yaml.safe_load(configuration(values))
            assert member_of(read).place == member.place
            assert len(list(alternative_names(member.hosts))) == len(member.hosts)
