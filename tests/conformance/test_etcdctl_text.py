"""petcd's etcdctl reads unusual whitespace, digits and empty arguments as etcd's etcdctl does.

Each command runs with etcd's etcdctl at etcd and with petcd's at petcd, on the same keys. The exit
code, the output, the error and the keys afterwards must be equal. `PETCD_DIFF_OPERATIONS` sets the
number of generated transactions.
"""

import itertools
import os
import random
import subprocess
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pytest

import petcd
from petcd.base.terminal_text import escaped
from testkit.servers import Server
from tests.support.comparison.etcdctl_runs import (
    COMMAND_TIMEOUT_S,
    StartServer,
    call_etcdctl,
    program,
)
from tests.support.harness.external_tools import etcd_kind

pytestmark = pytest.mark.timeout(600)

TRANSACTIONS = int(os.environ.get("PETCD_DIFF_OPERATIONS", "60"))
# Whitespace for Go's regular expressions, for `strings.TrimSpace`, only for Python, and for nobody.
GAPS = " \t\f\r" + "\v\x85\xa0\u2003\u2028\u3000" + "\x1c\x1f" + "\u200b\ufeff"
KEYS = ("\0", " ", "a", "b", "c", "z", *(f"a{gap}c" for gap in GAPS), *(f"a{gap}" for gap in GAPS))
ESCAPES = (r"\x61", r"\141", "\\x\u0666\u0661", r"\u0x61", r"\0o7", r"\x6_", r"\u3000", r"\t")
NUMBERS = ("1", "0", "+1", "\uff11", "\u0661", "1__0", " 1", "1\n", "\xb2", "")


class Outcome(NamedTuple):
    code: int
    out: bytes
    errors: list[str]
    keys: dict[str, str]


