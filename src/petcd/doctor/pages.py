"""Reads a member's facts from the HTTP pages on its client URL, which need no login.

    /petcd/state  all facts, also while the member starts
    /readyz       the health check; etcd ignores the parameter `write`

The facts of etcd come from these pages instead:

    /version      the etcd version, and the petcd version
    /metrics      the status, latencies and connections
    /debug/vars   etcd's command line, which is the only place where etcd reveals its timers

etcd has no metrics for recent latencies, so its histograms are used, which cover the time since the
member started.
"""

import asyncio
import base64
import json
import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from math import isfinite
from typing import Any, NamedTuple
from urllib.parse import urlencode

from petcd.client.endpoint import AddressError, Endpoint, split_host_port
from petcd.client.tls import ClientTls
from petcd.doctor.survey import Probe
from petcd.wire.codec import DecodeError
from petcd.wire.doctor import (
    CertificateExpiry,
    ConnectedPeers,
    MemberFacts,
    RoundTrip,
    StateFacts,
)
from petcd.wire.header import ResponseHeader
from petcd.wire.maintenance import StatusResponse

READYZ = "/readyz?verbose&write&exclude=non_learner"
PAGE_BYTES_MAX = 16 << 20
HEARTBEAT_MS_DEFAULT = 100
ELECTION_MS_DEFAULT = 1000
PERCENTILE = 0.9
"""A higher percentile of a short histogram would be a single slow sample."""
_VALUE_MAX = 2.0**62 / 1e6
_UNKNOWN_LEADER = 2**64 - 1
_SAMPLE = re.compile(r"^((?:p?etcd|process)_\w+)(?:\{(.*)\})? (\S+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')
_MEMBER_ID = re.compile(r"[0-9a-f]{1,16}")


class Page(NamedTuple):
    """The body of a response with status 200 or 503, and the server's DER certificate."""

    text: str = ""
    certificate: bytes | None = None
    error: str = ""
    has_timed_out: bool = False


class Metrics:
    """The samples of a `/metrics` page."""

    def __init__(self, text: str) -> None:
        self._samples: dict[str, list[tuple[str, str]]] = defaultdict(list)
        for name, labels, value in _SAMPLE.findall(text):
            self._samples[name].append((labels, value))

    def all(self, name: str) -> list[tuple[dict[str, str], float]]:
        """Return the labels and the value of each well-formed sample of a metric."""
        found = []
        for labels, text in self._samples.get(name, ()):
            with suppress(ValueError):
                if isfinite(value := float(text)) and abs(value) < _VALUE_MAX:
                    found.append((dict(_LABEL.findall(labels)), value))
        return found

    def value(self, name: str) -> float | None:
        """Return the value of a metric without labels, or None if the page lacks the metric."""
        return next((value for _, value in self.all(name)), None)

    def integer(self, name: str, scale: int = 1) -> int:
        """Return a metric's value times `scale`, or 0 if the page lacks the metric."""
        return round((self.value(name) or 0) * scale)

    def percentiles(self, name: str, label: str = "") -> dict[str, float]:
        """Return a lower bound for the `PERCENTILE` of a histogram, for each value of `label`."""
        buckets: dict[str, list[tuple[float, float]]] = defaultdict(list)
        for labels, count in self.all(f"{name}_bucket"):
            with suppress(ValueError, KeyError):
                buckets[labels.get(label, "")].append((float(labels["le"]), count))
        found = {}
        for key, counts in buckets.items():
            if total := max(count for _, count in counts):
                below = [top for top, n in counts if n < PERCENTILE * total and top < _VALUE_MAX]
                found[key] = max([0.0, *below])
        return found


async def fetch(
    endpoint: Endpoint, tls: ClientTls | None, path: str, timeout_s: float, token: bytes = b""
) -> Page:
    """Send `GET path`. Return an empty page with an `error` if the request fails or times out.

    `HttpClient` could neither verify another server name, nor return the server's certificate.
    """
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await _connect(endpoint, tls if endpoint.tls else None)
            try:
                session = writer.get_extra_info("ssl_object")
                certificate = session and session.getpeercert(binary_form=True)
                # An HTTP/1.0 response is not chunked, and ends when the connection closes.
                head = f"GET {path} HTTP/1.0\r\nHost: {endpoint.authority}\r\n".encode()
                if token:
                    head += b"Authorization: %b\r\n" % token
                writer.write(head + b"\r\n")
                response = bytearray()
                while len(response) < PAGE_BYTES_MAX and (chunk := await reader.read(1 << 16)):
                    response += chunk
            finally:
                writer.transport.abort()
        status, text = response[9:12], response.partition(b"\r\n\r\n")[2].decode(errors="replace")
        if bytes(status) in (b"400", b"403"):  # These responses explain a TLS mistake.
            return Page("", certificate, f"HTTP {status.decode()}: {text.strip()[:200]}")
        return Page(text if bytes(status) in (b"200", b"503") else "", certificate)
    except (OSError, AddressError, ValueError, OverflowError) as error:
        is_late = isinstance(error, TimeoutError)
        return Page(error=str(error) or ("timed out" if is_late else "EOF"), has_timed_out=is_late)


async def _connect(
    endpoint: Endpoint, tls: ClientTls | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    context, name = (None, None) if tls is None else (tls.context, tls.name_of(endpoint))
    if endpoint.network == "unix":
        return await asyncio.open_unix_connection(
            endpoint.address, ssl=context, server_hostname=name
        )
    host, port = split_host_port(endpoint.address)
    return await asyncio.open_connection(
        host or "localhost", int(port), ssl=context, server_hostname=name
    )


async def resolve(endpoint: Endpoint, timeout_s: float) -> dict[str, list[str]]:
    """Return the addresses of an endpoint's host by its name, or {} if there is no name."""
    with suppress(OSError, AddressError, ValueError):
        host = split_host_port(endpoint.address)[0]
        if endpoint.network != "unix" and host not in ("", "localhost"):
            async with asyncio.timeout(timeout_s):
                found = await asyncio.get_running_loop().getaddrinfo(host, None)
            addresses = sorted({str(each[4][0]) for each in found})
            return {} if ":" in host or host in addresses else {host: addresses}
    return {}


def _json_object(text: str) -> dict[str, Any]:
    try:
        value = json.loads(text)
    except ValueError, RecursionError:
        return {}
    return value if isinstance(value, dict) else {}


def probe_in(text: str) -> Probe | None:
    """Return the result in a response to `READYZ`, or None if the response is something else."""
    failed = re.findall(r"^\[-\](.*)$", text, re.MULTILINE)
    has_read = "[+]linearizable_read ok" in text
    return Probe(has_read, "; ".join(failed)) if has_read or failed else None


def timed_out(timeout_s: float) -> Probe:
    """Return the result of a health check without a response."""
    return Probe(False, f"no linearizable read within {timeout_s:g}s")


def state_target(addresses: Iterable[str] = ()) -> str:
    """Return the request for a member's facts, from a caller that knows these client addresses."""
    return "/petcd/state?" + urlencode({"facts": ",".join(addresses)}, errors="replace")


def facts_in_state(text: str) -> MemberFacts | None:
    """Return the facts in a response to `state_target`, or None if other pages must supply them."""
    body = _json_object(text)
    with suppress(DecodeError, ValueError, TypeError, KeyError):
        if "facts" in body:
            return MemberFacts.decode(base64.b64decode(body["facts"]))
        if body["state"] != "ready":
            state = StateFacts(
                phase=str(body["state"]),
                reason=str(body["reason"]),
                member_id=int(body.get("member_id", "0")[:16], 16),
                runs_raft=body.get("raft_running") is True,
                has_leader=body.get("has_leader") is True,
            )
            return MemberFacts(state=state)
    return None


def versions_of(text: str) -> MemberFacts:
    """Return the facts in the response to `/version`, on the client port or the peer port."""
    fields = _json_object(text)
    petcd, etcd = (ascii(fields.get(name, "")).strip("'") for name in ("petcd", "etcdserver"))
    return MemberFacts(petcd_version=petcd, etcd_version=etcd)


def facts_of(version: Page, metrics: Metrics, variables: Page) -> MemberFacts:
    """Return the facts in a member's pages, without its status."""
    facts = versions_of(version.text)
    if not facts.petcd_version:
        facts.heartbeat_ms = _flag(variables, "heartbeat-interval") or HEARTBEAT_MS_DEFAULT
        facts.election_ms = _flag(variables, "election-timeout") or ELECTION_MS_DEFAULT
    facts.certificates = _presented(version.certificate)
    sync_s = metrics.percentiles("etcd_disk_wal_fsync_duration_seconds").get("")
    trips = metrics.percentiles("etcd_network_peer_round_trip_time_seconds", "To")
    facts.sync_us = None if sync_s is None else round(sync_s * 1e6)
    facts.round_trips = [
        RoundTrip(ID=int(peer, 16), time_us=round(time_s * 1e6))
        for peer, time_s in trips.items()
        if _MEMBER_ID.fullmatch(peer)
    ]
    if status_of(metrics) is not None:  # etcd has no sample for a peer that never connected.
        _read_connections(facts, metrics)
    return facts


def _read_connections(facts: MemberFacts, metrics: Metrics) -> None:
    links = metrics.all("etcd_network_active_peers")
    peers = [labels.get("Remote", "") for labels, is_active in links if is_active]
    facts.connected = ConnectedPeers(IDs=[int(p, 16) for p in peers if _MEMBER_ID.fullmatch(p)])
    known = [labels for labels, value in metrics.all("etcd_network_known_peers") if value]
    facts.connected.known = sum(each.get("Remote") != each.get("Local") for each in known)


def arguments_of(variables: Page) -> list[str] | None:
    """Return etcd's command-line arguments from `/debug/vars`, or None if the page lacks them."""
    words = _json_object(variables.text).get("cmdline")
    return [str(word) for word in words[1:]] if isinstance(words, list) else None


def _flag(variables: Page, name: str) -> int:
    """Return the value of an integer flag on etcd's command line, or 0 if the flag is not there."""
    line = " ".join(["", *(arguments_of(variables) or ())])
    values = re.findall(rf" --?{name}[= ]([0-9]{{1,9}})\b", line)
    return int(values[-1]) if values else 0


def _presented(der: bytes | None) -> list[CertificateExpiry]:
    if der is None:
        return []
    from petcd.transport.tls.certificate import Certificate, MalformedCertificate  # slow to import

    try:
        expiry = Certificate(der).not_after
    except MalformedCertificate:
        return []
    return [CertificateExpiry(use="cert-file", unix_s=int(expiry.timestamp()))]


def status_of(metrics: Metrics) -> StatusResponse | None:
    """Derive a status from the metrics, for a member that denies the Status request.

    The result has no term and no alarms, and does not name the leader unless this member leads.
    """
    ids = [labels.get("server_id", "") for labels, _ in metrics.all("etcd_server_id")]
    if not ids or not _MEMBER_ID.fullmatch(ids[0]):
        return None
    member_id = int(ids[0], 16)
    leader = _UNKNOWN_LEADER if metrics.value("etcd_server_has_leader") else 0
    revision = metrics.integer("etcd_debugging_mvcc_current_revision")
    return StatusResponse(
        header=ResponseHeader(member_id=member_id, revision=revision),
        leader=member_id if metrics.value("etcd_server_is_leader") else leader,
        raftIndex=metrics.integer("etcd_server_proposals_committed_total"),
        raftAppliedIndex=metrics.integer("etcd_server_proposals_applied_total"),
        dbSize=metrics.integer("etcd_mvcc_db_total_size_in_bytes"),
        dbSizeInUse=metrics.integer("etcd_mvcc_db_total_size_in_use_in_bytes"),
    )
