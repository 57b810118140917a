"""Serves /v2/stats/self, /v2/stats/leader and /v2/stats/store."""

import json
from collections.abc import Callable, Sequence
from typing import Protocol

from petcd.api.service_host import Host
from petcd.api.v2.go_json import time_text
from petcd.api.v2.responses import JSON
from petcd.base.go_text.units import format_duration
from petcd.core.cluster import format_id
from petcd.transport.http import Header, HttpResponder

PREFIX = "/v2/stats/"


class AppendStats(Protocol):
    """Statistics on this member's Raft append messages, in etcd's JSON format."""

    def append_numbers(self) -> dict[str, object]:
        """Return the append counters for /v2/stats/self."""

    def follower_numbers(self) -> dict[str, object]:
        """Return the statistics of each follower for /v2/stats/leader, keyed by member ID."""


class StatsHandler:
    """Handles requests under /v2/stats/.

    The start time that the statistics report for the member is the time when this handler was
    created.
    """

    def __init__(
        self, host: Host, clock_ns: Callable[[], int], appends: AppendStats | None = None
    ) -> None:
        self._member = host.member
        self._appends = appends
        self._clock_ns = clock_ns
        self._start_ns = clock_ns()
        self._leader_seen = (0, self._start_ns)  # (leader ID, time first seen)

    def handle(self, name: str, respond: HttpResponder, more: Sequence[Header]) -> None:
        """Handle a request for /v2/stats/`name`."""
        make = {"self": self._self, "leader": self._leader, "store": self._store}[name]
        if name == "leader" and not self._member.is_leader:
            respond.send(403, [JSON, *more], b'{"message":"not current leader"}')
        else:
            body = json.dumps(make(), separators=(",", ":")).encode()
            respond.send(200, [JSON, *more], body)

    def _self(self) -> dict[str, object]:
        member = self._member
        now_ns = self._clock_ns()
        leader_id = member.leader_id
        if self._leader_seen[0] != leader_id:
            first = self._leader_seen[0] == 0
            self._leader_seen = (leader_id, self._start_ns if first else now_ns)
        local = member.membership.local
        since_ns = self._leader_seen[1]
        return {
            "name": local.name if local is not None else "",
            "id": format_id(member.id),
            "state": member.state_name,
            "startTime": time_text(self._start_ns),
            "leaderInfo": {
                "leader": format_id(leader_id),
                "uptime": format_duration(max(now_ns - since_ns, 0)),
                "startTime": time_text(since_ns),
            },
            **self._append_numbers(),
        }

    def _append_numbers(self) -> dict[str, object]:
        if self._appends is None:
            return {"recvAppendRequestCnt": 0, "sendAppendRequestCnt": 0}
        return self._appends.append_numbers()

    def _leader(self) -> dict[str, object]:
        followers = {} if self._appends is None else self._appends.follower_numbers()
        return {"leader": format_id(self._member.id), "followers": followers}

    def _store(self) -> dict[str, int]:
        return self._member.applier.v2.stats.numbers()
