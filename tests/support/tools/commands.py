"""Commands in this process, with their streams in memory."""

import io
from collections.abc import Mapping
from types import ModuleType
from typing import NamedTuple

from petcd.cli.ctl.console import Console


class Ran(NamedTuple):
    code: int
    out: str
    err: str


def run(
    program: ModuleType, *words: object, stdin: bytes = b"", env: Mapping[str, str] | None = None
) -> Ran:
    """`program` is the module of a command."""
    out, err = io.BytesIO(), io.BytesIO()
    console = Console(io.BytesIO(stdin), out, err)
    code = program.run([str(word) for word in words], env or {}, console)
    texts = [stream.getvalue().decode(errors="surrogateescape") for stream in (out, err)]
    return Ran(code, *texts)
