"""On a terminal, `get` and `watch` tell the reader of a v2 tutorial about ETCDCTL_API=2."""

import io
from collections.abc import Iterator

import pytest

import petcd
from petcd.cli import etcdctl as program
from petcd.cli.ctl.console import Console
from petcd.client import methods
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import Event, KeyValue, RangeRequest
from petcd.wire.watch import WatchResponse
from tests.support.tools.commands import Ran

FIRST_EVENT = ("--rev=1", "--", "false")  # The failing command ends the watch.


class Terminal(io.BytesIO):
    def isatty(self) -> bool:
        return True


def run(endpoint: str, *words: str, out=Terminal, err=Terminal, **env: str) -> Ran:
    streams = out(), err()
    code = program.run([f"--endpoints={endpoint}", *words], env, Console(Terminal(), *streams))
    return Ran(code, *[stream.getvalue().decode() for stream in streams])


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with petcd.Server() as server, server.client() as client:
        for key in ("/dir/key", "dir/key", "dir", "/empty", "di", "//empty"):
            client.put(key, "")
        yield client.endpoints[0]


@pytest.mark.parametrize(
    ("words", "has_hint"),
    [
        (("get", "/missing"), True),
        (("get", "/dir"), True),
        (("get", "/missing", "--prefix", "--stream"), True),
        (("get", "/empty", "--print-value-only"), False),
        (("get", "/", "--prefix", "--stream"), False),
        (("get", "/missing", "-w", "json"), False),
        (("watch", "dir/key", *FIRST_EVENT), True),
        (("watch", "dir", *FIRST_EVENT), True),
        (("watch", "di", *FIRST_EVENT), False),
        (("watch", "/empty", *FIRST_EVENT), False),
    ],
)
def test_a_hint_adds_one_line_on_a_terminal_and_nothing_elsewhere(
    endpoint, words, has_hint
) -> None:
    piped = run(endpoint, *words, out=io.BytesIO, err=io.BytesIO)
    assert "Hint" not in piped.err
    assert run(endpoint, *words, out=io.BytesIO) == run(endpoint, *words, err=io.BytesIO) == piped
    assert run(endpoint, *words, ETCDCTL_API="3") == piped
    ran = run(endpoint, *words)
    if has_hint:
        hint, _, rest = ran.err.partition("\n")
        assert "ETCDCTL_API=2" in hint
        ran = ran._replace(err=rest)
    assert ran == piped


@pytest.mark.parametrize("lookup", ["fails", "hangs"])
def test_a_watch_continues_silently_if_the_lookup_does_not_succeed(serve, lookup: str) -> None:
    def watch(call) -> None:
        def on_message(body: bytes) -> None:
            header, event = ResponseHeader(revision=2), Event(kv=KeyValue(key=b"a", mod_revision=2))
            call.send(WatchResponse(header=header, created=True).encode())
            call.send(WatchResponse(header=header, events=[event]).encode())

        call.on_message = on_message

    def read(call, body: bytes) -> None:
        if RangeRequest.decode(body).revision:  # The watch itself reads its key.
            call.reply(b"")

    server = serve().stream(methods.WATCH, watch)
    if lookup == "hangs":
        server.unary(methods.RANGE, read)
    words = (server.start().endpoint.text, "--command-timeout=1h", "watch", "a", *FIRST_EVENT)
    ran = run(*words)
    assert ran == run(*words, out=io.BytesIO) and ran.out == "PUT\na\n\n"
