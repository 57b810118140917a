"""A request's head says what was asked for, whatever the call before it had."""

from itertools import product

from petcd.transport.http2.client_headers import ClientHeaders


def new_heads() -> ClientHeaders:
    return ClientHeaders(authority=b"a:1", scheme=b"http", user_agent=b"test")


def test_a_head_does_not_depend_on_the_one_before() -> None:
    calls = list(product((b"/a/One", b"/a/Two"), ((), ((b"token", b"1"),)), (None, 0.0, 1.0, 5.0)))
    for first, second in product(calls, calls):
        heads = new_heads()
        heads.block(*first)
        assert heads.block(*second) == new_heads().block(*second), (first, second)


def test_metadata_that_is_changed_in_place_is_read_again() -> None:
    heads, metadata = new_heads(), [(b"token", b"1")]
    before = heads.block(b"/a/One", metadata, None)
    metadata[0] = (b"token", b"2")
    assert heads.block(b"/a/One", metadata, None) != before
