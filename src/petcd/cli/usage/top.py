"""`petcd top`: shows which clients, users and prefixes load the cluster."""

import itertools
import os
import textwrap
import time
from typing import Final

lazy from rich.cells import set_cell_size

from petcd.api.usage.tally import LIMIT_MAX, Tally
from petcd.api.usage.traffic import DEPTH_DEFAULT, load_of
from petcd.base.go_text.units import SECOND, format_size
from petcd.cli.ctl.exits import ERROR, CommandError
from petcd.cli.ctl.output.bar import STDOUT, terminal_columns
from petcd.cli.ctl.session import Session
from petcd.cli.framework.commands import Command, UsageError
from petcd.cli.framework.flags import DURATION, UINT, Flag
from petcd.cli.usage.options import options_of, shared_flags
from petcd.cli.usage.output import json_line, name_cell, per_second, table
from petcd.client import methods
from petcd.client.errors import ClientError, DeadlineExceeded, Unimplemented
from petcd.wire.ranges import FROM_KEY, prefix_end
from petcd.wire.usage import TOP as TOP_PATH
from petcd.wire.usage import Stored, TopRequest, TopResponse, Traffic, UsageRequest
from petcd.wire.watch import WatchCreateRequest, WatchRequest, WatchResponse

INTERVAL_S_MIN: Final = 0.1
_CLEAR_SCREEN: Final = b"\x1b[H\x1b[2J"
_RATES: Final = ("REQUESTS/S", "WRITES/S", "IN/S", "OUT/S")
_MISSING: Final = {
    "unreachable": "did not respond",
    "unsupported": "runs etcd or an older petcd",
    "off": "runs with --request-accounting=false",
}


def run(session: Session) -> None:
    """Run the command."""
    options, flags, console = options_of(session), session.flags, session.console
    interval_s = flags.seconds("interval")
    if interval_s < INTERVAL_S_MIN:
        raise UsageError("--interval must be at least 100ms")
    is_live = bool(terminal_columns(STDOUT)) and not options.is_json
    count = flags.integer("count") if "count" in flags.given else int(not is_live)
    request = TopRequest(
        prefix=options.prefix, separator=options.separator, depth=options.depth, limit=options.limit
    )
    for number in itertools.count(1):
        failure = ""
        try:
            found = _measure(session, request, interval_s)
            measured_s = time.monotonic()
        except (ClientError, CommandError) as error:
            if number in (1, count) or (count and not is_live):
                raise
            failure = f"No report for {time.monotonic() - measured_s:.0f}s, retrying: {error}"
        if is_live and count != 1:
            lines = frame(found, options.limit, os.get_terminal_size(STDOUT), failure)
            console.write(_CLEAR_SCREEN)
            console.line("\n".join(lines))
        elif failure:
            session.warn(failure)
        elif options.is_json:
            console.line(json_line(found, notes_of(found), is_estimate=found.is_sampled))
        else:
            lines = report(found, options.limit, terminal_columns(STDOUT))
            console.line("\n".join(([""] if number > 1 else []) + lines))
        console.flush()
        if number == count:
            return
        if failure or not found.is_writes_only:
            time.sleep(interval_s)


def _measure(session: Session, request: TopRequest, interval_s: float) -> TopResponse:
    try:
        return session.call(TOP_PATH, request, TopResponse, repeatable=True)
    except Unimplemented:
        return watch_writes(session, request, interval_s)


def notes_of(found: TopResponse) -> list[str]:
    """Return a sentence for each reason why the figures are incomplete or approximate."""
    notes = (
        (
            found.is_writes_only,
            "This server is etcd or an older petcd, whose API reveals only changed keys. Reads, "
            "clients, users, slow requests and lagging watchers are missing.",
        ),
        (found.is_restricted, "Only this user's own requests and watches are shown."),
        (found.is_sampled, "The figures are estimated from a sample of the requests."),
        (found.is_truncated, "Only the busiest rows are shown."),
    )
    return [text for applies, text in notes if applies] + [
        f"Member {name_cell(one.name, f'{one.ID:x}')} {_MISSING.get(one.missing, 'did not report')}"
        ", so its requests are missing."
        for one in found.members
        if one.missing
    ]


