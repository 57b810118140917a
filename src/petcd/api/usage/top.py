"""petcd.Usage/Top: the recent requests of all members, by client, user, prefix and method.

The member that receives the call asks the other members for their reports on their peer ports. A
user without the root role sees only that user's own requests and watches. Each member applies that
filter before it ranks anything, so the result does not depend on the requests of other users.
"""

import time
from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final

from petcd.api.service_host import Host
from petcd.api.usage.requests import REQUEST_BYTES_MAX, Handler
from petcd.api.usage.tally import LIMIT_DEFAULT, LIMIT_MAX, NAME_BYTES_MAX, bounded
from petcd.api.usage.traffic import merge_steps, slow_requests, traffic_steps
from petcd.api.v3.header import header_message
from petcd.api.v3.unary import unary_handler
from petcd.base import steps
from petcd.base.scheduler import Wakeup
from petcd.core.auth import Identity
from petcd.core.mvcc.watch.hub import WatchHub
from petcd.core.mvcc.watch.stream import WatchStream
from petcd.transport.call_meter import Sampler
from petcd.wire.codec import DecodeError
from petcd.wire.usage import LaggingWatcher, MemberTraffic, TopRequest, TopResponse

TOP_PATH: Final = "/petcd/top"
# A member's request also contains a user name.
_PEER_REQUEST_BYTES_MAX: Final = 16 * REQUEST_BYTES_MAX

Respond = Callable[[int, bytes], None]
# Sends a request to `TOP_PATH` of the member with the given ID. The callback receives the HTTP
# status, which is 0 if no response arrived, and the body.
Ask = Callable[[int, bytes, Respond], None]


class Top:
    """Serves the Top method. `sampler` is None if request accounting is disabled."""

    def __init__(
        self,
        *,
        host: Host,
        sampler: Sampler | None,
        hub: WatchHub,
        streams: dict[WatchStream, Any],
        ask: Ask,
    ) -> None:
        self._host = host
        self._sampler = sampler
        self._hub = hub
        self._streams = streams
        self._ask = ask
        self.handler = unary_handler(
            host.tasks, bytes, Handler(host, TopRequest, self._steps).serve
        )

    def serve_peer(self, body: bytes, respond: Respond) -> None:
        """Respond to another member with this member's report."""
        try:
            request = TopRequest.decode(body) if len(body) <= _PEER_REQUEST_BYTES_MAX else None
        except DecodeError:
            request = None
        if request is None:
            respond(400, b"error unmarshalling request\n")
            return

        def done(_: None, outcome: TopResponse | Exception) -> None:
            if isinstance(outcome, TopResponse):
                respond(200, outcome.encode())
            else:
                respond(500, f"{outcome}\n".encode())

        self._host.scheduler.run(self._own_steps(request), done, None, name="top")

    def _own_steps(self, request: TopRequest) -> Generator[None, None, TopResponse]:
        """Return this member's report. Its `members` has one entry, without ID and name."""
        sampler, now_s = self._sampler, time.monotonic()
        if sampler is None:
            report = TopResponse(members=[MemberTraffic(missing="off")])
        else:
            slow = slow_requests(sampler.slow, request, now_s)
            report = yield from traffic_steps(sampler.samples, request, now_s)
            assert report.total is not None
            report.slow_requests = slow
            report.members = [MemberTraffic(requests=report.total.requests)]
        lagging = yield from lagging_steps(self._hub, self._streams, request.only_user)
        report.lagging_watchers = lagging
        return report

    def _steps(
        self, request: TopRequest, who: Identity | None
    ) -> Generator[Wakeup | None, None, TopResponse]:
        host = self._host
        request.only_user = "" if who is None else who.user
        members = sorted(host.member.membership.members(), key=lambda one: (one.name, one.id))
        others = [one.id for one in members if one.id != host.member.id]
        responses: dict[int, tuple[int, bytes]] = {}
        wakeup = Wakeup()

        def received(member_id: int, status: int, body: bytes) -> None:
            responses[member_id] = (status, body)
            wakeup.set()

        for member_id in others:
            self._ask(member_id, request.encode(), partial(received, member_id))
        own = yield from self._own_steps(request)
        while len(responses) < len(others):
            yield wakeup
        reports = []
        for one in members:
            report = own if one.id == host.member.id else _report_of(*responses[one.id])
            report.members[0].ID, report.members[0].name = one.id, one.name
            rows: list[Any] = [*report.slow_requests, *report.lagging_watchers]
            for row in rows:
                row.member = one.name
            reports.append(report)
            yield None
        response = yield from merge_steps(reports, bounded(request.limit, LIMIT_DEFAULT, LIMIT_MAX))
        response.header = header_message(host, host.member.store.revision)
        response.members = [report.members[0] for report in reports]
        response.is_restricted = who is not None
        return response


def _report_of(status: int, body: bytes) -> TopResponse:
    """Decode another member's response, or return an empty report that says why it is missing."""
    try:
        report = TopResponse.decode(body) if status == 200 else TopResponse()
    except DecodeError:
        report = TopResponse()
    if not report.members:
        report.members = [MemberTraffic(missing="unsupported" if status == 404 else "unreachable")]
    return report


# -- lagging watchers ------------------------------------------------------------------------------
# Finds the v3 watch streams whose clients have not received all events.
#
# A stream lags if one of its watches is reading events from the store's history, or if many bytes
# are waiting for the client. v2 watches are not listed: a member closes a v2 stream that lags.

# A client that keeps up has fewer unsent bytes than this most of the time.
UNSENT_BYTES_MIN: Final = 256 * 1024


def lagging_steps(
    hub: WatchHub, streams: dict[WatchStream, Any], only_user: str
) -> Generator[None, None, list[LaggingWatcher]]:
    """Return the streams that lag most. `streams` maps each stream to its call."""
    found: list[LaggingWatcher] = []
    count = 0
    for stream in list(streams):
        call = streams.get(stream)
        who = None if call is None else call.identity or call.context
        user = "" if who is None else who.user
        behind, key = -1, b""
        is_shown = call is not None and only_user in ("", user)
        for watcher in (*(stream.watchers() if is_shown else ()), None):
            if watcher is not None and not watcher.ended:
                group = watcher.group
                position = watcher.next_revision if group is None else group.position
                lag = 0 if hub.in_sync(watcher) else max(0, hub.notified_revision + 1 - position)
                if lag > behind:
                    behind, key = lag, watcher.key[:NAME_BYTES_MAX]
            count += 1
            if count % steps.STEP_KEYS == 0:
                yield
        if call is not None and is_shown and (behind > 0 or call.queued_bytes >= UNSENT_BYTES_MIN):
            row = LaggingWatcher(client=call.peer, user=user, key=key)
            row.revisions_behind, row.unsent_bytes = max(behind, 0), call.queued_bytes
            found.append(row)
            if len(found) > 2 * LIMIT_MAX:
                found = _worst(found)
    return _worst(found)


def _worst(rows: list[LaggingWatcher]) -> list[LaggingWatcher]:
    """Return one row more than any response shows, so that the response is marked as truncated."""
    rows.sort(key=lambda each: (-each.revisions_behind, -each.unsent_bytes))
    return rows[: LIMIT_MAX + 1]
