"""Counts changed keys with a watch: the fallback of `petcd top` for etcd and older petcd members.

The v3 API reveals neither reads nor clients, so only writes by prefix can be shown.
"""

from __future__ import annotations

import time

from petcd.api.usage.tally import LIMIT_MAX, Tally
from petcd.api.usage.traffic import load_of
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.session import Session
from petcd.client import methods
from petcd.client.errors import ClientError, DeadlineExceeded
from petcd.wire.ranges import FROM_KEY, prefix_end
from petcd.wire.usage import Stored, TopRequest, TopResponse, Traffic, UsageRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse


def watch_writes(session: Session, request: TopRequest, duration_s: float) -> TopResponse:
    """Watch the request's prefix for `duration_s`. Raises CommandError or ClientError."""
    try:
        return _watch_writes(session, request, duration_s)
    except ClientError as error:
        session.add_endpoint(error, "watch", session.channel)
        raise


def _watch_writes(session: Session, request: TopRequest, duration_s: float) -> TopResponse:
    prefix = request.prefix
    tally = Tally(UsageRequest(prefix=prefix, separator=request.separator, depth=request.depth))
    wanted = WatchCreateRequest(key=prefix or FROM_KEY, range_end=prefix_end(prefix), fragment=True)
    stream = session.channel.stream(methods.WATCH, until=time.monotonic() + session.timeout_s)
    try:
        stream.send(WatchRequest(create_request=wanted).encode())
        _count(stream.receive(session.timeout_s), tally)
        until_s = time.monotonic() + duration_s
        try:
            while (left_s := until_s - time.monotonic()) > 0:
                _count(stream.receive(left_s), tally)
        except DeadlineExceeded:
            pass
    finally:
        stream.cancel()
    found = tally.response(LIMIT_MAX, 1.0)
    rows = sorted(map(_traffic, found.prefixes), key=load_of, reverse=True)
    return TopResponse(
        window_ms=round(1000 * duration_s),
        total=_traffic(found.total or Stored()),
        prefixes=rows[: request.limit],
        is_truncated=len(rows) > request.limit or bool(found.other and found.other.writes),
        is_writes_only=True,
    )


def _count(message: bytes | None, tally: Tally) -> None:
    if message is None:
        raise CommandError(ERROR, "the server closed the watch")
    response = WatchResponse.decode(message)
    if response.canceled:
        raise CommandError(
            ERROR,
            f"cannot watch the keys: {response.cancel_reason or 'the server cancelled the watch'}; "
            "this server reports writes only through a watch: pass a prefix that the user may read",
        )
    for event in response.events:
        if event.kv is not None:
            tally.add(event.kv.key, len(event.kv.key) + len(event.kv.value), True, True)


def _traffic(stored: Stored) -> Traffic:
    count, size_bytes = stored.writes, stored.written_bytes
    return Traffic(prefix=stored.name, requests=count, writes=count, received_bytes=size_bytes)
