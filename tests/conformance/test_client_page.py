"""The Python examples of the documentation print the output that their comments show."""

import contextlib
import io
import re
from collections.abc import Iterator

import pytest

import petcd
from tests.support.comparison.peers import start
from tests.support.docs.examples import programs

PROGRAMS = [
    *programs("../README.md"),
    *programs("getting-started/quickstart.md"),
    *programs("python/client.md"),
    *programs("python/recipes.md"),
    *programs("python/etcd3.md"),
]
PRINTED = re.compile(r"print\(.*\)  # (.*)$", re.MULTILINE)


@pytest.fixture(scope="module", params=["petcd", "etcd"])
def endpoint(request) -> Iterator[str]:
    with contextlib.closing(start(request.param)) as peer:
        yield f"127.0.0.1:{peer.server.port}"


def run(program: str, endpoint: str) -> str:
    """What it prints when `localhost:2379` is this server."""
    program = re.sub(r"(localhost|127\.0\.0\.1):2379", endpoint, program)
    program = re.sub(r"((?:Async)?Client)\(\)", rf'\1("{endpoint}")', program)
    program = program.replace("etcd3.client()", f'etcd3.client(endpoints=["{endpoint}"])')
    printed = io.StringIO()
    with contextlib.redirect_stdout(printed):
        exec(compile(program, "page", "exec"), {"__name__": "__main__"})
    return printed.getvalue()


def test_the_pages_have_programs_for_both_clients() -> None:
    assert len(PROGRAMS) >= 10
    assert any("AsyncClient" in program for program in PROGRAMS)


@pytest.mark.real_etcd
@pytest.mark.parametrize("number", range(len(PROGRAMS)))
def test_a_program_prints_what_the_page_says(number: int, endpoint: str) -> None:
    program = PROGRAMS[number]
    with petcd.Client(endpoint, timeout=20) as client:
        client.delete(prefix="")
    expected = [line for lines in PRINTED.findall(program) for line in lines.split(", then ")]
    assert run(program, endpoint).splitlines() == expected, program
