"""`etcdctl make-mirror` where no cluster is needed to see it."""

import os
import subprocess
import sys

import pytest

from petcd.client import methods
from petcd.client.blocking.channel import Channel
from petcd.client.errors import NO_LEADER
from petcd.tools import ToolError
from petcd.tools.mirror import Mirror
from petcd.wire.header import ResponseHeader
from petcd.wire.kv import RangeResponse
from petcd.wire.watch import WatchRequest, WatchResponse


def test_an_idle_watch_resumes_across_leader_losses_and_compactions(serve) -> None:
    """The watch resumes after the revision of the last progress notification."""
    asked: list[int] = []

    def watch(call) -> None:
        def on_message(body: bytes) -> None:
            request = WatchRequest.decode(body).create_request
            asked.append(request.start_revision)
            call.send(WatchResponse(created=True).encode())
            if len(asked) > 1:
                call.send(WatchResponse(canceled=True, cancel_reason="enough").encode())
                return
            if request.progress_notify:
                call.send(WatchResponse(header=ResponseHeader(revision=8)).encode())
            call.finish(14, NO_LEADER)

        call.on_message = on_message

    channel = Channel(endpoints=[serve().stream(methods.WATCH, watch).start().endpoint])
    with pytest.raises(ToolError, match="enough"):
        Mirror(channel, 1, prefix=b"", new_prefix=b"").follow(channel, 3)
    channel.close()
    assert asked == [3, 9]


SHOWING = """
import sys
from types import SimpleNamespace
from petcd.cli.ctl import make_mirror
from petcd.cli.ctl.console import Console
make_mirror.PROGRESS_S = 0
streams = [stream.buffer for stream in (sys.stdin, sys.stdout, sys.stderr)]
mirror = SimpleNamespace(total=1, waiting_for="")
make_mirror._show_progress(SimpleNamespace(console=Console(*streams)), mirror)
"""


def test_a_mirror_exits_silently_when_its_stdout_is_closed() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    ended = subprocess.run(
        [sys.executable, "-c", SHOWING], stdout=writer, stderr=subprocess.PIPE, check=False
    )
    os.close(writer)
    assert (ended.returncode, ended.stderr) == (141, b"")


@pytest.mark.parametrize(("current", "end"), [(4, "went back from revision 9 to 4"), (9, "enough")])
def test_a_mirror_stops_at_a_restored_source_but_not_at_a_lagging_member(
    serve, current: int, end: str
) -> None:
    revisions, waits = [4, 9], []

    def watch(call) -> None:
        def on_message(body: bytes) -> None:
            waits.append(mirror.waiting_for)
            header = ResponseHeader(revision=revisions.pop())
            call.send(WatchResponse(header=header, created=True).encode())
            if revisions:
                call.finish(14, NO_LEADER)
            else:
                call.send(WatchResponse(canceled=True, cancel_reason="enough").encode())

        call.on_message = on_message

    read = RangeResponse(header=ResponseHeader(revision=current)).encode()
    server = serve().stream(methods.WATCH, watch)
    stops = [(1, "grpc: the client connection is closing"), (2, "context canceled")]
    server.unary(
        methods.RANGE, lambda call, body: call.finish(*stops.pop()) if stops else call.reply(read)
    )
    channel = Channel(endpoints=[server.start().endpoint])
    mirror = Mirror(channel, 1, prefix=b"", new_prefix=b"")
    with pytest.raises(ToolError, match=end):
        mirror.follow(channel, 10)
    channel.close()
    assert waits == ["source", "source"] and bool(mirror.waiting_for) == (current == 4)
