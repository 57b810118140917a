"""Fetches `GET /petcd/state` from other members, for `server.start.survey`.

etcd responds with 404, and only once it serves clients. Its response therefore proves
that a cluster exists, but says nothing about the requester's identity.
"""

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Any
from urllib.parse import urlsplit

from petcd.api.http import STATE_PATH
from petcd.base.data_faults import Fault
from petcd.core.cluster.ids import parse_id
from petcd.core.cluster.startup import Candidate, Report, Silence, Standing
from petcd.server.config.flag_texts import ConfigError
from petcd.server.config.flag_values import is_secure
from petcd.server.config.settings import JoinConfig
from petcd.server.observability.log import LogLines, reason
from petcd.server.observability.member_state import MemberState, Phase
from petcd.transport.http1.client import HttpClient
from petcd.transport.http1.response import ExchangeFailed
from petcd.transport.tls.contexts import ClientTls, TlsError

RETRY_S = 0.25
# How often an unchanged reason for waiting is logged again.
REPORT_S = 5.0


@asynccontextmanager
async def join_client(join: JoinConfig) -> AsyncIterator[HttpClient]:
    """Open an HTTP client for the --join URLs. Raises ConfigError."""
    try:
        has_tls = any(map(is_secure, join.urls))
        tls = ClientTls(join.tls, lambda why: None, verify=join.verify) if has_tls else None
    except TlsError as error:
        raise ConfigError(f"--join: {error}") from None
    client = HttpClient(None, tls)
    try:
        yield client
    finally:
        await client.close()


async def fetch_reports(
    client: HttpClient, urls: Sequence[str], timeout_s: float, query: str = ""
) -> dict[str, Report | Silence]:
    """Query all `urls` concurrently, and return the response of each."""
    target = f"{STATE_PATH}?{query}" if query else STATE_PATH
    found = await asyncio.gather(*(_fetch(client, url, target, timeout_s) for url in urls))
    return dict(zip(urls, found, strict=True))


async def _fetch(client: HttpClient, url: str, target: str, timeout_s: float) -> Report | Silence:
    try:
        response = await client.fetch(url, "GET", target, timeout_s=timeout_s)
    except ConnectionRefusedError:
        return Silence("connection refused", is_absent=True)
    except socket.gaierror as error:
        # Docker and Kubernetes forward the name of a missing container to upstream DNS servers,
        # which often fail. For any other name, a DNS failure says nothing about the host.
        host = urlsplit(url).hostname or ""
        is_container = "." not in host or "svc" in host.split(".")
        is_outage = error.errno in (socket.EAI_AGAIN, socket.EAI_FAIL)
        return Silence(reason(error), is_absent=is_container or not is_outage)
    except (ExchangeFailed, OSError) as error:
        return Silence(reason(error), isinstance(error, FileNotFoundError))
    if response.status == 404:
        return Report(is_ready=True)
    if response.status != 200:
        text = response.body[:200].decode(errors="replace").strip()
        return Silence(f"HTTP status {response.status}: {text}")
    try:
        return _report(json.loads(response.body))
    except ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError:
        return Silence("the response is not a member's state")


def _report(body: Any) -> Report:
    is_provisional = body.get("provisional")
    return Report(
        is_empty=body["empty"] is True,
        is_ready=body["state"] == Phase.READY,
        has_leader=body.get("has_leader") is True,
        cluster_id=parse_id(body.get("cluster_id", "0")),
        # A process that is still checking its identity does not hold its stored ID.
        member_id=parse_id(body["member_id"]) if body.get("raft_running") else 0,
        candidate=read_candidates([body["candidate"]])[0] if "candidate" in body else None,
        sees=tuple(map(str, body.get("sees", ()))),
        initial=read_candidates(body.get("initial", ())),
        standing=Standing(body.get("standing", Standing.UNKNOWN)),
        lists_urls=body.get("lists_urls") is True,
        acknowledged=int(body.get("acknowledged", 0)),
        last_term=int(body.get("last_term", 0)),
        is_provisional=None if is_provisional is None else bool(is_provisional),
        last_write=tuple(map(int, body.get("last_write", ()))),
        has_writes=body.get("has_writes") is not False,
        process_id=str(body.get("process_id", "")),
        voters=frozenset(parse_id(str(each)) for each in body.get("voters", ())),
        timeline_id=parse_id(str(body.get("timeline_id", 0))),
        replaces=frozenset(parse_id(str(each)) for each in body.get("replaces", ())),
        survivor_id=parse_id(str(body.get("survivor_id", 0))),
    )


def read_candidates(rows: Iterable[Any]) -> tuple[Candidate, ...]:
    """Convert decoded JSON to candidates. Raises ValueError and TypeError."""
    return tuple(
        Candidate(str(name), tuple(map(str, urls)), str(nonce), rest == [True])
        for name, urls, nonce, *rest in rows
    )


class Waiting:
    """Pauses between two rounds of reports, and publishes the reason in the state and the log."""

    def __init__(self, state: MemberState, phase: Phase, log: LogLines, message: str) -> None:
        self._state, self._phase, self._log, self._message = state, phase, log, message
        self._reported = ("", 0.0)

    async def pause(self, why: str, fault: Fault = Fault.OTHER) -> None:
        """Wait for `RETRY_S`."""
        self._state.enter(self._phase, why, fault)
        now_s = asyncio.get_running_loop().time()
        if why != self._reported[0] or now_s - self._reported[1] >= REPORT_S:
            self._reported = (why, now_s)
            self._log.info(self._message, reason=why)
        await asyncio.sleep(RETRY_S)
