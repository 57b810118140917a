"""etcdctl in this process, with its streams in memory."""

from collections.abc import Callable

import pytest

from petcd.cli import etcdctl as program
from tests.support.tools.commands import Ran, run


@pytest.fixture
def etcdctl() -> Callable[..., Ran]:
    """`etcdctl("get", "a", stdin=b"", HEX="true")`: keyword arguments are ETCDCTL_ variables."""

    def call(*words: str, stdin: bytes = b"", **variables: str) -> Ran:
        env = {f"ETCDCTL_{name}": value for name, value in variables.items()}
        return run(program, *words, stdin=stdin, env=env)

    return call
