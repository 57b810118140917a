"""Translation of keys into and out of a namespace."""

import pytest

from petcd.client.codecs import TEXT
from petcd.client.errors import InvalidArgument
from petcd.client.requests.view import View

PLAIN = View(TEXT)
INSIDE = View(TEXT, "app/")


@pytest.mark.parametrize(
    ("named", "plain", "inside"),
    [
        ({"key": "a"}, (b"a", b""), (b"app/a", b"")),
        ({"key": b"\xff"}, (b"\xff", b""), (b"app/\xff", b"")),
        ({"prefix": "a"}, (b"a", b"b"), (b"app/a", b"app/b")),
        ({"prefix": b"\xff"}, (b"\xff", b"\0"), (b"app/\xff", b"app0")),
        ({"prefix": ""}, (b"\0", b"\0"), (b"app/", b"app0")),
        ({"start": "a"}, (b"a", b"\0"), (b"app/a", b"app0")),
        ({"start": "a", "end": "c"}, (b"a", b"c"), (b"app/a", b"app/c")),
        ({"end": "c"}, (b"\0", b"c"), (b"app/", b"app/c")),
    ],
    ids=str,
)
def test_every_key_selector_stays_inside_the_namespace(named, plain, inside) -> None:
    assert PLAIN.keys(**named) == plain
    assert INSIDE.keys(**named) == inside


@pytest.mark.parametrize(
    "named",
    [{}, {"key": "a", "prefix": "a"}, {"prefix": "a", "end": "b"}, {"key": "a", "start": "a"}],
    ids=str,
)
def test_exactly_one_key_selector_is_required(named) -> None:
    with pytest.raises(TypeError, match="exactly one of"):
        PLAIN.keys(**named)


@pytest.mark.parametrize("view", [PLAIN, INSIDE])
@pytest.mark.parametrize("named", [{"key": ""}, {"start": "a", "end": ""}, {"end": b"\0"}], ids=str)
def test_keys_with_a_special_meaning_to_the_server_are_rejected(view, named) -> None:
    """An empty key would address the namespace itself, and a NUL range end is unbounded."""
    with pytest.raises(InvalidArgument):
        view.keys(**named)


def test_keys_come_back_without_the_namespace() -> None:
    kv = INSIDE.kv((b"app/\xffa", 3, 5, 2, b"v", 7))
    assert (kv.raw_key, kv.key, kv.value) == (b"\xffa", "\udcffa", "v")
    assert (kv.create_revision, kv.revision, kv.version, kv.lease) == (3, 5, 2, 7)
