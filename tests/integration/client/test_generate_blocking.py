"""Checks the generator of the blocking client, and that its committed output is up to date."""

from pathlib import Path

import pytest

from devtools.generators.blocking import (
    HANDWRITTEN,
    HEADER,
    SOURCE,
    TARGET,
    convertible_modules,
    generate,
    to_blocking,
    update,
)


def test_the_blocking_client_is_up_to_date() -> None:
    expected = generate()
    actual = {name: path.read_text() for name, path in convertible_modules(TARGET).items()}
    stale = sorted(name for name in {*expected, *actual} if expected.get(name) != actual.get(name))
    assert not stale, f"{', '.join(stale)}: run ./dev exec python -m devtools.generators.blocking"


def test_an_update_deletes_obsolete_modules_and_keeps_handwritten_ones(tmp_path: Path) -> None:
    (tmp_path / "obsolete.py").write_text("")
    (tmp_path / "pool.py").write_text("handwritten")
    update(tmp_path)
    assert convertible_modules(tmp_path).keys() == convertible_modules(SOURCE).keys()
    assert (tmp_path / "pool.py").read_text() == "handwritten"
    header = "# Generated from petcd/client/aio/recipes/lock.py. Do not edit.\n"
    assert (tmp_path / "recipes" / "lock.py").read_text().startswith(header)


def test_both_packages_have_the_handwritten_modules() -> None:
    for package in (SOURCE, TARGET):
        assert {path.name for path in package.glob("*.py")} >= HANDWRITTEN


@pytest.mark.parametrize(
    ("source", "blocking"),
    [
        ("async def f() -> None:\n    await g(1)", "def f() -> None:\n    g(1)"),
        ("async with a, b:\n    return await (x)", "with a, b:\n    return (x)"),
        ("[x async for x in y]", "[x for x in y]"),
        ("def __aiter__(self) -> AsyncIterator[int]:", "def __iter__(self) -> Iterator[int]:"),
        ("Callable[[int], Awaitable[dict[str, int]]]", "Callable[[int], dict[str, int]]"),
        ("from petcd.client.aio.io import Io", "from petcd.client.blocking.io import Io"),
        ("'''with `await client.get(key)`'''", "'''with `client.get(key)`'''"),
    ],
)
def test_async_words_become_blocking_ones(source: str, blocking: str) -> None:
    assert to_blocking("x.py", source) == HEADER.format(name="x.py") + blocking