def frame(found: TopResponse, limit: int, size: os.terminal_size, failure: str = "") -> list[str]:
    """Return one screen of the live view: `failure`, and as many rows per table as fit."""
    columns = size.columns or 80
    lines_max = (size.lines or 24) - 1  # The cursor needs the last line.
    above = textwrap.wrap(failure, columns)
    while len(lines := above + report(found, limit, columns)) > lines_max and limit > 1:
        found.is_truncated = True
        limit = max(1, min(limit - 1, limit * lines_max // len(lines) + 1))
    if len(lines) > lines_max:
        lines = [line for line in lines if line]
    return [set_cell_size(line, columns).rstrip() for line in lines[:lines_max]]


def report(found: TopResponse, limit: int, columns: int = 0) -> list[str]:
    """Return the table format, with up to `limit` rows per table, in `columns` (0: any width)."""

    def rates(row: Traffic) -> list[str]:
        sizes = (row.received_bytes, row.sent_bytes)
        counts = [per_second(count, found.window_ms) for count in (row.requests, row.writes)]
        return counts + [format_size(1000 * size // max(found.window_ms, 1)) for size in sizes]

    def listed(titles: dict[str, str], rows: list[Traffic]) -> list[str]:
        cells = [
            [*[name_cell(getattr(row, field)) for field in titles], *rates(row)]
            for row in rows[:limit]
        ]
        return table((*titles.values(), *_RATES), cells, len(titles), columns=columns)

    requests, writes, received, sent = rates(found.total or Traffic())
    totals = f"{requests} requests/s, {writes} writes/s, {received}/s in, {sent}/s out"
    if found.is_writes_only:
        totals = f"{writes} changed keys/s, {received}/s"
    lines = [f"Last {found.window_ms / 1000:g}s: {totals}"]
    lines += [f"Note: {note}" for note in notes_of(found)]
    if columns:
        lines = [part for line in lines for part in textwrap.wrap(line, columns)]
    busiest = {"user": "USER", "method": "METHOD", "prefix": "PREFIX"}
    lines += listed({"client": "CONNECTION", **busiest}, found.connections)
    lines += listed({"client": "CLIENT", **busiest}, found.clients)
    if any(row.user for row in found.users):
        lines += listed({"user": "USER", "client": "CLIENT"}, found.users)
    if found.is_writes_only:
        rows = [[name_cell(row.prefix), *rates(row)[1:3]] for row in found.prefixes[:limit]]
        return lines + table(("PREFIX", "WRITES/S", "IN/S"), rows, columns=columns)
    lines += listed({"prefix": "PREFIX", "client": "CLIENT", "user": "USER"}, found.prefixes)
    return lines + _problems(found, limit, columns)


def _cells(*names: str | bytes) -> list[str]:
    return [name_cell(name) for name in names]


def _problems(found: TopResponse, limit: int, columns: int) -> list[str]:
    slow = [
        [
            *_cells(each.method, each.key, each.client, each.user, each.member),
            f"{each.took_ms:,} ms",
            f"{each.age_ms // 1000}s ago",
        ]
        for each in found.slow_requests[:limit]
    ]
    lagging = [
        [
            *_cells(each.client, each.key, each.user, each.member),
            f"{each.revisions_behind:,}",
            format_size(each.unsent_bytes),
        ]
        for each in found.lagging_watchers[:limit]
    ]
    slow_header = ("SLOW REQUEST", "KEY", "CONNECTION", "USER", "MEMBER", "TOOK", "ENDED")
    lagging_header = ("LAGGING WATCHER", "KEY", "USER", "MEMBER", "REVISIONS BEHIND", "UNSENT")
    lines = table(slow_header, slow, 5, columns=columns)
    return lines + table(lagging_header, lagging, 4, columns=columns)


TOP = Command(
    "top [prefix]",
    run,
    """
Shows the busiest clients, users and prefixes of all members, slow requests and lagging watchers.

The rates cover the last five seconds. On a terminal, the view refreshes until you press Ctrl-C.
Against etcd, the command can show only the writes by prefix.""",
    (
        ("% top", "show a live view"),
        ("% top /registry/pods/", "show only the requests for keys under a prefix"),
        ("% top -w json --count 0", "print one line of JSON per interval"),
    ),
    (
        *shared_flags(depth=DEPTH_DEFAULT),
        Flag(
            "count",
            UINT,
            0,
            "number of reports (0: unlimited); 1 unless live on a terminal",
            guard=None,
        ),
        Flag("interval", DURATION, 2 * SECOND, "time between two reports", guard=None),
    ),
)


# -- counting with a watch -------------------------------------------------------------------------
# Counts changed keys with a watch: the fallback of `petcd top` for etcd and older petcd members.
#
# The v3 API reveals neither reads nor clients, so only writes by prefix can be shown.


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
    wanted = WatchCreateRequest(key=prefix or FROM_KEY, range_end=prefix_end(prefix))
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