class Side:
    """One etcdctl and its server."""

    def __init__(self, kind: str, server: Server) -> None:
        self.kind = kind
        self.endpoint = f"127.0.0.1:{server.port}"

    def call(self, words: Sequence[str], stdin: str = "") -> tuple[int, bytes, bytes]:
        env = {"ETCDCTL_ENDPOINTS": self.endpoint, "PATH": os.environ["PATH"]}  # for stty
        if self.kind == "petcd":
            return call_etcdctl(words, stdin, env)
        ended = subprocess.run(
            [*program(self.kind), *words],
            input=stdin.encode(),
            capture_output=True,
            env=env,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
        return ended.returncode, ended.stdout, ended.stderr

    def outcome(self, words: Sequence[str], stdin: str = "") -> Outcome:
        with petcd.Client(self.endpoint, timeout=COMMAND_TIMEOUT_S) as client:
            client.delete(prefix="")
            client.transaction(then=[petcd.Put(key, "1") for key in KEYS])
            code, out, err = self.call(words, stdin)
            keys = {pair.key: pair.value for pair in client.range(prefix="")}
        # petcd's etcdctl escapes the control characters in an error.
        errors = [escaped(line) for line in err.decode().split("\n") if line.startswith("Error:")]
        return Outcome(code, out if code == 0 else b"", errors[:1], keys)


@pytest.fixture(scope="module", params=["3.5", "3.7"])
def sides(request: pytest.FixtureRequest, start_server: StartServer) -> tuple[Side, Side]:
    flags = ("--bcrypt-cost=4", "--unsafe-no-fsync")
    theirs, ours = (Side(k, start_server(k, *flags)) for k in (etcd_kind(request.param), "petcd"))
    return theirs, ours


def assert_equal(sides: tuple[Side, Side], words: Sequence[str], stdin: str = "") -> Outcome:
    theirs, ours = (side.outcome(words, stdin) for side in sides)
    assert ours == theirs, f"etcdctl {words!r} with the input {stdin!r}"
    return ours


def transaction(rng: random.Random) -> str:
    def gap(usual: str = " ") -> str:
        return rng.choice(GAPS) if rng.random() < 0.25 else usual

    def word(forms: Sequence[str] = ("%s", "%s", '"%s"', "'%s'")) -> str:
        if rng.random() < 0.1:
            return f'"{rng.choice(ESCAPES)}"'
        return rng.choice(forms) % rng.choice(KEYS[2:])

    target, operand = rng.choice([("val", "1"), ("ver", rng.choice(NUMBERS[:7]))])
    key = word(('"%s"', "`%s`"))
    compare = f'{gap("")}{target}({gap("")}{key}){gap()}{rng.choice("=<>")}{gap()}"{operand}"\n'
    requests = (
        f"del --range {word()}",  # Without --range, etcd 3.7 waits before it deletes a range.
        f"del --range --prefix{gap()}{word()}",
        f"del --range {word()}{gap()}{word()}",
        f"put new{gap('')} {word()}{gap()}{word()}",
        f"get {word()}",
    )
    blocks = [compare * rng.randrange(2)]
    blocks += [f"{gap('')}{rng.choice(requests)}{gap('')}\n" for _ in range(2)]
    # Only petcd's etcdctl skips a byte-order mark at the start.
    return "".join([f"{block}{gap('')}\n" for block in blocks]).lstrip("\ufeff")


def test_each_kind_of_space_in_a_transaction_is_read_as_by_etcd(sides: tuple[Side, Side]) -> None:
    for gap in GAPS:
        stdin = f"\ndel --range a{gap}c\nput new 1{gap}2{gap}\n\n\n"
        assert assert_equal(sides, ["txn"], stdin).code == 0
        assert_equal(sides, ["txn"], f'val("a"){gap}={gap}"1"\n{gap}\ndel --range a{gap}\n\n\n')


def test_generated_transactions_do_the_same(sides: tuple[Side, Side]) -> None:
    seed = int(os.environ.get("PETCD_SEED", "1"))
    print("seed", seed)
    rng = random.Random(seed)
    codes = [assert_equal(sides, ["txn"], transaction(rng)).code for _ in range(TRANSACTIONS)]
    assert codes.count(0) >= TRANSACTIONS // 10


def empty_deletions() -> Iterator[tuple[str, ...]]:
    for flag, key in itertools.product(("--prev-kv", "--prefix", "--from-key"), ("", " ")):
        yield "del", "--range", flag, key
    for key, end in (("", ""), ("", "b"), ("b", ""), ("b", " ")):
        yield "del", "--range", key, end
    yield "del", "--range", "--prefix", "b", ""


def test_empty_arguments_delete_the_same_keys(sides: tuple[Side, Side]) -> None:
    for words in empty_deletions():
        assert_equal(sides, words)
        line = " ".join([word if word.strip() else f'"{word}"' for word in words])
        assert_equal(sides, ["txn"], f"\n{line}\n\n\n")


@pytest.mark.parametrize("command", ["lease revoke", "member remove", "compaction", "get a --rev"])
def test_numbers_have_only_ascii_digits(sides: tuple[Side, Side], command: str) -> None:
    for number in NUMBERS[3:]:
        assert assert_equal(sides, [*command.split(), number]).code != 0


def test_a_locale_does_not_change_the_keys_of_a_transaction(sides: tuple[Side, Side]) -> None:
    locale = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0"}
    for side in sides:
        command = [*program(side.kind), "--endpoints", side.endpoint, "txn"]
        stdin = "\nput caf\xe9 1\n\n\n".encode()
        subprocess.run(command, input=stdin, env=locale, timeout=COMMAND_TIMEOUT_S, check=True)
        assert side.call(["del", "caf\xe9"])[1] == b"1\n"


def test_an_unclosed_quote_in_a_list_is_a_usage_error(sides: tuple[Side, Side]) -> None:
    theirs, ours = (side.call(["version", "--endpoints", '"a']) for side in sides)
    assert ours[0] == theirs[0] != 0


PASSWORDS = (
    ("--interactive=false", "\u3000a\xa0\n", "a"),
    ("--interactive=false", "\x1fa\x1cb\v\r\n", "\x1fa\x1cb"),
    ("--interactive=true", "\u3000a b\xa0\r\n" * 2, "a b"),
    ("--interactive=true", "\x1fa\x85\n" * 2, "\x1fa"),
)


def test_passwords_from_stdin_are_trimmed_alike(sides: tuple[Side, Side]) -> None:
    for side in sides:
        for number, (flag, stdin, _) in enumerate(PASSWORDS):
            code, _, err = side.call(["user", "add", f"u{number}", flag], stdin)
            assert code == 0, (side.kind, stdin, err)
        assert side.call(["user", "add", "root:root"])[0] == 0
        assert side.call(["auth", "enable"])[0] == 0
        try:
            for number, (_, _, password) in enumerate(PASSWORDS):
                login = ["--user", f"u{number}:{password}", "user", "get", f"u{number}"]
                assert side.call(login)[0] == 0, (side.kind, password)
        finally:
            side.call(["--user", "root:root", "auth", "disable"])
